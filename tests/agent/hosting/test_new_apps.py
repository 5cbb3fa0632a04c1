"""An app that is being set up draws no address away from the apps that use it."""

import pytest

from picluster.core.conditions.reasons import NEW_VOLUME, Code, Reason, make_reason
from picluster.core.model.services import ServiceReport, ServiceState
from tests.agent.support.workbench import Bench, inventory

PROXY = '[services.proxy]\nunit = "proxy.service"\naddress = "web"\n'
WIKI = '[services.wiki]\nunit = "wiki.service"\naddress = "web"\n'
NEW_WAITS = make_reason(Code.DATA_WAITS, "waits for all voters", NEW_VOLUME)
UNCHECKED = Reason(Code.COPY_UNCHECKED)


def add_wiki(running):
    bench = Bench(more=PROXY).holding()
    bench.executor.running = running
    bench.agent.services.use_inventory(inventory(more=PROXY + WIKI))
    return bench


def stays(bench, later_s=0):
    return not bench.agent.services.reporter.judge_addresses(bench.clock.ns + later_s * 10**9).unable


@pytest.mark.parametrize(("running", "is_staying"), [({"proxy"}, True), (set(), False)])
def test_until_the_executor_knows_it(running, is_staying):
    bench = add_wiki(running)
    assert stays(bench) is is_staying
    assert not stays(bench, later_s=20), "an executor that has gone is no excuse"


@pytest.mark.parametrize(
    ("reason", "at_first", "later"),
    [
        (UNCHECKED, True, False),
        (NEW_WAITS, True, True),
        (make_reason(Code.DATA_WAITS, "waits for a majority of the voters"), False, False),
        (make_reason(Code.DATA_ELSEWHERE, "pi2"), False, False),
        (make_reason(Code.NO_DEVICE, "/dev/zigbee"), False, False),
    ],
    ids=str,
)
def test_only_what_ends_by_itself_is_waited_for(reason, at_first, later):
    bench = add_wiki({"proxy"})
    bench.executor.say(ServiceReport("proxy", ServiceState.RUNNING))
    bench.executor.say(ServiceReport("wiki", ServiceState.MISSING, reasons=(reason,)))
    bench.run(10)
    assert stays(bench) is at_first
    bench.agent.services._states.executor_heard_ns += 600 * 10**9
    assert stays(bench, later_s=600) is later
