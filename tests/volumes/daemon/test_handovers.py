"""The replicator's part of a planned move: the agent hears "done" only when every volume has arrived."""

from itertools import pairwise
from queue import SimpleQueue
from types import SimpleNamespace

import pytest

from picluster.core.model.executor_messages import DataSent, SendData
from picluster.errors import VolumeError
from picluster.volumes.daemon.agent_reports import Handovers
from picluster.volumes.daemon.entry import dispatch_handover_requests
from tests.patience import PATIENCE_S

REQUEST = SendData("web", 7, "pi2", ("photos", "notes"))


class Link:
    """Each volume is under way until the test lets it arrive, or fail."""

    def __init__(self):
        self.sent, self.endings, self.answers = [], SimpleQueue(), SimpleQueue()
        self.handovers = Handovers(self._send_to, self.answers.put)

    def _send_to(self, volume, successor, report):
        self.sent.append((volume, successor))
        report("40 %" if volume == "photos" else "")
        if error := self.endings.get(timeout=PATIENCE_S):
            raise error

    def next_answer(self):
        return self.answers.get(timeout=PATIENCE_S)


def progress(text):
    return DataSent("web", 7, done=False, text=text)


def test_a_repeated_request_gets_the_progress_and_sends_nothing_twice():
    link = Link()
    link.handovers.handle(REQUEST)
    for text in ("photos 40 %", "notes"):
        assert link.next_answer() == progress(text)
        link.handovers.handle(REQUEST)
        assert link.next_answer() == progress(text)
        link.endings.put(None)
    assert link.next_answer() == DataSent("web", 7, done=True)
    assert link.sent == [("photos", "pi2"), ("notes", "pi2")]


@pytest.mark.parametrize("error", [VolumeError("its card is full"), OSError("its card is full")])
def test_the_first_failure_ends_it_and_a_later_request_begins_anew(error):
    link = Link()
    for _ in range(2):
        link.endings.put(error)
        link.handovers.handle(REQUEST)
        assert link.next_answer() == progress("photos 40 %")
        assert link.next_answer() == DataSent("web", 7, done=True, text="photos cannot be copied to pi2 (its card is full)")
    assert link.sent == [("photos", "pi2")] * 2


def test_thirty_slow_starts_of_threads_do_not_outlast_the_watchdog():
    start_s = 1.0
    requests = [SendData(f"app{number}", number, "pi2", ("notes",)) for number in range(30)]
    started = []
    resets_s = [-4.0]
    dispatch_handover_requests(
        SimpleNamespace(requests=lambda: requests),
        SimpleNamespace(handle=started.append),
        lambda: resets_s.append(len(started) * start_s),
    )
    assert started == requests
    assert max(later - earlier for earlier, later in pairwise([*resets_s, len(started) * start_s])) < 30
