"""Measured values as text that Prometheus reads, in its text-based exposition format, version 0.0.4
(prometheus.io/docs/instrumenting/exposition_formats).
"""

from __future__ import annotations

import enum
from collections.abc import Iterable

from picluster.core.frozen import frozen_dataclass

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
Labels = tuple[tuple[str, str], ...]
"""The names and values of a sample's labels."""


class Kind(enum.Enum):
    GAUGE = "gauge"
    """A value that goes up and down."""
    COUNTER = "counter"
    """A value that only grows, and restarts at 0 with its process."""


@frozen_dataclass
class Family:
    """All series of one name, with their help text."""

    name: str
    kind: Kind
    help: str
    samples: tuple[tuple[Labels, float], ...]


def format_metrics(families: Iterable[Family]) -> str:
    """Return the metrics in the text format of Prometheus.

    A family without samples is left out: a missing measurement is never reported as 0.
    """
    return "".join(_format_family(family) for family in families if family.samples)


def _format_family(family: Family) -> str:
    lines = [f"# HELP {family.name} {_escape(family.help)}", f"# TYPE {family.name} {family.kind.value}"]
    lines += [f"{family.name}{_format_labels(labels)} {value:.15g}" for labels, value in family.samples]
    return "\n".join(lines) + "\n"


def _format_labels(labels: Labels) -> str:
    pairs = ",".join('{}="{}"'.format(name, _escape(value).replace('"', r"\"")) for name, value in labels)
    return f"{{{pairs}}}" if pairs else ""


def _escape(text: str) -> str:
    return text.replace("\\", r"\\").replace("\n", r"\n")
