"""The conditions about data that was set aside and exists nowhere else. They last until the owner deletes it."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.conditions.condition import Condition, ConditionKind
from picluster.core.conditions.judgements import make_condition
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.only_copy_kinds import OnlyCopyKind
from picluster.core.texts.amounts import join_with_and

CONTENTS = {
    OnlyCopyKind.NOT_COPIED.value: "changes that never reached the other Pis",
    OnlyCopyKind.FAILED_UPDATE.value: "what a failed update wrote",
    OnlyCopyKind.ROLLED_BACK.value: "the changes that a rollback undid",
}


def list_only_copy_conditions(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield one condition for each app with such data. It is a warning unless the owner's own commands set it all aside."""
    kinds_by_app: dict[str, dict[str, list[str]]] = {}
    for node in snapshot.nodes:
        for only_copy in node.only_copies:
            kinds_by_app.setdefault(only_copy.app, {}).setdefault(node.name, []).append(only_copy.kind)
    for app, kinds_by_node in kinds_by_app.items():
        holdings = (
            f"{node} has set aside {join_with_and([CONTENTS.get(kind, 'data') for kind in kinds])}"
            for node, kinds in kinds_by_node.items()
        )
        yield make_condition(
            ConditionKind.DATA_SET_ASIDE,
            app,
            f"{app}: {'; '.join(holdings)}",
            "To restore or delete that data",
            f"picluster services kept {app}",
            is_severe=any(OnlyCopyKind.NOT_COPIED.value in kinds for kinds in kinds_by_node.values()),
            nodes=tuple(kinds_by_node),
        )
