"""Reads or replaces one file in a volume.

The service may write there, so no symbolic link is followed: it could lead root to any file of the node.
"""

from __future__ import annotations

import base64
import hashlib
import os
import stat
from contextlib import ExitStack, suppress
from typing import Any

from picluster.core.portable.atomic import open_replacement
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.protocol import ControllerChannel

FLAGS = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
GROUP_ROOTS = ("/sys/fs/cgroup", "/sys/fs/cgroup/unified")


def serve(channel: ControllerChannel, node: Node, request: dict[str, Any]) -> None:
    """Handle the request `volume_file`: send the content of one file in a volume, and optionally replace it.

    With `content`, the file is replaced if it still has the digest `expected`, and the service's `slice` is not paused.
    `open` and `close` are commands for a copied volume whose service is stopped.
    """
    if request.get("slice") and _is_paused(node, request["slice"]):
        raise Failure("the service is paused here because its lease is late. Try again when picluster ps shows it running")
    top = node.locate(request["volume"])
    with ExitStack() as stack:
        if request.get("open"):
            node.commands.run(*request["open"])
            stack.callback(node.commands.run, *request["close"])
        try:
            folder = os.open(top, os.O_RDONLY | os.O_DIRECTORY)
            stack.callback(os.close, folder)
            if request["copied"] and os.fstat(folder).st_dev == top.parent.stat().st_dev:
                channel.send("file", closed=True)
                return
            *parents, name = request["path"].split("/")
            for part in parents:
                folder = os.open(part, FLAGS | os.O_DIRECTORY, dir_fd=folder)
                stack.callback(os.close, folder)
            channel.send("file", content=_read_and_replace(folder, name, request))
        except OSError as error:
            reason = "its path contains a symbolic link" if "symbolic" in str(error) else error.strerror
            raise Failure(f"{request['volume']}/{request['path']}: {reason}") from error


def _is_paused(node: Node, slice_name: str) -> bool:
    """Return whether the control group of a service's slice is set to be frozen."""
    switches = (node.locate(f"{root}/picluster.slice/{slice_name}/cgroup.freeze") for root in GROUP_ROOTS)
    return any(switch.exists() and switch.read_text().strip() == "1" for switch in switches)


def _read_and_replace(folder_descriptor: int, name: str, request: dict[str, Any]) -> str | None:
    """Return a file's content in base64, or None if it is missing, and then replace the file if the request has `content`.
    Raises Failure if the file is too large, or was changed meanwhile.

    `name` is looked up in the open folder `folder_descriptor`. The file keeps its owner and mode; a new one gets the
    folder's owner and mode 0644.
    """
    status = os.fstat(folder_descriptor)
    mode = 0o644
    old_content = None
    with suppress(FileNotFoundError), open(os.open(name, FLAGS, dir_fd=folder_descriptor), "rb") as file:  # noqa: PTH123
        status = os.fstat(file.fileno())
        if not stat.S_ISREG(status.st_mode) or status.st_size > request["most_bytes"]:
            raise Failure(f"{name} is not a regular file of at most {request['most_bytes'] // 1024} KiB")
        mode = status.st_mode & 0o777
        old_content = file.read()
    if "content" in request:
        if request["expected"] != (None if old_content is None else hashlib.sha256(old_content).hexdigest()):
            raise Failure(f"{name} was changed on the node in the meantime")
        folder = f"/proc/self/fd/{folder_descriptor}"  # the open folder, wherever its path leads by now
        with open_replacement(
            f"{folder}/{name}", 0o600, durable=True, draft=f"{folder}/.picluster-{os.getpid()}"
        ) as new_file:
            new_file.write(base64.b64decode(request["content"]))
            os.fchown(new_file.fileno(), status.st_uid, status.st_gid)
            os.fchmod(new_file.fileno(), mode)
    return None if old_content is None else base64.b64encode(old_content).decode()
