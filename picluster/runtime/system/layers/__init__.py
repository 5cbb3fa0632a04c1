"""The writable layer of a container. `picluster.runtime.layer_places` describes its files."""
