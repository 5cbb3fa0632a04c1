"""The files by which the parts of this package, and the script `picluster-step`, find each other."""

SET_ASIDE = "/var/lib/containers/picluster-layers"
"""A folder for each container that has had data in its layer:

    NAME/has-data     the ID of the present container, while its layer has to be set aside before it is removed
    NAME/DATE/        a layer that was set aside
    NAME/DATE.json    the sizes of its files with data
    NAME/DATE.brought the folders that were copied from there into a volume
    NAME/DATE.partial is there if the layer had to be copied, and that has failed

It is beside Podman's store, so that a layer only has to be renamed, also where containers have a disk of their own.
"""
MARK = "has-data"
LOOKS = "/run/picluster-layers"
"""What is known of each running container from earlier looks."""
DISPOSABLE = "/var/lib/picluster/disposable"
"""The paths of each container that may go, as JSON."""
