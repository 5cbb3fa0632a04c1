"""The replicator's notes as people get them."""

from picluster.core.conditions.notes import reasons_in
from picluster.core.conditions.reasons import told


def sentences(note: str) -> str:
    return told(reasons_in(note))
