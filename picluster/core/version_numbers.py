"""The number of a service's version is about its time, and tells whether it only took a user's access away.

Heartbeats have nothing else of a version but a digest. So a node that SSH did not reach can tell a missed removal, for which
its reverse proxy has to stop, from any other update.
"""

REMOVAL_STEP = 61
"""Only the numbers of removals are multiples of this."""
AFTER_REMOVAL = "removal"
"""The value of the reason `OUTDATED` if the newest version is such a one."""


def choose_version_number(least: int, *, is_removal: bool = False) -> int:
    """Return the lowest number from `least` on for a version of this kind."""
    return next(number for number in range(least, least + REMOVAL_STEP) if is_removal_number(number) is is_removal)


def is_removal_number(number: int) -> bool:
    return number % REMOVAL_STEP == 0
