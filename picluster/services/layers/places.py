"""Where layers are, and how the inventory of a node names them.

    VOLUME/_layers/SERVICE/
        current/files     the upper directory of an overlay (Documentation/filesystems/overlayfs.rst)
        current/key       a link whose text is `ARCHITECTURE IMAGE-ID SETTINGS`; the layer is used only with these
        current/in-use    exists while the container runs, and so after a power cut
        old-NAME/         the layer that the last update has replaced. An undo or a rollback brings it back
        other-NAME/       a layer of another architecture, or one from Docker for another image
        aside-TIME/       a layer that a fresh one has replaced. Only the owner deletes it. The link `reason` says why
        current/replaces  a link to that layer, if the owner has not asked for the fresh one. `ps` names it while it exists
        trial/            a fresh layer that is mounted in place of `current`, until it has worked or failed

`SETTINGS` is a digest, or `any` until the first start of a layer that has come from Docker or from picluster 0.7.0.
"""

from picluster.volumes.layers import places

LAYER_FOLDERS = places.LAYER_FOLDERS
LAYER_VOLUMES = places.LAYER_VOLUMES
REPLACED_PREFIX = "old-"
ASIDE_PREFIX = "aside-"
ASIDE_TIME = "%Y-%m-%d-%H%M%S"
"""In UTC. A number follows if the name is taken."""
FRESH_REQUESTS = "/run/picluster-fresh"
"""A file with a container's name makes its next start on this node set the layer aside. It has a word for the reason."""
BY_OWNER = "owner"
BY_REHEARSAL = "rehearsal"
BY_REPLICA = places.BY_REPLICA
BY_CRASHES = "crashes"
BY_MOUNT = "mount"
BY_SIZE = "size"
REASON = places.REASON
OUTDATED = places.OUTDATED
REPLACES = "replaces"
IN_USE = "in-use"
FAILING_LAYERS = "/var/lib/picluster-rehearsals/failing-layers"
"""A file with a container's name has the key of a layer on which its rehearsal has failed here, while a fresh one worked."""
TRIAL = "trial"
STORED_TARGET = "/.picluster-layer"
"""The nodes' inventory has a layer as a mount at this path, which picluster 0.7.0 can read too."""
DISPOSABLE = "/var/lib/picluster/disposable"
"""For each container, the directories that are left out of its layer: one pattern on each line."""
SET_ASIDE = "/var/lib/containers/picluster-layers"
"""For each container, the layers that only this node has:

    NAME/NUMBER_DATE/    a layer that picluster 0.7.0 has set aside
    NAME/has-data        0.7.0 has found data in the layer of the present container
    NAME/current/        its layer while it has a unit of 0.7.0. The first start by a later unit moves it into the volume
    NAME/aside-TIME/     that layer, if it has not fitted into the volume
    NAME/managed         Podman's own layer has none of its files any more
"""
MARK = "has-data"
