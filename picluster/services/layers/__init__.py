"""A container's writable layer: all that it writes outside its mounts. An app keeps it in one of its volumes, and
`standalone` has the rules for other containers.

`picluster.runtime` mounts the layer, and replaces it when Compose would recreate the container.
`picluster.runtime.layer_places` describes its files.
"""
