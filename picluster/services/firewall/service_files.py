"""Finds the files of nft that services load at their start, such as the one that keeps the internet from a DNS server."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence

from picluster.core.model.services import Service
from picluster.provision.node_context import SourceFile
from picluster.runtime.rules.rule_file import restore_file

LOADS_RULES = re.compile(rb"^ExecStartPre=[-+!]*\S*\bnft -f (/[\w./-]+)\s*$", re.MULTILINE)


def list_service_file_rules(services: Sequence[Service], contents: Mapping[str, SourceFile]) -> Iterator[str]:
    for service in services:
        for path, source in service.files:
            if path.startswith(f"/etc/systemd/system/{service.unit}") and source in contents:
                yield from (
                    restore_file(service.unit, file.decode()) for file in LOADS_RULES.findall(contents[source].content)
                )
