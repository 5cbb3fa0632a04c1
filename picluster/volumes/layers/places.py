"""The names that the replicator shares with `picluster.services.layers.places`."""

LAYER_FOLDERS = "_layers"
LAYER_VOLUMES = "/var/lib/picluster-layers"
"""The parent of the volumes of apps that mount no folder."""
OUTDATED = "outdated"
"""A link in a layer that has come from an outdated replica. The container's next start sets that layer aside."""
REASON = "reason"
BY_REPLICA = "replica"
