"""The replicator's notes as people get them."""

from picluster.core.conditions.notes import reasons_in
from picluster.core.conditions.reasons import describe_reasons


def sentences(note: str) -> str:
    return describe_reasons(reasons_in(note))
