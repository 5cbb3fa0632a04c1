"""Converts the arguments of the steps in containers' units of 0.6.0 to 0.8.0, which a rollback brings back."""

from __future__ import annotations

import os
from collections.abc import Sequence

from picluster.runtime.layer_places import SET_ASIDE
from picluster.runtime.migrations import convert_settings
from picluster.runtime.places import INSIDE
from picluster.runtime.system import checks, start, stop
from picluster.runtime.system.layers.from_podman import is_app
from picluster.runtime.system.supervisor import Supervisor
from picluster.runtime.unit_settings import DatabaseLog, UnitSettings

PREPARATION_WORDS = {"create": 2, "renew": 4}
"""All others have three. The last one of `renew` is not used."""


def _parse_start(name: str, image: str, user: str, words: Sequence[str]) -> UnitSettings:
    """The words are PREPARATION... -- PODMAN run WORD..."""
    preparations = []
    while words[0] != "--":
        length = PREPARATION_WORDS.get(words[0], 3)
        preparations.append(words[: min(length, 3)])
        words = words[length:]
    if is_app(name) and not any(kind == "layer" for kind, *_ in preparations):  # an app of 0.7.0 has it on this node alone
        has_own_users = any(word.startswith(("--userns=", "--uidmap=")) for word in words)
        preparations.append(("layer", "", "") if has_own_users else ("layer", f"{SET_ASIDE}{INSIDE}{name}", "local"))
    return convert_settings(UnitSettings(image, "", user=user), words[1:], preparations)


def start_container(name: str, image: str, user: str, *words: str) -> int:
    return start.start_container(name, _parse_start(name, image, user, words))


def run_once(name: str, image: str, user: str, *words: str) -> int:
    return start.start_container(name, _parse_start(name, image, user, words)._replace(is_oneshot=True))


def stop_container(name: str, stop_s: str) -> int:
    return stop.stop_container(name, UnitSettings("", "", stop_s=int(stop_s)))


def clean_up(name: str, note: str = "") -> int:
    return stop.clean_up(name, UnitSettings("", "", notes_end=note == "note-end"))


def apply_logs(*paths: str) -> int:
    return stop.apply_database_logs(list(map(DatabaseLog, paths[::2], paths[1::2])))


def _read_main_process() -> int:
    return int(pid) if (pid := os.environ.get("MAINPID", "")).isdecimal() else 0


def await_ready(start_s: str, *command: str) -> int:
    return 0 if checks.await_ready(_read_main_process(), int(start_s), command, Supervisor()) else 1


def watch_health(file: str, every_s: str, timeout_s: str, *command: str) -> int:
    checks.watch_health(_read_main_process(), file, int(every_s), int(timeout_s), command)
    return 0
