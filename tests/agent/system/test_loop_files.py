"""The agent as a process: its loop waits for neither the card nor the journal."""

import signal

import pytest

from picluster.agent.system.control import ask
from tests.agent.support.real import RealBench
from tests.patience import until
from tests.support.isolation import isolated
from tests.support.system_calls import sparing_the_card

SERVICE = """
[addresses.diary]
address = "10.77.0.101"
candidates = ["pi1", "pi2"]
[services.diary]
unit = "diary.service"
run = "once"
address = "diary"
"""


@pytest.mark.slow
@pytest.mark.needs("strace", "root")
@isolated
def test_its_loop_touches_only_memory():
    with RealBench() as bench:
        bench.write_inventory(more=SERVICE)
        pi1, pi2, pi3 = bench.pis.values()
        pi1.start()
        until(lambda: " started " in pi1.log, "its start")
        with sparing_the_card(pi1.agent.pid, bench.directory / "trace", pi1.run_dir):
            pi2.start()
            pi3.start()
            bench.holder()
            ask(pi1.run_dir, {"do": "standby"})
            bench.holder(besides="pi1")
            ask(pi1.run_dir, {"do": "active"})
            ask(pi3.run_dir, {"do": "standby"})
            pi2.end(signal.SIGKILL)
            until(lambda: pi1.holder() == "pi1", "the takeover")
            until(lambda: "10.77.0.101/32" in pi1.configured(), "the address with a service")
            pi1.agent.send_signal(signal.SIGHUP)
            until(lambda: " reconfigured" in pi1.log, "the reload")
            ask(pi1.run_dir, {"do": "reload"})
