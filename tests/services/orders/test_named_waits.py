"""Each wait for a start says within seconds that a share does not answer, and ends."""

from dataclasses import replace

import pytest

from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.services import RunMode, Service, ServiceState
from picluster.core.model.snapshot import ServiceNodeView, ServiceView
from picluster.services.health.readiness_wait import wait_until_services_answer
from picluster.services.orders.control import change_service_state
from tests.controller.shells import agents_of
from tests.dashboard.example import SCENES

CINEMA = Service("cinema", "cinema.service", RunMode.ONCE, "web", app="cinema", start_s=300)
WAITS = {
    "start": lambda agents, show: change_service_state(agents, "start", "cinema", show=show),
    "restart": lambda agents, show: change_service_state(agents, "restart", "cinema", show=show),
    "move": lambda agents, show: agents.wait_until_healthy("pi1", ["cinema"], patience_s=300, show=show),
    "up": lambda agents, show: wait_until_services_answer([CINEMA], agents.fetch_snapshot, show, agents.pause, agents.now_s),
}


class SilentNas:
    def __init__(self, back_s):
        self.back_s, self.agents = back_s, agents_of(self)

    def snapshot(self):
        now_s = int(self.agents.now_s())
        reason = make_reason(Code.AWAITS_SHARE, "/mnt/nas")
        report = ServiceNodeView("pi1", ServiceState.STARTING, now_s, str(reason), reasons=(reason,))
        if now_s >= self.back_s:
            report = ServiceNodeView("pi1", ServiceState.RUNNING)
        return replace(SCENES["services"], services=(ServiceView("cinema", CINEMA.unit, CINEMA.run, "web", (report,)),))

    def ask(self, _node, _request):
        pass


@pytest.mark.parametrize(("back_s", "least_s", "most_s"), [(20, 20, 22), (10_000, 30, 40)])
@pytest.mark.parametrize("verb", WAITS)
def test_a_wait_names_the_share_and_ends(verb, back_s, least_s, most_s):
    agents, shown = SilentNas(back_s).agents, {}
    result = WAITS[verb](agents, lambda text: shown.setdefault(text, agents.now_s()))
    assert min(at_s for text, at_s in shown.items() if "/mnt/nas" in text) < 5
    assert least_s <= agents.now_s() <= most_s
    assert ("/mnt/nas" in str(result)) is (back_s > most_s)
