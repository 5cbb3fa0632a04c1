"""Udev rules (man 7 udev) that let a daemon without root use a device."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.provision.node_context import UDEV, NodeContext
from picluster.provision.resources import Dependency, Resource
from picluster.provision.restarts import Effect
from picluster.provision.steps import Run


def ruled(context: NodeContext, part: str, what: str, rule: Dependency, *matches: str) -> Iterator[Resource]:
    """The rule, also applied to existing devices. `matches` selects them, as arguments of `udevadm trigger`."""
    yield rule
    if context.active(UDEV):  # containers have none
        told = (Run("udevadm", "control", "--reload"), Run("udevadm", "trigger", *matches))
        yield Effect(part, what, "can only be used by root", what, (rule,), told)
