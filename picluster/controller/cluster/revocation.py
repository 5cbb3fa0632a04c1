"""Plans the removal of a VPN device or a site's user from the list that each node has. Nothing else changes there.

The service gets a new version, by which a node that has missed the removal finds out that it must not serve
(`picluster.sites.missed_access_rules`).
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import Service
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.plan import Change
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.system import Run, WriteStamp
from picluster.provision.remote.steps.units import RefreshUnit
from picluster.provision.restarts import MISSING_UNIT
from picluster.provision.steps import Step
from picluster.provision.versions import STAMPS, Version, VersionPart, stamp_name
from picluster.services.install.node_services import PART
from picluster.services.updates.versions import MOST_EARLIER, compute_part_digest, make_version_stamps

RELOAD_IF_ACTIVE = '! systemctl is-active --quiet "$0" || systemctl reload "$0"'


@frozen_dataclass
class AccessList:
    """A secret of a service that says who gets in."""

    service: Service
    path: str
    """Where the nodes have it."""
    list_credentials: Callable[[str], Mapping[str, str]]
    """Gets the list's text, and returns a digest of each credential by name."""
    remove: Callable[[str, str], str]
    """Gets the list's text and a name, and returns the text without that entry."""

    @property
    def secret(self) -> str:
        return dict(self.service.secrets)[self.path]

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(files=(self.path,), stamps=(stamp_name(self.service.name),), units=(self.service.unit,))

    def read(self, facts: Facts) -> str | None:
        """Return the list that a node has, or None if it has none that can be read."""
        file = facts.files.get(self.path)
        return None if file is None or file.content is None else file.content.decode(errors="surrogateescape")

    def read_version(self, facts: Facts) -> Version:
        return Version.from_stamp_text(facts.stamps.get(stamp_name(self.service.name), ""))

    def build_content(self, facts: Facts, name: str) -> bytes:
        """Return the node's list without this entry."""
        text = self.read(facts) or ""
        return (self.remove(text, name) if name in self.list_credentials(text) else text).encode(errors="surrogateescape")


def plan_revocation(access: AccessList, name: str, facts: Mapping[str, Facts], now_s: float) -> dict[str, Change]:
    """Return the change for each node in `facts`, all of which have the list. Repeating it completes an interrupted one.

    A node that has missed an earlier update keeps the number of its version, so that it still counts as outdated.
    """
    before = {node: access.read_version(one) for node, one in facts.items()}
    contents = {node: access.build_content(one, name) for node, one in facts.items()}
    after = {
        node: _replace_part(before[node], access.path, contents[node], one.files[access.path].mode)
        for node, one in facts.items()
    }
    newest = max(before.values(), key=lambda version: version.number, default=Version())
    current = {after[node].digest for node in facts if before[node].digest == newest.digest}
    is_new = current != {newest.digest}
    number = max(int(now_s), newest.number + 1) if is_new else newest.number
    is_removal = is_new or newest.is_removal
    changes = {}
    for node, one in facts.items():
        version = (
            replace(after[node], number=number, is_removal=is_removal) if after[node].digest in current else after[node]
        )
        changes[node] = Change(
            PART, access.service.name, f"admits {name}", _list_steps(access, one, contents[node], version)
        )
    return changes


def _list_steps(access: AccessList, facts: Facts, content: bytes, version: Version) -> tuple[Step, ...]:
    """A node that serves claims the new version only after the reload. One that waits for that version gets it first.

    `picluster.provision.restarts` explains the stamp of the reload, whose digest only `up` knows.
    """
    unit = access.service.unit
    file = facts.files[access.path]
    stamps = make_version_stamps(version) if version.parts else ()
    is_serving = facts.units.get(unit, MISSING_UNIT).active in ("active", "reloading")
    return (
        WriteStamp(f"{unit}.reload", ""),
        Write(access.path, content, file.mode, file.owner, secret=True),
        *((RefreshUnit(unit, "reloaded"), *stamps) if is_serving else (*stamps, Run("sh", "-c", RELOAD_IF_ACTIVE, unit))),
        Run("rm", "-f", f"{STAMPS}/{unit}.reload"),
    )


def _replace_part(version: Version, path: str, content: bytes, mode: int) -> Version:
    """Return the version that `up` would record with this content of the file, except for its number."""
    digest = compute_part_digest((hashlib.sha256(content).hexdigest(), mode))
    changed = (replace(part, digest=digest) if part.path == path else part for part in version.parts)
    parts = tuple(sorted(changed, key=VersionPart.to_stored))
    if parts == version.parts:
        return version
    earlier = tuple(part for part in dict.fromkeys((*version.parts, *version.earlier)) if part not in parts)
    digest = compute_part_digest(tuple(part.to_stored() for part in parts))
    return replace(version, digest=digest, update="", parts=parts, earlier=earlier[:MOST_EARLIER]).record_predecessors(
        version
    )
