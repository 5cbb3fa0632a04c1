"""The table of `picluster ps`: one row for each app about which nothing more has to be said."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.judgements import judge_reasons
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import Proof
from picluster.core.conditions.service_health import is_well
from picluster.core.conditions.successors import Succession, predict_service_succession
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.amounts import format_duration
from picluster.core.texts.app_rows import list_app_rows
from picluster.core.texts.layout import count_cells, format_table
from picluster.core.texts.links import localize_url
from picluster.core.texts.usage import format_cpu, format_memory

USUAL_COLUMNS = 80
NO_SUCCESSOR = "no failover"
PROOFS = {Proof.TRIED: "tried", Proof.PENDING: "not tried yet", Proof.NOT_TRIED: "not tried"}


class AppRow(NamedTuple):
    app: str
    runs_on: str
    successor: str
    copy: str
    link: str
    restarts: str = ""
    cpu: str = ""
    memory: str = ""

    def list_cells(self) -> tuple[str, ...]:
        return self.app, self.runs_on, self.successor, self.copy, self.restarts, self.cpu, self.memory, self.link


HEADINGS = AppRow("app", "on", "if its Pi dies", "copy", "link", "restarts", "cpu", "memory")
NUMBER_COLUMNS = (4, 5, 6)


def list_calm_apps(snapshot: ClusterSnapshot) -> list[AppRow]:
    """Return a row for each app that runs, has a successor, and has no warning or failure on any node."""
    kinds = (ConditionKind.NO_SUCCESSOR, ConditionKind.SUCCESSOR_DOUBTED, ConditionKind.REHEARSAL_FAILED)
    troubled = {service for condition in list_conditions_of_kind(snapshot, *kinds) for service in condition.services}
    rows = []
    for name, view in list_app_rows(snapshot.services):
        parts = [part for part in snapshot.services if part.app_name == name]
        succession = predict_service_succession(snapshot, view)
        if parts and succession.successor and all(_is_calm(part) and part.name not in troubled for part in parts):
            rows.append(build_app_row(snapshot, name, view, succession))
    return rows


def list_exposed_apps(snapshot: ClusterSnapshot) -> Iterator[tuple[str, ServiceView]]:
    """Yield the apps that would be calm, but have no successor, as while a Pi is off."""
    for name, view in list_app_rows(snapshot.services):
        parts = [part for part in snapshot.services if part.app_name == name]
        is_calm = parts and all(_is_calm(part, ignored=(Code.ONE_COPY,)) for part in parts)
        if is_calm and not predict_service_succession(snapshot, view).successor:
            yield name, view


def has_one_copy(view: ServiceView) -> bool:
    return any(reason.code is Code.ONE_COPY for reason in view.running_reasons)


def build_app_row(snapshot: ClusterSnapshot, name: str, view: ServiceView, succession: Succession) -> AppRow:
    proof = PROOFS.get(succession.verdict.proof) if succession.verdict else None
    successor = ", ".join(filter(None, (succession.successor, proof))) if succession.successor else NO_SUCCESSOR
    restarts = str(view.restarts or "")
    cpu = "" if view.cpu_percent is None else format_cpu(view.cpu_percent)
    memory = format_memory(view.memory_mb) if view.memory_mb else ""
    link = _find_link(snapshot, view)
    return AppRow(name, ", ".join(view.runs_on), successor, _describe_copy(view), link, restarts, cpu, memory)


def format_app_table(rows: Sequence[AppRow], columns: int = USUAL_COLUMNS) -> list[str]:
    """A column of numbers is left out if no app has one. CPU and memory are also left out if they do not fit."""
    hidden = {name: "" for name in ("restarts", "cpu", "memory") if not any(getattr(row, name) for row in rows)}
    for blanks in (hidden, hidden | {"cpu": "", "memory": ""}):
        cells = (row._replace(**blanks).list_cells() for row in (HEADINGS, *rows))
        heading, *lines = format_table(cells, right=NUMBER_COLUMNS)
        if max(map(count_cells, (heading, *lines))) + len("✓ ") <= columns:
            break
    signs = ("!" if row.successor == NO_SUCCESSOR else "✓" for row in rows)
    return [f"  {heading}", *(f"{sign} {line}" for sign, line in zip(signs, lines, strict=True))] if rows else []


def _is_calm(part: ServiceView, ignored: Collection[Code] = ()) -> bool:
    has_trouble = any(report.state.is_trouble for report in part.nodes)
    severity = judge_reasons(reason for reason in part.running_reasons if reason.code not in ignored).severity
    return is_well(part) and not (has_trouble or part.recent_crash) and severity is Severity.INFO


def _describe_copy(view: ServiceView) -> str:
    if view.data is None:
        return "no volume"
    if view.data.copy_age_s is None:
        return "unknown" if view.data.copied and view.data.fill_percent is None else "none"
    return "every write" if view.data.mirrored else f"{format_duration(view.data.copy_age_s)} old"


def _find_link(snapshot: ClusterSnapshot, view: ServiceView) -> str:
    floating = snapshot.find_address(view.address)
    link = localize_url(snapshot.local_names, next(iter(view.sites), "") or view.link, view.app_name)
    return link or (floating.address if floating else "")
