"""Where a node has the program, the records and the locks of updates. Each start during an update loads this module."""

from picluster.runtime import places

PROGRAM = places.UPDATER
SKIPPED = places.SKIPPED
FAILED = places.FAILED
RECORDS = places.UPDATES
OPEN = "open.json"
PREVIOUS = "previous.json"
RESTORED = "restored-{}.toml"
"""The inventory of the version that an undo has brought back, by the digest of that version."""
RUN = "/run/picluster-updates"
PREPARED = "prepared"
"""A trial locks this file while a start needs no preparation. The lock ends with the trial's process."""
PREPARER = "preparer"
"""The socket at which a trial prepares starts."""
ANSWER = "answer"
"""The controller writes its answer to a trial's question into this file."""
FOLLOWS = "follows-{}"
"""While this file exists, the node concludes the update with this ID when the holder has kept it."""
TRIAL_UNIT = "picluster-update-{}.service"


def run_path(name: str, kind: str) -> str:
    """Return the path below /run of a runtime file of the group `name`. `kind` is its ending, such as "lock" or
    "progress"."""
    return f"{RUN}/{name}.{kind}"


def lasting_hook_path(unit: str) -> str:
    """Return the path of the permanent drop-in by which each start of an app's container looks for an open update."""
    return f"/etc/systemd/system/{unit}.d/picluster.updates.conf"


def release_path(unit: str) -> str:
    """Return the path of the file with the digest that the tag of a container's image had. It is exchanged with the
    unit."""
    return f"/etc/systemd/system/{unit}.d/picluster.release"
