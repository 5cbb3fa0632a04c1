"""The companion marks a share only while its server does not answer, and leaves it alone on an idle node."""

import errno
import threading
from types import SimpleNamespace

import pytest

from picluster.core.model.service_notes import silent_share_name
from picluster.core.model.services import ServiceState
from picluster.services.system.share_probes import watch_shares
from tests.patience import until

CINEMA = SimpleNamespace(name="cinema", container=SimpleNamespace(shares=("/nas",)))


class Node:
    """Stands for the NAS and the agent. Each pause of the companion lasts until the next of the `periods`."""

    def __init__(self, folder):
        self.mark = folder / silent_share_name("/nas")
        self.load, self.state, self.error, self.probes = 1.0, ServiceState.RUNNING, 0, 0
        self.is_on, self.ended = threading.Event(), False
        self.is_on.set()
        self._probers = []

    def run(self, *periods):
        """Return whether the share is marked after each period. A period is a function that sets the scene."""
        self._periods, self._seen, self._threads = list(periods), [], set(threading.enumerate())
        self._periods.pop(0)()
        try:
            watch_shares([CINEMA], self.mark.parent, self, lambda: self.load, self._probe)
        finally:
            self.is_on.set()
        return self._seen

    def _probe(self, _share):
        self.probes += 1
        self._probers.append(threading.current_thread())
        self.is_on.wait()
        if self.error:
            raise OSError(self.error, "no")

    def get_own_services(self):
        return {"cinema": SimpleNamespace(state=self.state)}

    def rest(self, _seconds):
        if self.is_on.is_set():
            until(lambda: set(threading.enumerate()) <= self._threads, "the probe ends")
            for thread in self._probers:  # it is alive for a moment after it has left that list
                thread.join()
        self._seen.append(self.mark.exists())
        self.ended = not self._periods
        if self._periods:
            self._periods.pop(0)()

    def sets(self, **values):
        return lambda: vars(self).update(values)


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


def test_a_server_that_keeps_a_probe_waiting_is_marked_until_it_answers(node):
    seen = node.run(node.sets(), node.is_on.clear, node.sets(load=0.0), node.sets(), node.is_on.set)
    assert seen == [False, False, True, True, False]


@pytest.mark.parametrize(("error", "is_marked"), [(errno.EHOSTDOWN, True), (errno.EACCES, False), (errno.ENOENT, False)])
def test_only_an_error_of_the_connection_counts(node, error, is_marked):
    assert node.run(node.sets(error=error), node.sets(), node.sets(error=0)) == [False, is_marked, False]


@pytest.mark.parametrize("values", [{"load": 0.4}, {"state": ServiceState.STOPPED}])
def test_an_idle_node_and_a_standby_probe_nothing_and_drop_old_marks(node, values):
    node.mark.touch()
    assert (node.run(node.sets(**values), node.sets()), node.probes) == ([False, False], 0)
