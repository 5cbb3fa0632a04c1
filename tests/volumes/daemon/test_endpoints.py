"""The agent is asked rarely where other nodes are, and soon again when one does not answer."""

from types import SimpleNamespace

import pytest

from picluster.core.units import NS_PER_S
from picluster.errors import VolumeError
from picluster.volumes.daemon.endpoints import Endpoints


def test_one_answer_of_the_agent_serves_many_requests_until_one_fails():
    answers = [{"pi2": "192.0.2.2"}, {"pi2": "192.0.2.9"}, {}]
    now_ns = 100 * NS_PER_S
    inventory = SimpleNamespace(node=lambda _name: SimpleNamespace(address=None, port=7000))
    endpoints = Endpoints(inventory, lambda: answers.pop(0), lambda: now_ns)
    for _ in range(30):
        assert endpoints.find("pi2") == ("192.0.2.2", 7001)
        endpoints.note_call("pi2", ("192.0.2.2", 7001), has_answered=True)
        now_ns += NS_PER_S // 10
    endpoints.note_call("pi2", ("192.0.2.2", 7001), has_answered=False)
    endpoints.note_call("pi2", endpoints.find("pi2"), has_answered=True)
    now_ns += 6 * NS_PER_S
    with pytest.raises(VolumeError, match="pi2 is silent"):
        endpoints.find("pi2")
    assert endpoints.find_last_known("pi2") == ("192.0.2.9", 7001)
