"""How an inventory names layers. `picluster.runtime.layer_places` describes their files."""

LAYER_FOLDERS = "_layers"
LAYER_VOLUMES = "/var/lib/picluster-layers"
"""The parent of the volumes of apps that mount no folder."""
STORED_TARGET = "/.picluster-layer"
"""The nodes' inventory has a layer as a mount at this path, which picluster 0.7.0 can read too."""
