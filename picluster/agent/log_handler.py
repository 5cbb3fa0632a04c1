"""Passes log messages of this process, such as those of the beacon's thread, to a function that shows them to users.

Without a handler, Python's `logging` writes them to standard error: into the middle of a dashboard, or without a time
between the lines of the journal.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

PACKAGE_LOGGER = logging.getLogger("picluster")


class EventLogHandler(logging.Handler):
    """Passes on all warnings and errors, from any thread, until it is closed."""

    def __init__(self, show: Callable[[str], object]) -> None:
        """Attach this handler to picluster's logger, so that `show` gets the text of each warning and error."""
        super().__init__(logging.WARNING)
        self._show = show
        PACKAGE_LOGGER.addHandler(self)

    def emit(self, record: logging.LogRecord) -> None:
        self._show(self.format(record))

    def close(self) -> None:
        PACKAGE_LOGGER.removeHandler(self)
        super().close()
