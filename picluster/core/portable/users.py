"""Names the person who runs this program, for other people and programs that have to wait for it."""

import getpass
import platform

from picluster.core.portable.processes import current_user_id


def identify_user() -> str:
    """Return `user@host`."""
    try:
        return f"{getpass.getuser()}@{platform.node()}"
    except (KeyError, OSError):  # the user has no name
        return f"user {current_user_id()}@{platform.node()}"
