"""The texts of a drill: timeline, verdict, return, and the same as JSON."""

from __future__ import annotations

import json

from picluster.power.drill import text
from picluster.power.drill.records import NodeReturn
from tests.power.drill.simulated_stack import Stack, measured, plugged


def test_the_timeline_and_the_verdict_are_told() -> None:
    stack = Stack()
    drill = stack.drill()
    prospect, seen = measured(stack, drill)
    assert text.describe_timeline(prospect, seen) == [
        "     0.0 ms  pi1 is told to reboot, in 300 ms",
        "   298.5 ms  the last answer",
        "   300.0 ms  the first request without an answer",
        "   446.5 ms  the next answer: 146.5 ms without an answer, 73 requests lost at 500 per second",
        "             pi2 holds web: taken from pi1 (silence)",
    ]
    assert text.describe_verdict(seen).startswith("✓ met: 146.5 ms; the limit is 163.6 ms")
    returned = drill.wait_for_return(prospect, seen, stack.now_ns)
    assert [line.partition(" s ")[2].strip() for line in text.describe_node_return(prospect, returned)] == [
        "pi1 is back",
        "a majority receives its heartbeats",
    ]
    told = text.drill_result_as_json(prospect, seen, returned, text.build_history_entry(prospect, seen, 0.0))
    assert json.loads(json.dumps(told))["timeline_ms"] == {
        "last_answer": 298.5,
        "first_unanswered": 300.0,
        "next_answer": 446.5,
    }


def test_the_timeline_of_a_power_cut() -> None:
    prospect, seen = measured(plugged()[0])
    assert text.describe_drill_plan(prospect)[1].startswith("pi1 loses power for a few seconds, via the plug, outlet 0: ")
    lines = text.describe_timeline(prospect, seen)
    assert lines[:6] == [
        "     0.0 ms  pi1 is powered off via the plug, outlet 0",
        "    38.5 ms  the last answer",
        "    40.0 ms  the first request without an answer",
        "    40.0 ms  the outlet reports that it is off",
        "   186.5 ms  the next answer: 146.5 ms without an answer, 73 requests lost at 500 per second",
        "             pi2 holds web: taken from pi1 (silence)",
    ]
    assert lines[6].endswith(" ms  pi1 has power again")
    told = text.build_history_entry(prospect, seen, 0.0)
    assert told["by"] == "power"
    assert text.describe_past_drills([told])[0].startswith("1970-01-01T00:00:00Z  web: pi1 → pi2 by its power  ")
    moments = json.loads(json.dumps(text.drill_result_as_json(prospect, seen, NodeReturn(None, None), told)))["timeline_ms"]
    assert moments["off"] == 40.0
    assert moments["on"] > 4_000
    assert text.drill_plan_as_json(prospect)["outlet"] == "the plug, outlet 0"
