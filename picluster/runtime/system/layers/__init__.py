"""The writable layer of a container. `picluster.services.layers.places` describes its files."""
