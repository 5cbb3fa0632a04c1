"""How severe it is that a service no longer runs."""

import pytest

from picluster.agent.hosting.paused_services import PausedServices
from picluster.agent.hosting.service_events import ServiceEvents
from picluster.core.model.events import Severity
from picluster.core.model.services import ServiceReport, ServiceState

REQUESTED = "a restart was requested"


@pytest.mark.parametrize(
    ("state", "explanation", "severity"),
    [
        (ServiceState.STOPPING, REQUESTED, Severity.INFO),
        (ServiceState.STARTING, REQUESTED, Severity.INFO),  # the stop was too short to be reported
        (ServiceState.STARTING, "", Severity.BAD),
        (ServiceState.FAILED, REQUESTED, Severity.BAD),
        (ServiceState.MISSING, REQUESTED, Severity.BAD),
    ],
)
def test_only_a_stop_that_picluster_has_not_made_is_bad(state, explanation, severity):
    events = ServiceEvents("pi1", PausedServices("pi1"))
    assert events.build_state_event(ServiceReport("home", state), "web", lambda: explanation).severity is severity
