"""What a cluster remembers that has lost its power, all of it at once."""

from __future__ import annotations

import json

from tests.machines.cluster.reports import ask_json
from tests.machines.support.founded import founded
from tests.machines.support.fresh import FreshStage, holding

HISTORY = "/var/lib/picluster-history/history.jsonl"


@founded("pi1", "pi2", "pi3", most_s=240.0)
def test_takeovers_outlive_a_power_cut_of_all_nodes(stage: FreshStage) -> None:
    """Nobody types a password either: the login may read all this."""
    held = holding(stage)
    first = next(name for name in stage.names if name != held)
    stage.picluster("move", "web", "--to", first)
    for name in stage.names:
        stage.until(
            lambda name=name: first in stage.pi(name).run("cat", HISTORY, check=False), f"{name} has written it down"
        )
    # Its name is in the events of the boot too, which an earlier write may have stored.
    move = f"took address=web node={held} reason=moved"
    stage.until(lambda: move in stage.pi(first).run("cat", HISTORY, check=False), f"{first} has written the move down")
    for name in stage.names:
        stage.world.cut(name)
    stage.world.boot_all()
    told = [json.loads(line) for line in stage.picluster("events", "--json").text.splitlines() if line.startswith("{")]
    took = [one for one in told if (one["kind"], one["told_by"], one["reason"]) == ("took", first, "moved")]
    assert len(took) == 1, told
    [web] = ask_json(stage, "availability", "--since", "2 weeks")
    assert web["unknown_s"] > 13 * 24 * 3_600, "the time before the first record does not count"
