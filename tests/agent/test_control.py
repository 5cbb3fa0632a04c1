"""What an agent does and says when it is asked over its control socket."""

from __future__ import annotations

import json
import socket
import threading
import time
from dataclasses import replace

import pytest

from picluster import __version__
from picluster.agent.system.control import (
    follow,
)
from picluster.core.model.events import EventKind
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.model.vitals import Vitals
from picluster.core.requests import read_fields
from picluster.errors import ControlError, InventoryError, Mistake
from tests.agent.support.served import ServedAgent, happening, read_line
from tests.agent.support.workbench import inventory
from tests.patience import PATIENCE_S


def test_status_tells_of_the_agent_and_of_the_cluster(served: ServedAgent) -> None:
    answer = served.asked({"do": "status"})
    assert answer["ok"] is True
    status = answer["status"]
    assert (status["node"], status["epoch"], status["standby"], status["problems"]) == ("pi1", 1, False, {})
    snapshot = from_plain(ClusterSnapshot, status["cluster"])
    assert snapshot.addresses[0].holder == "pi1"
    assert snapshot.health.value == status["health"]


def test_status_has_the_keys_that_programs_look_for(served):
    status = served.asked({"do": "status"})["status"]
    assert set(status) >= {
        *("node", "version", "configuration", "incarnation", "epoch", "standby", "problems", "not_believed", "health"),
        "cluster",
    }
    assert (status["version"], status["configuration"]) == (__version__, served.bench.agent.settings.digest)
    assert int(status["incarnation"], 16) == served.bench.agent.messenger.identity.incarnation
    assert len(status["incarnation"]) == 16


def test_a_companion_tells_how_the_board_feels_and_sees_this_node_alone(served: ServedAgent) -> None:
    vitals = Vitals(temperature_c=48.0, link_full_duplex=True)
    assert served.asked({"do": "feel", "vitals": json.dumps(to_plain(vitals))}) == {"ok": True}
    view = from_plain(NodeView, served.asked({"do": "self"})["node"])
    assert (view.name, view.vitals) == ("pi1", replace(vitals, lateness_ms=0.0))
    assert "vitals must be Vitals as JSON" in served.asked({"do": "feel", "vitals": "warm"})["error"]


def test_data_that_was_set_aside_is_named_in_the_events(served):
    assert served.asked({"do": "data-kept", "volume": "home", "place": "/kept/today"}) == {"ok": True}
    [event] = served.bench.told(EventKind.DATA_KEPT)
    assert "home continued on another node" in event.text
    assert "/kept/today" in event.text
    assert "needs volume and place" in served.asked({"do": "data-kept"})["error"]


def test_a_board_is_asked_to_show_itself(served: ServedAgent) -> None:
    assert served.asked({"do": "identify", "seconds": 30}) == {"ok": True, "companion": None}
    assert served.asked({"do": "self"})["node"]["identifying"] is True
    assert "seconds must be a number" in served.asked({"do": "identify", "seconds": "long"})["error"]


def test_standby_and_active_do_what_they_say(served: ServedAgent) -> None:
    assert served.asked({"do": "standby"}) == {"ok": True}
    assert served.bench.agent.member.standby
    served.bench.run(25)  # its successor is deaf, and is not waited for any longer
    assert served.bench.keeper.held == set()
    assert served.bench.boot.standby(), "whatever becomes of this agent"
    assert served.asked({"do": "active"}) == {"ok": True}
    assert not served.bench.agent.member.standby
    assert not served.bench.boot.standby()


def test_a_standby_may_be_for_this_agent_alone(served: ServedAgent) -> None:
    assert served.asked({"do": "standby"}) == {"ok": True}
    assert served.asked({"do": "standby", "until": "restart"}) == {"ok": True}
    assert (served.bench.agent.member.standby, served.bench.boot.standby()) == (True, False)


def test_a_standby_that_cannot_be_written_down_is_one_all_the_same_and_says_so(served: ServedAgent) -> None:
    served.bench.boot.full = True
    assert "lost when the agent restarts" in served.asked({"do": "standby"})["error"]
    assert served.bench.agent.member.standby


def test_a_move_moves_or_says_why_not(served: ServedAgent) -> None:
    assert served.asked({"do": "move", "address": "web"})["error"] == "move needs to"
    assert served.asked({"do": "move", "address": "web", "to": "pi9"})["error"].startswith("pi9 cannot hold web now")
    assert served.asked({"do": "move", "address": "web", "to": "pi2"}) == {"ok": True}
    served.bench.run(25)
    assert served.bench.keeper.held == set()


def test_a_reload_reloads_or_says_all_that_is_wrong(served: ServedAgent) -> None:
    done: list[str] = []
    served.reload = lambda: done.append("reloaded")
    assert served.asked({"do": "reload"}) == {"ok": True}
    assert done == ["reloaded"]

    def fail() -> None:
        raise InventoryError([Mistake("a.toml", 1, "x", "is wrong", "Mend it"), Mistake("a.toml", 2, "y", "too", "Mend it")])

    served.reload = fail
    answer = served.asked({"do": "reload"})
    assert answer["ok"] is False
    assert answer["error"].splitlines() == ["a.toml:1: x: is wrong. Mend it.", "a.toml:2: y: too. Mend it."]


def test_a_reload_that_the_agent_refuses_is_an_answer(served):
    """It is no ValueError, as most refusals are."""
    served.reload = lambda: served.bench.agent.reconfigure(served.bench.settings_with(inventory(epoch=3)))
    answer = served.asked({"do": "reload"})
    assert answer["ok"] is False
    assert "epoch" in answer["error"]
    assert served.asked({"do": "status"})["ok"] is True


def test_what_a_caller_wrote_comes_back_to_it_also_where_it_is_half_a_character(served):
    answer = served.asked({"do": "move", "address": "web", "to": "\ud800"})
    assert answer["error"].startswith("\ud800 cannot hold web now")


def test_events_stream_as_they_happen_to_who_asked_for_them(served: ServedAgent) -> None:
    listener, other = served.call(), served.call()
    assert served.asked({"do": "events"}, listener) == {"ok": True}
    served.bench.agent.emit(happening("first"))
    served.bench.agent.emit(happening("second"))
    served.turn()
    told = [read_line(listener), read_line(listener)]
    assert [line["event"]["text"] for line in told] == ["first", "second"]
    assert told[0]["clock"] == "12:00:00.0"
    assert served.asked({"do": "status"}, other)["ok"] is True, "and who did not ask gets its own answers only"


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        b"",
        b"{",
        b"[]",
        b"5",
        b"null",
        b'"status"',
        b"{}",
        b'{"do": null}',
        b'{"do": "dance"}',
        b'{"do": ["status"]}',
        b'{"do": "move", "address": "\\ud800", "to": "\\udfff"}',
        b'{"do": "move", "address": "web", "to": "\\ud800"}',
        b'{"do": "\\ud800"}',
        b"\xff\xfe\x00",
        b"[" * 4_000,
        b'{"a":' * 600,
        b'{"do": 1e999}',
        b'{"do": ' + b"9" * 4_000 + b"}",
    ],
)
def test_a_wrong_request_is_refused_in_words_and_the_caller_is_kept(served: ServedAgent, line: bytes) -> None:
    caller = served.call()
    caller.sendall(line + b"\n")
    served.turn()
    answer = read_line(caller)
    assert answer["ok"] is False
    assert answer["error"]
    assert served.asked({"do": "status"}, caller)["ok"] is True


def test_several_requests_in_one_packet_and_one_in_several(served: ServedAgent) -> None:
    caller = served.call()
    caller.sendall(b'{"do": "active"}\n{"do": "dance"}\n{"do": "act')
    served.turn()
    assert [read_line(caller)["ok"], read_line(caller)["ok"]] == [True, False]
    caller.sendall(b'ive"}\n')
    served.turn()
    assert read_line(caller) == {"ok": True}


def test_who_says_no_more_still_gets_its_answer(served: ServedAgent) -> None:
    caller = served.call()
    caller.sendall(b'{"do": "status"}\n')
    caller.shutdown(socket.SHUT_WR)
    served.turn()
    served.turn()
    assert read_line(caller)["ok"] is True
    assert served.hung_up(caller)


@pytest.mark.parametrize("line", [b"", b"status", b"\xff", b"[" * 4_000, b'{"do": ', b'["status"]', b"9" * 4_090], ids=repr)
def test_what_is_no_request_is_told_what_one_looks_like(line: bytes) -> None:
    with pytest.raises(ValueError, match="a request must be a JSON object"):
        read_fields(line)


# ── measuring ───────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_measurement_is_told_as_it_goes_on_and_at_its_end(served: ServedAgent) -> None:
    caller = served.call()
    assert served.asked({"do": "measure", "seconds": 1.5}, caller) == {"ok": True}
    refused = served.asked({"do": "measure", "seconds": 1})
    assert refused == {"ok": False, "error": "another measurement is running on this node; try again later"}
    served.bench.run(1_700)
    served.turn()
    told = [read_line(caller), read_line(caller)]
    assert [list(words) for words in told] == [["measuring"], ["measured"]]
    assert told[1]["measured"]["rounds"] > 20
    assert served.asked({"do": "measure", "seconds": 1}, caller) == {"ok": True}, "and it can be measured again"


def test_a_measurement_ends_with_its_caller(served: ServedAgent) -> None:
    caller = served.call()
    served.asked({"do": "measure", "seconds": 60}, caller)
    caller.close()
    served.turn()
    served.bench.run(1_100)
    assert served.asked({"do": "measure", "seconds": 60}) == {"ok": True}


@pytest.mark.parametrize(
    ("seconds", "reason"),
    [("soon", "seconds must be a number, not 'soon'"), (0, "the duration must be 1 to 86400 seconds, not 0")],
)
def test_odd_lengths_of_a_measurement_are_refused(served: ServedAgent, seconds: object, reason: str) -> None:
    assert served.asked({"do": "measure", "seconds": seconds}) == {"ok": False, "error": reason}


def test_following_ends_in_an_error_where_the_agent_cannot_go_on(served: ServedAgent) -> None:
    """What was asked for is told in words, not as an end of file."""
    heard: list[object] = []

    def listen() -> None:
        try:
            for answer in follow(served.run_dir, {"do": "measure", "seconds": "60"}, PATIENCE_S):
                heard.append(answer)
        except ControlError as error:
            heard.append(str(error))

    listener = threading.Thread(target=listen)
    listener.start()
    deadline = time.monotonic() + PATIENCE_S
    while not heard and time.monotonic() < deadline:
        served.turn()
    served.bench.agent.stop()
    while listener.is_alive() and time.monotonic() < deadline:
        served.turn()
    listener.join(PATIENCE_S)
    assert heard == [{}, "the measurement was aborted: the agent is stopping"]
