"""Tells the runtime whether a container has answered, so that it can tell a failed start from a later crash."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from picluster.core.model.service_notes import answer_mark_name


def mark_answered(run_dir: Path, service: str, *, has_answered: bool = True) -> None:
    """No link is followed, since root calls this too, and the agent's user owns the directory. A failure is ignored: it
    sets aside at most the files that may name a dead process."""
    with suppress(OSError):
        os.close(os.open(run_dir / answer_mark_name(service, has_answered=has_answered), os.O_CREAT | os.O_EXCL, 0o644))
