"""How an inventory names layers. `picluster.runtime.layer_places` describes their files."""

LAYER_FOLDERS = "_layers"
LAYER_VOLUMES = "/var/lib/picluster-layers"
"""The parent of the volumes of apps that mount no folder."""
STORED_TARGET = "/.picluster-layer"
"""A node's inventory of picluster 0.9.0 has a layer as a mount at this path."""
