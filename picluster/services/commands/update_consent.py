"""Asks about the steps of an update that cannot be undone. `--yes` agrees to none of them: each has a flag of its own."""

from __future__ import annotations

from picluster.core.console.dialogue import ask_yes_or_no
from picluster.core.console.options import Options, flag


class WithoutBackupOption(Options):
    without_backup: bool = flag(
        "--without-backup",
        help="change the version even if its data can be neither copied nor backed up; not implied by --yes",
    )


def confirm_irreversible(question: str, *, has_flag: bool, yes: bool) -> bool:
    """Return True with the step's own flag, False with `--yes` alone, and otherwise the user's answer."""
    return has_flag or (not yes and ask_yes_or_no(question))
