"""How a fresh layer takes the place of one that may be broken.

    current                 ── begin ──►  current + trial
    current + trial         ── pass  ──►  aside-TIME + current
    current + trial         ── end   ──►  current + old-trial-TIME, or aside-TIME if the container has not failed

The old layer stays `current` until the trial has passed. Each step is atomic, and the names in the folder are the whole
state. So `plan_end` leads on from wherever a power cut or a snapshot has left them, on any node.
"""

from __future__ import annotations

from collections.abc import Collection
from itertools import count
from typing import Literal, NamedTuple

from picluster.runtime.rules.layer_choice import CURRENT
from picluster.services.layers.places import ASIDE_PREFIX, BY_OWNER, REASON, REPLACED_PREFIX, REPLACES, TRIAL


class Step(NamedTuple):
    """Paths are relative to the folder of the container's layers."""

    action: Literal["create", "link", "rename"]
    path: str
    argument: str
    """The key of the empty layer, the text of the link, or the new name."""


def plan_begin(key: str) -> list[Step]:
    return [Step("create", TRIAL, key)]


def plan_pass(names: Collection[str], reason: str, time: str) -> list[Step]:
    """An owner who has asked for the fresh layer needs no reminder of the old one."""
    aside = choose_free_name(ASIDE_PREFIX + time, names)
    return [
        Step("link", f"{CURRENT}/{REASON}", reason),
        *([] if reason == BY_OWNER else [Step("link", f"{TRIAL}/{REPLACES}", aside)]),
        Step("rename", CURRENT, aside),
        Step("rename", TRIAL, CURRENT),
    ]


def plan_end(names: Collection[str], time: str, *, has_failed: bool) -> list[Step]:
    """End the trial, if there is one. An interrupted one may have served clients, so no update deletes its layer."""
    if TRIAL not in names:
        return []
    if CURRENT not in names:
        return [Step("rename", TRIAL, CURRENT)]
    if has_failed:
        return [Step("rename", TRIAL, choose_free_name(f"{REPLACED_PREFIX}{TRIAL}-{time}", names))]
    return [Step("link", f"{TRIAL}/{REASON}", TRIAL), Step("rename", TRIAL, choose_free_name(ASIDE_PREFIX + time, names))]


def choose_free_name(wanted: str, names: Collection[str]) -> str:
    candidates = (wanted if number == 1 else f"{wanted}-{number}" for number in count(1))
    return next(name for name in candidates if name not in names)
