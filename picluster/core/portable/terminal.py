"""The terminal of full-screen programs: single keys, the whole screen, and the restoration of its previous state."""

from __future__ import annotations

import sys

if sys.platform == "win32":
    from picluster.core.portable.windows_console import Terminal as Terminal  # noqa: PLC0414  exported
else:
    from picluster.core.portable.posix_terminal import Terminal as Terminal  # noqa: PLC0414  exported
