"""A container's writable layer: all that it writes outside its mounts. It is kept in a volume of its app.

`picluster.runtime` mounts the layer, and replaces it when Compose would recreate the container.
`picluster.runtime.layer_places` describes its files.
"""
