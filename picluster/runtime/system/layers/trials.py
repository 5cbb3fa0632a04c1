"""Carries out the steps of `picluster.runtime.rules.layer_trials`. `layers` is the open folder of a container's layers."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence

from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.rules.layer_trials import Step, plan_begin, plan_end, plan_pass
from picluster.runtime.system.mounts.folders import find_folder, open_folder, read_link, remove_tree, replace_link
from picluster.services.containers.places import INSIDE
from picluster.services.layers.places import ASIDE_TIME, SET_ASIDE, TRIAL


def locate_layers(name: str, preparations: Sequence[Sequence[str]]) -> str:
    """Return the folder of the container's layers. A unit of 0.7.0 names none."""
    return next((words[1] for words in preparations if words[0] == "layer" and words[1]), f"{SET_ASIDE}{INSIDE}{name}")


def begin_layer(layers: str, key: str) -> str:
    """Return the path of an empty layer that is not in use yet. Only root may look into layers, which have secrets and
    setuid programs."""
    os.chmod(layers, 0o700)
    remove_tree(draft := f"{layers}/new")
    os.makedirs(f"{draft}/files")
    os.symlink(key, f"{draft}/key")
    return draft


def has_files(layers: str, layer: str = CURRENT) -> bool:
    if (files := find_folder(f"{layers}{INSIDE}{layer}/files")) is None:
        return False
    with files:
        return not files.is_empty()


def has_trial(layers: str) -> bool:
    return os.path.lexists(f"{layers}/{TRIAL}")


def begin_trial(layers: str) -> None:
    apply_steps(layers, plan_begin(read_link(f"{layers}/{CURRENT}/key")))


def pass_trial(layers: str, reason: str) -> None:
    apply_steps(layers, plan_pass(os.listdir(layers), reason, format_time()))


def end_trial(layers: str, *, has_failed: bool) -> None:
    if not has_trial(layers):
        return
    names = os.listdir(layers)
    if CURRENT in names and not has_files(layers, TRIAL):
        remove_tree(f"{layers}/{TRIAL}")
    else:
        apply_steps(layers, plan_end(names, format_time(), has_failed=has_failed))


def format_time() -> str:
    return time.strftime(ASIDE_TIME, time.gmtime())


def apply_steps(layers: str, steps: Sequence[Step]) -> None:
    for action, path, argument in steps:
        if action == "create":
            os.rename(begin_layer(layers, argument), f"{layers}/{path}")
        elif action == "link":
            replace_link(f"{layers}/{path}", argument)
        else:
            os.rename(f"{layers}/{path}", f"{layers}/{argument}")
    with open_folder(layers) as folder:
        folder.sync()
