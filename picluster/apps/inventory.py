"""The sections `[apps.NAME]`, each of which names a Compose file."""

from collections.abc import Mapping
from typing import Any

from picluster.inventory.section import Expansion, Section
from picluster.inventory.value_reader import Table


def expand(root: Table, content: Mapping[str, Any], text: str) -> Expansion:
    from picluster.apps.compose.apps import expand_apps  # noqa: PLC0415  nodes read no YAML

    return expand_apps(root, content, text)


PART = Section(
    keys={
        "": ("apps",),
        "apps.*": (
            "compose",
            "address",
            "nodes",
            "keep",
            "size",
            "disks",
            "shares",
            "volume",
            "was",
            "folders",
            "volumes",
            "main",
            "rehearse",
            "from",
            "without",
            "priority",
            "services",
        ),
    },
    expand=expand,
)
