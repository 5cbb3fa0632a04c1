"""One rule says whether a node could run a service, for takeovers, moves, balance and rehearsals."""

import pytest

from picluster.core.conditions.fitness import ServiceFitness, judge_fitness
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ServiceNodeView, ServiceView


@pytest.mark.parametrize(
    ("state", "reasons", "once", "everywhere"),
    [
        ("stopped", (), "READY", "UNABLE"),
        ("starting", (), "BUSY", "CHANGING"),
        ("running", (), "BUSY", "READY"),
        ("stopping", (), "BUSY", "CHANGING"),
        ("unwell", (), "UNABLE", "UNABLE"),
        ("failed", (), "UNABLE", "UNABLE"),
        ("missing", (), "UNABLE", "UNABLE"),
        ("missing", (make_reason(Code.DATA_ELSEWHERE, "pi1"),), "NEEDS_DATA", "NEEDS_DATA"),
        ("stopped", (make_reason(Code.CARD_DAMAGED),), "DOUBTED", "UNABLE"),
        ("stopped", (make_reason(Code.PAUSED),), "BUSY", "UNABLE"),
        ("stopped", (make_reason(Code.OUTDATED),), "OUTDATED", "UNABLE"),
        ("running", (make_reason(Code.OUTDATED),), "OUTDATED", "OUTDATED"),
        ("failed", (make_reason(Code.OUTDATED),), "UNABLE", "UNABLE"),
    ],
)
def test_the_report_of_a_node_decides(state, reasons, once, everywhere):
    reports = (ServiceNodeView("pi2", ServiceState(state), reasons=reasons),)
    for run, expected in ((RunMode.ONCE, once), (RunMode.EVERYWHERE, everywhere)):
        service = ServiceView("wiki", "wiki.service", run, "web", reports)
        assert judge_fitness(service, "pi2") is ServiceFitness[expected]
        assert judge_fitness(service, "pi3") is ServiceFitness.UNREPORTED
