"""The request `fresh_layer`: measures a container's layer, asks the runtime for a fresh one, or withdraws that request.

`picluster.runtime.layer_places` describes where layers and requests are.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path
from typing import Any

from picluster.provision.remote.edits import swap
from picluster.provision.remote.edits.layer_usage import find_layer_on_card
from picluster.provision.remote.edits.places import classify_mounts, locate_in_volume
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.protocol import ControllerChannel


def serve(channel: ControllerChannel, node: Node, request: dict[str, Any]) -> None:
    """The `step` is one of these:

    measure     answers the `bytes` of the layer, which are None if its volume is closed, and the volume's `free_bytes`
    request     writes the file `request`, and then deletes the layer if `deletes` is set
    withdraw    removes that file, and answers whether it `was_pending`
    """
    file = node.locate(request["request"])
    try:
        if request["step"] == "measure":
            channel.send("layer", **_measure_layer(node, request))
        elif request["step"] == "request":
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(request["reason"])
            if request["deletes"]:
                _delete_layer(node, request)
        else:
            channel.send("layer", was_pending=file.exists())
            file.unlink(missing_ok=True)
    except OSError as error:
        raise Failure(f"{error.filename}: {error.strerror}") from error


def _find_layer(node: Node, request: dict[str, Any]) -> Path | None:
    if request["is_copied"] and not classify_mounts(node).get(request["volume"]):
        return None
    on_card = find_layer_on_card(node, Path(request["request"]).name)
    return on_card or locate_in_volume(node.locate(request["volume"]), request["layer"])


def _measure_layer(node: Node, request: dict[str, Any]) -> dict[str, int | None]:
    if (layer := _find_layer(node, request)) is None:
        return {"bytes": None, "free_bytes": 0}
    if not layer.exists():
        return {"bytes": 0, "free_bytes": shutil.disk_usage(layer.parent).free if layer.parent.exists() else 0}
    output = node.commands.ask("du", "-sk", str(layer), most_s=swap.LONGEST_S)  # fails if a file vanishes meanwhile
    return {"bytes": int(output.split()[0]) * 1024 if output else None, "free_bytes": shutil.disk_usage(layer).free}


def _delete_layer(node: Node, request: dict[str, Any]) -> None:
    if (layer := _find_layer(node, request)) is None:
        raise Failure(f"the volume at {request['volume']} is not mounted")
    if node.locate(request["update"]).exists():
        raise Failure("an update is in progress and may need this layer. Run picluster up first")
    # No start takes the rest of a draft for a layer. A full volume may refuse the new name.
    with suppress(OSError):
        layer = layer.rename(layer.with_name("new"))
    node.commands.run("rm", "--recursive", "--force", "--one-file-system", str(layer), most_s=swap.LONGEST_S)
