"""Asks the owner whether apps may move, and whether to accept what the proof of a move has found."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from picluster.core.console.dialogue import ask_for_consent, ask_yes_or_no, show_message
from picluster.core.console.options import Options, flag
from picluster.core.texts.amounts import join_with_and


class AcceptDifferencesOption(Options):
    accept_differences: bool = flag(
        "--accept-differences", help="do not roll back if a migrated app's responses change; not implied by --yes"
    )


class MoveQuestion:
    """Asks before each group of apps stops. The answer `all` agrees to later groups too, unless there is a note on them."""

    def __init__(self, app_count: int, *, yes: bool) -> None:
        self._app_count = app_count
        self._yes = yes
        self._is_explained = False
        self._agrees_to_all = False

    def ask(self, apps: Collection[str], notes: Sequence[str]) -> bool:
        for note in notes:
            show_message(note)
        if self._yes or (self._agrees_to_all and not notes):
            return True
        if not self._is_explained:
            self._is_explained = True
            hint = " Answer all to migrate the other apps too." if self._app_count > len(apps) else ""
            show_message(f"The data is copied first, so an app stops only for the final sync.{hint}")
        if len(apps) > 1:
            show_message("These apps depend on each other, so they stop together.")
        answer = ask_for_consent(f"Migrate {join_with_and(apps)}?")
        self._agrees_to_all |= answer in ("a", "all")
        return answer in ("a", "all", "y", "yes")


@dataclass(frozen=True)
class Consent:
    """Asks the owner the questions of a move. Implements `picluster.apps.moves.sequence.Owner`."""

    yes: bool
    """Whether `--yes` was given. It suppresses the questions, but accepts no difference."""
    accepts_differences: bool

    def accepts(self, findings: Sequence[str], *, has_moved: bool) -> bool:
        """Return whether the owner accepts the proof's findings, by `--accept-differences` or when asked.

        With `--yes` alone, nobody is asked and the answer is False. `has_moved` says that the apps already run on the new
        side.
        """
        if self.yes or self.accepts_differences:
            return self.accepts_differences
        for finding in findings:
            show_message(f"! {finding}")
        if not has_moved:
            return ask_yes_or_no("Nothing has been stopped yet. Accept and continue?")
        show_message(
            "Unless you accept this, the move is undone. Data written since the restart is kept, but not carried back."
        )
        return ask_yes_or_no("Accept these differences?")

    def agrees_to_go_back(self, failures: Sequence[str]) -> bool:
        """Show the failures, and ask whether to undo the interrupted move. With `--yes`, return False without asking."""
        if self.yes:
            return False
        for failure in failures:
            show_message(f"✗ {failure}")
        return ask_yes_or_no("Undo the interrupted migration and restore the earlier data, without any later changes?")
