"""The executor hears only of services and units that the inventory has."""

import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.core.model.executor_messages import Drain, Guard, Hold, Leave, Task
from picluster.errors import PiclusterError
from picluster.services.daemon.allowed_requests import AllowedRequests

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork.*:DeprecationWarning")  # the executor has no threads

HOME = Task("home", "home.service")
FOREIGN = [
    Task("home", "poweroff.target"),
    Task("../outside", "home.service"),
    replace(HOME, volumes=("../../etc/x",)),
    replace(HOME, after=("a\nb",)),
]


class Node:
    def __init__(self, folder, units, running=()):
        self.units, self.waiting, self.now_ns, self.journal = units, [], 1, folder / "journal"
        agent = SimpleNamespace(requests=lambda: [self.waiting.pop(0) for _ in list(self.waiting)])
        self.allowed = AllowedRequests(
            agent, folder / "units", self.read_inventory, lambda: self.now_ns, self.journal.write_text, running
        )

    def read_inventory(self):
        if self.units is None:
            raise PiclusterError("line 3 is wrong")
        return self.units

    def hears(self, request):
        self.waiting.append(request)
        return self.allowed.requests()

    def guards(self, *tasks):
        """What is guarded at once, and after the inventory was read."""
        self.now_ns += 10**10
        [first] = self.hears(Guard(tasks))
        deadline = time.monotonic() + 120
        while not (later := self.allowed.requests()):
            assert time.monotonic() < deadline
            time.sleep(0.01)
        return first.tasks, later[0].tasks


@pytest.mark.parametrize("foreign", FOREIGN)
def test_a_task_that_the_inventory_lacks_is_left_out_and_the_others_keep_their_lease(tmp_path, foreign):
    node = Node(tmp_path, [("home", "home.service")])
    assert node.guards(HOME, foreign) == ((), (HOME,))
    assert node.hears(Hold("web", 5, (foreign, HOME))) == [Hold("web", 5, (HOME,))]
    assert node.hears(Leave("web", 1, 5, (foreign,))) == [Leave("web", 1, 5, ())]


def test_only_the_units_that_drain_services_are_stopped_for_that(tmp_path):
    node = Node(tmp_path, [], running=[("home", "home.service")])
    drain = Drain("web", 1, "picluster-drain-home.service")
    assert (node.hears(drain), node.hears(replace(drain, unit="ssh.service"))) == ([drain], [])


def test_a_service_that_has_left_the_inventory_can_still_be_stopped_also_by_the_next_executor(tmp_path):
    node, new = Node(tmp_path, [("home", "home.service")]), Task("new", "new.service")
    node.guards(HOME)
    node.units = [("new", "new.service")]
    assert node.guards(HOME, new) == ((HOME,), (HOME, new))
    leave = Leave("web", 1, 5, (HOME, new))
    assert Node(tmp_path, None).hears(leave) == [leave]


def test_an_inventory_that_cannot_be_read_is_named_in_the_journal(tmp_path):
    node = Node(tmp_path, None)
    assert node.guards(HOME) == ((), ())
    assert "line 3 is wrong" in node.journal.read_text()
