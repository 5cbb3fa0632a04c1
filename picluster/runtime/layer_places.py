"""Where layers are on a node.

    VOLUME/_layers/SERVICE/
        current/files     the upper directory of an overlay (Documentation/filesystems/overlayfs.rst)
        current/key       a link whose text is `ARCHITECTURE IMAGE-ID SETTINGS`; the layer is used only with these
        old-NAME/         the layer that the last update has replaced. An undo or a rollback brings it back
        other-NAME/       a layer of another architecture, or one from Docker for another image
        aside-TIME/       a layer that a fresh one has replaced. Only the owner deletes it
        aside-leftovers-DIGEST/files   the pid and lock files that were taken from `current` after a failed start

picluster 0.9.0 replaced layers without the owner's asking, and may have left these:

        current/replaces  a link to such a layer, whose link `reason` says why. `ps` names it while it exists
        current/in-use    a mark that nothing reads any more
        trial/            a fresh layer that was mounted in place of `current`. The next start sets it aside
        old-trial-TIME/   one on which the container has exited too. Only the owner deletes it

`SETTINGS` is a digest, or `any` until the first start of a layer that has come from Docker or from the card.
"""

REPLACED_PREFIX = "old-"
ASIDE_PREFIX = "aside-"
ASIDE_TIME = "%Y-%m-%d-%H%M%S"
"""In UTC. A number follows if the name is taken."""
LEFTOVERS_PREFIX = f"{ASIDE_PREFIX}leftovers-"
FRESH_REQUESTS = "/run/picluster-fresh"
"""A file with a container's name makes its next start on this node set the layer aside."""
REASON = "reason"
REPLACES = "replaces"
TRIAL = "trial"
REMOVAL = " is removed from its layer"
"""The end of the line that the runtime logs for each leftover of a dead process."""
DISPOSABLE = "/var/lib/picluster/disposable"
"""For each container, the directories that are left out of its layer: one pattern on each line."""
SET_ASIDE = "/var/lib/containers/picluster-layers"
"""For each container, the layers that only this node has:

    NAME/current/        its layer. Unless `on-card` exists, a start that has a volume for it moves it there
    NAME/aside-TIME/     that layer, if it has not fitted into the volume, or the container has run elsewhere since
    NAME/on-card         its volume cannot hold a layer, so this folder stands in for `VOLUME/_layers/NAME`
    NAME/managed         Podman's own layer has none of its files any more

`picluster.runtime.system.migrations` describes other files there.
"""
LAST_NODE = "trusted.picluster.node.{}"
"""For a container with its layer on the card, an extended attribute of its volume: the node that has started it last."""
MARK = "has-data"
ON_CARD = "on-card"


def is_replaced_by_update(layer: str) -> bool:
    """Tell by its name whether the next update deletes a layer."""
    return layer.startswith(REPLACED_PREFIX) and not layer.startswith(REPLACED_PREFIX + TRIAL)
