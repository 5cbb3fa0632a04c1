"""Checks that the cluster's secrets are readable by their owner only, and have a backup. Without the secrets, nobody can log
in to the nodes."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import Finding, bad, good, hint, warning
from picluster.provision.secrets import BACKUP_MARKER

NEW_CLUSTER_S = 7 * 86_400
"""How long a new cluster without a backup gets a hint instead of a warning."""


def check_secrets_private(evidence: Evidence) -> Iterator[Finding]:
    """Yield a bad finding if the secrets could not be opened or others can read them, else a good one. Yield nothing if they
    were not inspected, as on a node."""
    if evidence.keeping is None:
        return
    if evidence.keeping.problem:
        yield bad(evidence.keeping.problem)
    else:
        yield good("only their owner can read them")


def check_secrets_backup(evidence: Evidence) -> Iterator[Finding]:
    """Warn unless the secrets have a backup that is newer than their last change, which is a good finding. A new cluster
    without a backup only gets a hint. Yield nothing if the secrets are unusable or were not inspected.

    picluster cannot see a backup, so the suggested command that makes one also updates `BACKUP_MARKER`.
    """
    secrets_state = evidence.keeping
    if secrets_state is None or secrets_state.problem:
        return
    if secrets_state.copied_s is not None and secrets_state.copied_s >= secrets_state.changed_s:
        yield good("have a backup newer than their last change")
        return
    is_new = secrets_state.copied_s is None and secrets_state.looked_s - secrets_state.changed_s < NEW_CLUSTER_S
    observation = (
        f"{secrets_state.newest} has changed since the last backup"
        if secrets_state.copied_s is not None
        else "no backup has been recorded"
    )
    fix = "Save an encrypted copy elsewhere; the command also records the backup"
    directory = secrets_state.directory
    command = f"tar -cz {directory} | gpg -c >/media/stick/secrets.tgz.gpg && touch {directory}/{BACKUP_MARKER}"
    yield (
        hint("the keys for your Pis have no backup yet: the cluster is new", fix, command)
        if is_new
        else warning(observation, fix, command)
    )
