"""The names that the replicator shares with `picluster.services.layers.places`."""

LAYER_FOLDERS = "_layers"
LAYER_VOLUMES = "/var/lib/picluster-layers"
"""The parent of the volumes of apps that mount no folder."""
OUTDATED = "outdated"
"""A link that 0.9.0 has put into a layer from an outdated replica."""
REASON = "reason"
BY_REPLICA = "replica"
