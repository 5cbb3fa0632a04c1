"""Which configuration may follow another while agents hold leases: safety rule 3 of this package.

`picluster recover` gives silent nodes up without their votes. It marks that by a leap of the epoch, which no node can miss
in single steps. The leap goes to the time of day, so of two recoveries the later one counts, whichever controller made it.
"""

from __future__ import annotations

from picluster.core.model.inventory import Configuration
from picluster.errors import TransitionError

RECOVERY_LEAP = 100
LATEST_RECOVERY_S = 4_000_000_000
"""An epoch has 32 bits, whatever a wrong clock says."""


def compute_recovery_epoch(epoch: int, now_s: float) -> int:
    """Return the epoch to which a recovery leaps from `epoch`, at `now_s` seconds since 1970."""
    return max(epoch + 2 * RECOVERY_LEAP, min(int(now_s), LATEST_RECOVERY_S))


def supersedes(newer: int, older: int) -> bool:
    """Return whether the epoch `newer` is so far ahead of `older` that a recovery lies between them."""
    return newer >= older + RECOVERY_LEAP


def check_step(old: Configuration, new: Configuration) -> None:
    """Raise TransitionError unless a running agent may change from the old configuration to the new one. The epoch may not
    go back, and must grow if the voters change.

    The new one may be at most one epoch later and have at most one voter more or less (the gateway counts as one). Then
    every majority of the old one shares a voter with every majority of the new one.
    """
    if new.epoch not in (old.epoch, old.epoch + 1):
        raise TransitionError(f"epoch {old.epoch} is active, and {new.epoch} does not directly follow it: restart the agent")
    changed_voters = old.electorate ^ new.electorate
    if changed_voters and new.epoch == old.epoch:
        raise TransitionError(f"the voters changed ({', '.join(sorted(changed_voters))}), so the epoch must increase by one")
    if len(changed_voters) > 1:
        names = ", ".join(sorted(changed_voters))
        raise TransitionError(f"add or remove voters one at a time; these changed together: {names}")
