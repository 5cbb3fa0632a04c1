"""Answers requests until the input ends. Only the controller's own session runs this, since it calls any function."""

from __future__ import annotations

import binascii
import json
import os
import signal
import sys
import zlib
from importlib import import_module
from io import BufferedIOBase, BufferedReader
from typing import Any, get_type_hints

from picluster.core.model.serialization import Plain, from_plain, to_plain
from picluster.provision.remote.failure import Busy, Failure
from picluster.provision.remote.lock import hold_work_locks
from picluster.provision.remote.node import Node
from picluster.provision.remote.protocol import ControllerChannel, ControllerGone
from picluster.provision.software.standalone_loader import ModuleFinder

TERMINATION_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)


def main(incoming: BufferedReader, outgoing: BufferedIOBase) -> int:
    """Answer the controller's requests until the input ends. Returns the exit code, which is 1 after a failure, or if the
    controller disconnected during a request."""
    os.umask(0o022)
    channel = ControllerChannel(incoming, outgoing)

    def handle_signal(_number: int, _frame: object) -> None:
        """Treat a termination signal as a disconnect, so that the program ends after the current step."""
        channel.hung_up = True

    for number in TERMINATION_SIGNALS:
        signal.signal(number, handle_signal)
    try:
        while not channel.hung_up:
            if not incoming.peek(1):
                return 0
            has_succeeded = _answer_request(channel)
            channel.report_end()
            if not has_succeeded:
                break  # the input may contain the rest of this request
    except ControllerGone:
        pass
    return 1


def run_call(node: Node, request: dict[str, Any]) -> Plain:
    """Call the function that a request names, and return its result. Raises Failure, Busy or `ControllerGone`."""
    for module in request["modules"]:
        import_module(module)
    module, _, name = request["function"].partition(":")
    function = getattr(sys.modules[module], name)
    kinds = get_type_hints(function)
    arguments = {name: from_plain(kinds[name], value) for name, value in request["arguments"].items()}
    try:
        return to_plain(function(node, **arguments))
    except OSError as error:
        raise Failure(f"{error.filename}: {error.strerror}" if error.filename else error.strerror or str(error)) from error


def _answer_request(channel: ControllerChannel) -> bool:
    """Tell whether the request has succeeded. A failure is reported to the controller. Raises `ControllerGone`."""
    try:
        request = channel.read_request()
        node = Node(str(request.get("root", "/")), controller=channel)
        if "sources" in request:
            sys.meta_path.insert(0, ModuleFinder(json.loads(zlib.decompress(binascii.a2b_base64(request["sources"])))))
        with hold_work_locks(map(node.locate, request.get("work_locks", ()))):
            channel.send("result", value=run_call(node, request))
    except Busy as busy:
        channel.send("busy", who=busy.who, since=busy.since)
    except Failure as failure:
        channel.report_failure(str(failure))
    except (ArithmeticError, AttributeError, ImportError, LookupError, OSError, TypeError, ValueError) as error:
        channel.report_failure(f"{type(error).__name__}: {error}. This is a bug in picluster; please report it")
    else:
        return True
    return False
