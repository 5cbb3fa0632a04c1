"""Agents of this release and the real ones of its neighbour decide alike in one cluster, however messages are worded."""

import os
import pickle
import subprocess
import sys
from contextlib import ExitStack
from random import Random

import pytest

from picluster import __version__
from picluster.core.conditions.reasons import SENTENCES
from picluster.core.model.messages import Heartbeat
from picluster.failover.wire import Codec
from picluster.provision.migrations import NEIGHBOUR
from tests.agent.support import stepped_agent
from tests.agent.support.workbench import MS
from tests.support.releases import RELEASES, unpack_folder

pytestmark = pytest.mark.slow

NAMES = ("pi1", "pi2", "pi3")
CABLE = {"eth0": ["10.77.0.11/24"]}
STEP_MS = 10
CODEC = Codec("bench", stepped_agent.KEYRING)
MIXES = pytest.mark.parametrize("old", [(), ("pi1",), ("pi2", "pi3")], ids=["upgraded", "pi1 is old", "pi1 is new"])


class Cluster:
    def __init__(self, stack, release, old, more, links):
        self.old = old
        self.loss = lambda _sender, _receiver: 0.0
        self.delivered = []
        self._chance = Random(1)
        self._waiting = {name: [] for name in NAMES}
        self._agents = {
            name: self._launch(stack, release) if name in old else stepped_agent.SteppedAgent() for name in NAMES
        }
        for name in NAMES:
            version = self.call(name, "start", name, more, links.get(name, CABLE))
            assert version == (NEIGHBOUR if name in old else __version__)

    @staticmethod
    def _launch(stack, release):
        words = [sys.executable, "-P", stepped_agent.__file__]
        environment = {**os.environ, "PYTHONPATH": str(release)}
        process = stack.enter_context(
            subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)
        )
        stack.callback(pickle.dump, None, process.stdin)
        return process

    def call(self, name, method, *arguments):
        agent = self._agents[name]
        if name not in self.old:
            return getattr(agent, method)(*arguments)
        pickle.dump((method, *arguments), agent.stdin)
        agent.stdin.flush()
        return pickle.load(agent.stdout)  # noqa: S301  from its own child

    def run(self, seconds):
        for _ in range(seconds * 1_000 // STEP_MS):
            for name in NAMES:
                received, self._waiting[name] = self._waiting[name], []
                for receiver, data in self.call(name, "turn", STEP_MS * MS, received):
                    if self._chance.random() >= self.loss(name, receiver):
                        self._waiting[receiver].append((name, data))
                        self.delivered.append(data)

    def list_holders(self, address="web"):
        return [name for name in NAMES if address in self.call(name, "list_held")]

    def judge(self):
        """Return what every release makes of the report of every agent, which has to be the same but for the codes."""
        verdicts = [self.call(reader, "judge", self.call(name, "report")) for name in NAMES for reader in NAMES[:2]]
        codes = [verdict.pop("codes") for verdict in verdicts]
        assert verdicts == [verdicts[0]] * len(verdicts)
        assert all(self.call(name, "count_dropped").keys() <= {"not-believed"} for name in NAMES)
        return verdicts[0], codes

    def list_messages(self, kind, sender, receiver):
        envelopes = map(CODEC.decode, self.delivered)
        return [
            one.message
            for one in envelopes
            if isinstance(one.message, kind) and (one.sender, one.receiver) == (sender, receiver)
        ]


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    place = tmp_path_factory.mktemp("release")
    for folder in ("picluster", "tests/__init__.py", "tests/agent/__init__.py", "tests/agent/support"):
        unpack_folder(RELEASES[NEIGHBOUR], folder, place)
    return place


@pytest.fixture
def start(release):
    with ExitStack() as stack:
        yield lambda old, more="", **links: Cluster(stack, release, old, more, links)


@pytest.fixture
def reworded(monkeypatch):
    for code, sentence in SENTENCES.items():
        monkeypatch.setitem(SENTENCES, code, "anders; " * 20 + ", ".join(["{}"] * sentence.count("{}")))


@MIXES
@pytest.mark.usefixtures("reworded")
def test_a_node_whose_link_loses_packets_ranks_last(start, old):
    cluster = start(old)
    cluster.run(4)
    assert cluster.list_holders() == ["pi1"]
    cluster.loss = lambda *ends: 0.2 * ("pi1" in ends)
    cluster.run(35)
    cluster.loss = lambda *_ends: 0.0
    cluster.run(2)
    verdict, _ = cluster.judge()
    assert (cluster.list_holders(), verdict["successors"]) == (["pi2"], {"web": ("pi3", "pi1")})
    assert verdict["health"] == "degraded"
    last = cluster.list_messages(Heartbeat, "pi1", "pi2")[-1]
    assert (bool(last.reasons), bool(last.note)) == (True, False)


@MIXES
@pytest.mark.usefixtures("reworded")
def test_a_node_that_cannot_hold_one_address_ranks_last_for_it(start, old):
    both = {**CABLE, "eth1": ["10.78.0.11/24"]}
    far = '[addresses.far]\naddress = "10.78.0.100"\ncandidates = ["pi1", "pi2", "pi3"]\n'
    cluster = start(old, far, pi1={"end0": CABLE["eth0"]}, pi2=both, pi3=both)
    cluster.run(6)
    verdict, _ = cluster.judge()
    assert (cluster.list_holders("far"), verdict["successors"]["far"]) == (["pi2"], ("pi3", "pi1"))
    assert cluster.list_holders("web") == ["pi1"]


@MIXES
@pytest.mark.usefixtures("reworded")
def test_a_holder_that_broadcasts_do_not_reach_gives_its_address_up(start, old):
    cluster = start(old)
    cluster.run(4)
    assert cluster.list_holders() == ["pi1"]
    for name in ("pi2", "pi3"):
        cluster.call(name, "look_up_in_vain")
    cluster.run(12)
    assert (cluster.list_holders(), cluster.judge()[0]["states"]["pi1"]) == (["pi2"], "degraded")


@MIXES
@pytest.mark.usefixtures("reworded")
def test_wifi_is_no_fault(start, old):
    cluster = start(old, pi1={"eth0": [], "wlan0": CABLE["eth0"]})
    cluster.run(6)
    assert cluster.judge()[0]["health"] == "healthy"
    assert all([notice[:4] for notice in cluster.call(name, "report")["notices"]] == ["pi1 "] for name in NAMES)


@MIXES
def test_each_release_finds_the_codes_in_the_status_of_the_other(start, old):
    cluster = start(old, '[addresses.far]\naddress = "10.78.0.100"\ncandidates = ["pi1"]\n')
    cluster.run(6)
    assert all(codes == {"pi1": ["address-outside"], "pi2": [], "pi3": []} for codes in cluster.judge()[1])


@pytest.mark.parametrize("old", [("pi1",), ("pi2",)], ids=["the sender is old", "the receiver is old"])
def test_a_peer_that_is_not_heard_gets_the_codes(start, old):
    cluster = start(old, '[addresses.far]\naddress = "10.78.0.100"\ncandidates = ["pi1"]\n')
    cluster.run(6)
    cluster.loss = lambda *ends: ends == ("pi2", "pi1")
    cluster.run(10)
    last = cluster.list_messages(Heartbeat, "pi1", "pi2")[-1]
    assert (bool(last.note), bool(last.reasons)) == ("pi1" in old, "pi1" not in old)
    assert "address-outside" in cluster.call("pi2", "judge", cluster.call("pi2", "report"))["codes"]["pi1"]
    assert cluster.call("pi2", "count_dropped").keys() <= {"not-believed"}
