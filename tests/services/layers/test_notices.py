"""What `ps` tells the owner of a container whose layer was replaced, or may be broken."""

from dataclasses import replace

import pytest

from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.services import ServiceState
from picluster.services.commands.list_services import describe_overview
from tests.core.conditions.test_verdicts import cluster, once


@pytest.mark.parametrize("has_other_part", [False, True])
@pytest.mark.parametrize(
    ("state", "reason", "command"),
    [
        (ServiceState.RUNNING, make_reason(Code.FRESH_LAYER, "it kept exiting", "0a1b"), "services kept --restore 0a1b"),
        (ServiceState.FAILED, make_reason(Code.LAYER_NOT_KEPT, "cannot hold an overlay"), "in [apps.wiki]"),
        (ServiceState.FAILED, make_reason(Code.LAYER_SUSPECTED, "cannot be mounted"), "up --force-recreate wiki/worker"),
        (ServiceState.FAILED, make_reason(Code.ENDED, "exited with code 1"), "up --force-recreate wiki/worker"),
        (ServiceState.FAILED, make_reason(Code.KEEPS_CRASHING), "up --force-recreate wiki/worker"),
        (ServiceState.UNHEALTHY, make_reason(Code.CHECK_FAILED, "it was refused"), "up --force-recreate wiki/worker"),
        (ServiceState.RUNNING, make_reason(Code.PORT_SILENT, 8080), "up --force-recreate wiki/worker"),
    ],
)
def test_ps_has_the_reason_and_the_command(state, reason, command, has_other_part):
    worker = replace(once((state, reason)), name="wiki-worker", app="wiki")
    others = [replace(once(ServiceState.RUNNING), name="wiki", app="wiki")] * has_other_part
    text = "\n".join(describe_overview(cluster(*others, worker)))
    assert (str(reason) in text, text.count(command)) == (True, 1), text
