"""The verb for certificates."""

from picluster.cli.feature_verbs import Verbs

PART = Verbs(
    after="volumes", lines={"certificates": "list the certificates of your sites; write the root certificate for phones"}
)
