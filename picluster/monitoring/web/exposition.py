"""Measured values as text that Prometheus reads, in its text-based exposition format, version 0.0.4
(prometheus.io/docs/instrumenting/exposition_formats).
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from dataclasses import dataclass

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
Labels = tuple[tuple[str, str], ...]
"""Names and values."""


class Kind(enum.Enum):
    GAUGE = "gauge"
    """Goes up and down."""
    COUNTER = "counter"
    """Only grows, and restarts at 0 with its process."""


@dataclass(frozen=True, slots=True)
class Family:
    """All series of one name, with their help text."""

    name: str
    kind: Kind
    help: str
    samples: tuple[tuple[Labels, float], ...]


def exposition(families: Iterable[Family]) -> str:
    """A family without samples is left out: a missing measurement is never reported as 0."""
    return "".join(_described(family) for family in families if family.samples)


def _described(family: Family) -> str:
    lines = [f"# HELP {family.name} {_escaped(family.help)}", f"# TYPE {family.name} {family.kind.value}"]
    lines += [f"{family.name}{_braced(labels)} {value:.15g}" for labels, value in family.samples]
    return "\n".join(lines) + "\n"


def _braced(labels: Labels) -> str:
    words = ",".join('{}="{}"'.format(name, _escaped(value).replace('"', r"\"")) for name, value in labels)
    return f"{{{words}}}" if words else ""


def _escaped(text: str) -> str:
    return text.replace("\\", r"\\").replace("\n", r"\n")
