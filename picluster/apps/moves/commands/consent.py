"""Shows what the proof of a move has found, and asks the owner whether to accept it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from picluster.core.console.dialogue import ask_yes_or_no, show_message
from picluster.core.console.options import Options, flag


class AcceptDifferencesOption(Options):
    accept_differences: bool = flag(
        "--accept-differences", help="keep a move from or to Docker although an app answers differently; --yes is not enough"
    )


@dataclass(frozen=True)
class Consent:
    """Implements `picluster.apps.moves.sequence.Owner`. With `yes` nobody is asked, and nothing is accepted by that."""

    yes: bool
    accepts_differences: bool

    def accepts(self, findings: Sequence[str], *, has_moved: bool) -> bool:
        if self.yes or self.accepts_differences:
            return self.accepts_differences
        for finding in findings:
            show_message(f"! {finding}")
        if not has_moved:
            return ask_yes_or_no("Nothing has stopped so far. Accept this, and go on?")
        show_message("Unless you accept this, the move is undone, without what was written since the new start.")
        return ask_yes_or_no("Accept these differences?")

    def agrees_to_go_back(self, failures: Sequence[str]) -> bool:
        if self.yes:
            return False
        for failure in failures:
            show_message(f"✗ {failure}")
        return ask_yes_or_no("Undo the interrupted move, and go back to the data from before it, without any later change?")
