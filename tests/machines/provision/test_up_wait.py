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


def has_agent(stage: FreshStage, name: str) -> bool:
    return stage.pi(name).run("systemctl", "is-active", "picluster", check=False) == "active"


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
        assert stage.says(up, "^pi2: .*cloud-init")
        assert stage.says(up, r"^pi3: .*pi3\.local")
        stage.until(lambda: has_agent(stage, "pi1"), "pi1 is set up", 60.0)
        assert not has_agent(stage, "pi2")
        stage.pi("pi2").run("sh", "-c", FIRST_BOOT_ENDS)
        stage.until(lambda: has_agent(stage, "pi2"), "pi2 is set up", 60.0)
        stage.world.plug("pi3")
        assert up.stdout is not None
        said = up.stdout.read()
        assert stage.ended(up) == 0, said
    assert re.search(r"\bweb\b.* pi[12]$", said, re.MULTILINE), said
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
    assert re.findall(r"(?m)^✗ (pi\d) .* 8 s\b", said) == ["pi2", "pi3"], said
    assert "✓ pi1" in said
    assert ": picluster up\n" in said, "the cluster has no majority, so the advice covers all nodes"
    assert has_agent(stage, "pi1")
