"""What a start notes about its volume is what the executor's rules understand."""

from picluster.core.model.volume_notes import opening_note_name
from picluster.core.system.clock import BootClock
from picluster.runtime.system.opening_note import note_answer, note_request
from picluster.services.rules.start_blockers import Obstacles
from picluster.volumes.system.replicator_socket import read_note


def judged(place, later_s=0):
    obstacles = Obstacles()
    obstacles.update(BootClock().now_ns() + later_s * 10**9, None, [read_note(opening_note_name("home"), place) or ""])
    return obstacles


def test_a_refusal_lasts_through_the_next_attempt_until_one_succeeds(tmp_path):
    note_request("home", str(tmp_path))
    assert (judged(tmp_path, 2).is_waiting, judged(tmp_path).cause) == (True, None)
    note_answer("home", "no replicator answers", str(tmp_path))
    note_request("home", str(tmp_path))
    assert str(judged(tmp_path).cause) == "its volume cannot be opened: no replicator answers"
    note_answer("home", "", str(tmp_path))
    assert judged(tmp_path, 2) == Obstacles()
    assert list(tmp_path.iterdir()) == []


def test_a_note_that_cannot_be_written_stops_no_start(tmp_path):
    note_request("home", str(tmp_path / "missing"))
    note_answer("home", "refused", str(tmp_path / "missing"))
    assert judged(tmp_path / "missing") == Obstacles()
