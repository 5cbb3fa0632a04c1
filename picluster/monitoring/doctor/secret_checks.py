"""Whether the cluster's secrets are readable by their owner only, and have a backup. Without them no login to the nodes is
left."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import Finding, bad, good, hint, warning

NOTED = "backed-up"
"""An empty file beside the secrets; its modification time is that of the last backup."""
PASSING = frozenset({NOTED, ".gitignore", "known_hosts", "lock", "history.jsonl", "had-data"})
"""Files beside them that need no backup (docs/guides/nodes.md)."""

NEW_S = 7 * 86_400
"""A new cluster gets a hint instead of a warning for so long."""


def closed(evidence: Evidence) -> Iterator[Finding]:
    if evidence.keeping is None:
        return
    if evidence.keeping.problem:
        yield bad(evidence.keeping.problem)
    else:
        yield good("only their owner can read them")


def backup(evidence: Evidence) -> Iterator[Finding]:
    """picluster cannot see a backup, so the command that makes one also updates `NOTED`."""
    kept = evidence.keeping
    if kept is None or kept.problem:
        return
    if kept.copied_s is not None and kept.copied_s >= kept.changed_s:
        yield good("have a backup newer than their last change")
        return
    is_new = kept.copied_s is None and kept.looked_s - kept.changed_s < NEW_S
    since = (
        f"{kept.newest} has changed since the last backup" if kept.copied_s is not None else "no backup of them was noted"
    )
    fix = "Save an encrypted copy elsewhere; the command also notes the backup"
    command = f"tar -cz {kept.directory} | gpg -c >/media/stick/secrets.tgz.gpg && touch {kept.directory}/{NOTED}"
    yield hint("no backup yet: the cluster is new", fix, command) if is_new else warning(since, fix, command)
