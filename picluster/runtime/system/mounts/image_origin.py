"""Tells from Podman's store whether two images have the same files at a path, as the builds of one app usually do."""

from __future__ import annotations

import binascii
import json
import os

from picluster.runtime.system.card import STORE
from picluster.runtime.system.notes import read_text

ACCOUNTS = ("/etc/passwd", "/etc/group")
"""These decide who owns a new volume."""


def identify_origin(image: str, path: str, store: str = f"{STORE}/storage") -> str:
    """Return a text that is equal for images whose new volume at this path is equal. In doubt, it is the image's ID.

    The ID of a layer covers all below it (OCI image specification, "Layer ChainID"). So the topmost one that affects the
    path stands for the files.
    """
    try:
        tops = {one["id"]: one.get("layer") for one in json.loads(read_text(f"{store}/overlay-images/images.json"))}
        parents = {one["id"]: one.get("parent") for one in json.loads(read_text(f"{store}/overlay-layers/layers.json"))}
        file = binascii.b2a_base64(f"sha256:{image}".encode(), newline=False).decode()
        settings = json.loads(read_text(f"{store}/overlay-images/{image}/={file}"))["config"]
        used_settings = [settings.get(key) for key in ("User", "WorkingDir")]  # others differ at each build
        layers = [tops[image]]
        while parent := parents[layers[-1]]:
            layers.append(parent)
        paths = (path, *ACCOUNTS)
        affecting = [layer for layer in layers for one in paths if _affects(f"{store}/overlay/{layer}/diff", one)]
    except (OSError, ValueError, LookupError, TypeError, AttributeError):
        return image
    return json.dumps([affecting[:1], used_settings])


def _affects(folder: str, path: str) -> bool:
    """Tell whether the layer has the path, or hides it. Raises ValueError if a link on the way may lead elsewhere."""
    is_hidden = not os.path.isdir(folder)  # nothing is known about it
    for name in filter(None, path.split("/")):
        if not os.path.lexists(folder := f"{folder}/{name}"):
            return is_hidden
        if name == ".." or os.path.islink(folder):
            raise ValueError(folder)
        # A deleted folder is a device, and a replaced one is opaque (Documentation/filesystems/overlayfs.rst).
        is_hidden |= not os.path.isdir(folder) or any("overlay" in key for key in os.listxattr(folder))
    return True
