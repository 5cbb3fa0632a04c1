"""What every step receives: the node, the manifest, and functions to report to the controller."""

from __future__ import annotations

from picluster.provision.remote.manifest import Manifest
from picluster.provision.remote.node import Node


class StepContext:
    """The state that the steps of one request share."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.emit = node.controller.report_output
        self.wait = node.controller.report_wait
        self.manifest = Manifest(node)
        self.units_written = False
        """Whether systemd must read changed unit files."""
        self.units_enabled = False
        """Whether units were enabled or disabled since systemd read its files."""
        self.units_read = False
        """Whether systemd has read its files during these steps, so that earlier changes by hand are known to it."""
        self.new_units: set[str] = set()
        """Units of picluster whose files were created since systemd read its files."""
        self.image_store = ""
        """The folder of Podman's images, once Podman was asked for it."""
        self.loaded_images: dict[str, str] = {}
        """The ID of each image that these steps have found or put on the card, by name. Many services share one."""
