"""Answers requests until the input ends.

The module for a request is imported when it is needed, so facts do not wait for the compilation of the others.
"""

from __future__ import annotations

import os
import signal
from importlib import import_module
from io import BufferedIOBase
from typing import Any

from picluster.provision.remote.failure import Busy, Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.protocol import Gone, Talk

SERVES = {
    "facts": "picluster.provision.remote.facts",
    "examine": "picluster.provision.remote.diagnostics",
    "apply": "picluster.provision.remote.apply",
    "undo": "picluster.provision.remote.undo",
    "updates": "picluster.provision.remote.updates",
    "volume_file": "picluster.provision.remote.volume_file",
    "holdings": "picluster.provision.remote.edits.holdings",
    "edit": "picluster.provision.remote.edits.carry",
    "kept": "picluster.provision.remote.edits.kept",
    "delete_volume": "picluster.provision.remote.delete_volume",
    "check": "picluster.provision.remote.lock",
}
"""The module that answers each request, with `serve(talk, node, request)`."""
ENDINGS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)


def main(incoming: BufferedIOBase, outgoing: BufferedIOBase) -> int:
    """Answer requests. Returns the exit code: 1 after a failure, or if the controller disconnected during a request."""
    os.umask(0o022)
    talk = Talk(incoming, outgoing)

    def hang_up(_number: int, _frame: object) -> None:
        talk.hung_up = True

    for number in ENDINGS:
        signal.signal(number, hang_up)
    try:
        while not talk.hung_up:
            request = _next(talk)
            if request is None:
                return 0
            served = _serve(talk, request)
            talk.end()
            if not served:
                break  # the input may contain the rest of this request
    except Gone:
        pass
    return 1


def _next(talk: Talk) -> dict[str, Any] | None:
    try:
        return talk.request()
    except Gone:
        return None
    except (TypeError, ValueError) as error:
        return {"do": f"({error})"}


def _serve(talk: Talk, request: dict[str, Any]) -> bool:
    """Returns whether it succeeded; a failure is reported. Raises Gone."""
    try:
        import_module(_module(request)).serve(talk, Node(str(request.get("root", "/"))), request)
    except Busy as busy:
        talk.say("busy", who=busy.who, since=busy.since)
    except Failure as failure:
        talk.failed(str(failure))
    except (ArithmeticError, AttributeError, LookupError, OSError, TypeError, ValueError) as error:
        talk.failed(f"{type(error).__name__}: {error}. This is a bug in picluster; please report it")
    else:
        return True
    return False


def _module(request: dict[str, Any]) -> str:
    word = str(request.get("do"))
    if word not in SERVES:
        raise Failure(f"unknown request {word}; expected one of {', '.join(SERVES)}")
    return SERVES[word]
