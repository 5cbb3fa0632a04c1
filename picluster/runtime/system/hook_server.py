"""Lets a fork of the running start do the work of Podman's hook. A second Python would cost as much as Podman itself.

The hook is then a shell that only announces itself and waits for an exit code. The fork uses that shell's input and output.
"""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import NoReturn

from picluster.runtime.system.hook import run_hook
from picluster.runtime.system.notes import remove_file, write_text
from picluster.runtime.unit_settings import UnitSettings

OWN_HOOKS = "/run/picluster-hooks"
RELAY = 'echo $$ >"$0/request" && read -r code <"$0/answer" && exit "$code"'
TIMEOUT_S = 660


@contextmanager
def serve_hook(name: str, settings: UnitSettings, *, has_layer: bool) -> Iterator[UnitSettings]:
    """Yield the settings with the hook that the container needs, if any. It can be called once within the block."""
    jobs = ["layer"] * has_layer + ["network"] * settings.has_name_server
    if not jobs and not settings.working_directory:
        yield settings
        return
    folder = f"{OWN_HOOKS}/{name}"
    hook = {"path": "/bin/sh", "args": ["sh", "-c", RELAY, folder], "timeout": TIMEOUT_S}
    description = {"version": "1.0.0", "when": {"always": True}, "stages": ["precreate"], "hook": hook}
    write_text(f"{folder}/picluster.json", json.dumps(description))
    pipes = (f"{folder}/request", f"{folder}/answer")
    for pipe in pipes:
        remove_file(pipe)
        os.mkfifo(pipe, 0o600)
    if not (server := os.fork()):
        _answer_once(name, jobs, *pipes)
    try:
        yield settings._replace(hook_folders=[folder, *settings.hook_folders])
    finally:
        os.kill(server, signal.SIGKILL)  # it still waits if Podman has failed early
        os.waitpid(server, 0)
        for pipe in pipes:
            remove_file(pipe)


def _answer_once(name: str, jobs: Sequence[str], request: str, answer: str) -> NoReturn:
    code = 1
    try:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        for variable in os.environ.keys() - {"PATH"}:  # the name server must not inherit the unit's secrets
            del os.environ[variable]
        with open(request, encoding="ascii") as pipe:
            relay = int(pipe.read())
        for descriptor, flags in enumerate((os.O_RDONLY, os.O_WRONLY)):
            os.dup2(os.open(f"/proc/{relay}/fd/{descriptor}", flags), descriptor)
        code = run_hook(*jobs, name=name)
    except BaseException:  # the caller's code must not run twice
        sys.excepthook(*sys.exc_info())
    finally:
        try:
            os.write(os.open(answer, os.O_WRONLY), b"%d\n" % code)
        finally:
            os._exit(code)
