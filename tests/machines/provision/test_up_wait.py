"""`picluster up --wait`: Pis that are plugged in later are brought up as they appear, and nobody types a word."""

from __future__ import annotations

import json
import re

from tests.machines.support.fresh import WEB, FreshStage, fresh, put_cards_in

FIRST_BOOT = "mkdir -p /run/cloud-init; touch /run/cloud-init/enabled"
FIRST_BOOT_ENDS = "touch /run/cloud-init/result.json"


def new(stage: FreshStage, *nodes: str) -> None:
    words = [word for node in nodes for word in ("--node", node)]
    stage.picluster("new", "home", "--yes", "--no-look", *words, "--address", f"web={WEB}")


@fresh(3, powered=False, most_s=180.0)
def test_each_pi_is_set_up_as_it_appears(stage: FreshStage) -> None:
    """pi1 is there; pi2 is in its first boot; pi3 has no power yet, and the inventory does not say where it will be."""
    addresses = [stage.world.address(name) for name in stage.names]
    new(stage, f"pi1={addresses[0]}", f"pi2={addresses[1]}", "pi3")
    put_cards_in(stage, *stage.names)
    stage.pi("pi2").run("sh", "-c", FIRST_BOOT)
    stage.pi("pi3").run("sh", "-c", "echo pi3 >/etc/hostname; sync")
    stage.world.cut("pi3")
    with stage.begun("up", "--wait", "2m", "--yes") as up:
        assert stage.says(up, "^pi2: waiting for it: cloud-init is still running there")
        assert stage.says(up, "^pi3: waiting for it: cannot resolve pi3.local")
        assert stage.says(up, "^pi1: waiting for its agent to join")
        stage.pi("pi2").run("sh", "-c", FIRST_BOOT_ENDS)
        assert stage.says(up, "^pi2: waiting for its agent to join")
        stage.world.plug("pi3")
        assert up.stdout is not None
        said = up.stdout.read()
        assert stage.ended(up) == 0, said
    assert re.search("^the address web is held by pi[12]$", said, re.MULTILINE), said
    assert len(re.findall("^✓ pi[123] ", said, re.MULTILINE)) == 3, said
    told = json.loads(stage.picluster("up", "--wait", "1m", "--yes", "--json").text)
    assert [(one["node"], one["state"]) for one in told["report"]["nodes"]] == [
        (name, "nothing to do") for name in stage.names
    ]
    assert told["report"]["troubles"] == []


@fresh(1, powered=False)
def test_who_does_not_come_in_time_has_failed_and_the_others_have_not(stage: FreshStage) -> None:
    new(stage, f"pi1={stage.world.address('pi1')}", "pi2=10.77.0.98", "pi3=10.77.0.99")
    put_cards_in(stage, "pi1")
    said = stage.picluster("up", "--wait", "8s", "--yes", code=1).text
    assert "was not ready within 8 s: no" in said
    assert "pi2, pi3: it has not appeared yet" in said
    assert "2 of 3 nodes failed" in said
    assert re.search(r"✓ pi1 +\d+ changes", said)
    assert "run again: picluster up\n" in said, "the cluster has no majority, so the advice covers all nodes"
    assert stage.pi("pi1").run("systemctl", "is-active", "picluster") == "active"
