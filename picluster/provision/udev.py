"""Udev rules (man 7 udev) that let a daemon without root use a device."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.provision.node_context import UDEV, NodeContext
from picluster.provision.remote.steps.system import Run
from picluster.provision.resources import Dependency, Resource
from picluster.provision.restarts import Effect


def declare_udev_rule(context: NodeContext, part: str, label: str, rule: Dependency, *matches: str) -> Iterator[Resource]:
    """Yield a udev rule, and the effect that applies it to existing devices if udev runs. `matches` selects these devices,
    as arguments of `udevadm trigger`.

    `part` is the effect's part of the plan. `label` is its name there, and also the name of its stamp.
    """
    yield rule
    if context.is_unit_active(UDEV):  # containers have none
        trigger_steps = (Run("udevadm", "control", "--reload"), Run("udevadm", "trigger", *matches))
        yield Effect(part, label, "can only be used by root", label, (rule,), trigger_steps)
