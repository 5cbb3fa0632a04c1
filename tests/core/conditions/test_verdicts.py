"""What `ps`, `status`, the JSON and the dashboard say of an app that runs, for each reason that its node may report."""

from typing import NamedTuple

import pytest

from picluster.core.conditions.cluster import build_status_json, list_conditions
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.judgements import KINDS, REASONS, Effect, judge_condition
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.conditions.survival import judge_survival
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import Health
from picluster.core.texts.app_table import list_calm_apps
from picluster.core.texts.services import describe_refusal
from picluster.services.commands.list_services import describe_service_states, service_to_json
from tests.core.conditions import test_kinds
from tests.core.conditions.snapshots import RUNNING, STOPPED, cluster, once


class Answers(NamedTuple):
    severity: str | None = "warning"
    sign: str = "✓"
    well: bool = True
    is_one_row: bool = False
    health: str = "healthy"
    headline: str = "SAFE"


UNHEALTHY = Answers(sign="!", well=False)
FAULT = Answers("bad", "✗", well=False, health="degraded", headline="AT RISK")
ANSWERS = {
    Code.WORK_DONE: Answers(None, is_one_row=True),
    Code.USES_DEVICE: Answers(None, is_one_row=True),
    Code.SITE_DOWN: Answers(None, is_one_row=True),  # the service behind the site is judged
    Code.OUTDATED: Answers(health="degraded", headline="AT RISK"),
    Code.ONE_COPY: Answers(headline="AT RISK"),
    Code.COPY_UNDER_WAY: Answers(headline="AT RISK"),
    Code.TRIAL_NOT_COPIED: Answers(headline="AT RISK"),
    Code.UNREACHABLE: UNHEALTHY,
    Code.DAMAGE_FOUND: UNHEALTHY,
    Code.PORT_SILENT: UNHEALTHY,
    Code.SHARE_SILENT: UNHEALTHY,
    Code.VOLUME_FULL: FAULT,
    Code.CERTIFICATE_MISSING: FAULT,
    Code.CERTIFICATE_UNSAVED: FAULT,
}
"""Any other reason is a plain warning."""


def ask(snapshot):
    status = build_status_json(snapshot)
    return Answers(
        next((condition["severity"] for condition in status["conditions"]), None),
        next(describe_service_states(snapshot))[0],
        service_to_json(snapshot, snapshot.services[0])["well"],
        bool(list_calm_apps(snapshot)),
        status["health"],
        judge_survival(snapshot).word,
    )


@pytest.mark.parametrize("code", Code)
def test_a_reason_of_a_running_app(code):
    assert ask(cluster(once((RUNNING, make_reason(code, "wiki", 1))))) == ANSWERS.get(code, Answers())


def test_the_table_has_every_code_and_kind():
    assert REASONS.keys() == set(Code)
    judged_by_reasons = {ConditionKind.SERVICE_WARNING, ConditionKind.VOLUME_SPACE, ConditionKind.ONE_COPY}
    assert KINDS.keys() == set(ConditionKind) - judged_by_reasons


@pytest.mark.parametrize("snapshot", [row[0] for rows in test_kinds.KINDS.values() for row in rows])
def test_health_and_headline_follow_from_the_conditions(snapshot):
    conditions = list_conditions(snapshot)
    is_degraded = any(Effect.DEGRADED in judge_condition(condition).effects for condition in conditions)
    assert (snapshot.health is not Health.HEALTHY) == is_degraded
    faults = [one for one in conditions if one.severity is Severity.BAD and one.kind is not ConditionKind.BOARD]
    assert not (faults and snapshot.health is Health.HEALTHY)
    assert not (any(fault.services for fault in faults) and judge_survival(snapshot).word == "SAFE")


@pytest.mark.parametrize("code", [code for code, judgement in REASONS.items() if Effect.DOUBT in judgement.effects])
def test_a_doubt_about_all_pis_disqualifies_none_and_is_shown(code):
    doubted = (STOPPED, make_reason(code, "its image"))
    snapshot = cluster(once(RUNNING, doubted, doubted))
    assert ask(snapshot) == Answers(headline="AT RISK")
    assert service_to_json(snapshot, snapshot.services[0])["if_it_died"].startswith("pi2 takes over, but may fail: ")
    assert not describe_refusal(snapshot, "web", "pi3")
