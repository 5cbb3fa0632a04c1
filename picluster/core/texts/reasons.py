"""Why something failed on several nodes, with one line for each reason."""

from __future__ import annotations

import re
from collections.abc import Mapping


def by_reason(reasons: Mapping[str, str]) -> list[str]:
    """`pi1, pi2: no answer on port 22`. Reasons that differ only in the node's own name count as equal."""
    groups: dict[str, list[str]] = {}
    for node, reason in reasons.items():
        groups.setdefault(re.sub(rf"(?<![\w-]){re.escape(node)}(?![\w-])", "\0", reason), []).append(node)
    return [f"{', '.join(nodes)}: {reasons[nodes[0]]}" for nodes in groups.values()]
