"""The verbs for backups."""

from picluster.cli.feature_verbs import Verbs

PART = Verbs(
    after="volumes",
    lines={
        "backup": "back up the data of services, and list the versions",
        "restore": "restore a service's data from a backup",
        "rehearse": "test a restore without touching the running service",
    },
)
