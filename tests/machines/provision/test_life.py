"""Life after `up`, as it is typed, on Pis that really boot: nodes come, go and are replaced, the key changes, software too.

Meanwhile a client asks the floating address a thousand times a second, and an auditor asks everybody.
"""

from __future__ import annotations

import os
import random
import re
import subprocess
import sys
import time

from picluster.core.model.inventory import Role
from picluster.failover.wire import Keyring
from picluster.inventory import load
from picluster.lab.booted.stock_system import PASSWORD, Card
from tests.machines.cluster.reports import check_nothing_to_do
from tests.machines.provision.member_history import MemberHistory, draw_events
from tests.machines.support.founded import founded
from tests.machines.support.fresh import PROMPT, YES, FreshStage, card_of, count, holder, holding
from tests.machines.support.versions import newer
from tests.support.real_time import promised

KEY = "/etc/picluster/cluster.key"
EPOCH = (
    "import socket, json; agent = socket.socket(socket.AF_UNIX); agent.connect('/run/picluster/agent.sock'); "
    "agent.sendall(b'{\"do\": \"status\"}\\n'); print(json.loads(agent.makefile().readline())['status']['epoch'])"
)


LONGEST_MS = 400.0
"""Of a hand-over on a busy machine. Waiting for the end of a lease takes longer."""


def meanwhile(stage: FreshStage, *words: str, code: int = 0, cut_s: float | None = None) -> str:
    """What picluster says. While it works the client is answered, by one node at a time; `cut_s`: it is killed after that
    time, and then no request at all may be lost."""
    count(stage)
    client, since_ns = stage.world.client, time.monotonic_ns()
    command, log = [sys.executable, "-m", "picluster.cli.main", *words], stage.desk / "said"
    with log.open("w") as output, stage.world.controller.enter():
        process = subprocess.Popen(
            command,
            cwd=stage.desk,
            env=stage.environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
        )
    try:
        while process.poll() is None:
            client.read_records(0.02)
            took_s = (time.monotonic_ns() - since_ns) / 1e9
            assert took_s < 120.0, f"picluster {' '.join(words)} does not end"
            if cut_s is not None and took_s > cut_s:
                process.kill()
    finally:
        process.kill()
        process.wait()
    said = log.read_text()
    assert cut_s is not None or process.returncode == code, said
    assert client.ledger.double_ms == 0, "two answered"
    assert holding(stage), "somebody answers at the end"
    seen = client.ledger.measure_outage(since_ns, time.monotonic_ns())
    stage.world.set_client_running(going=False)
    assert seen.requests > 0
    assert seen.outage_ms < promised(LONGEST_MS)
    assert cut_s is None or seen.lost == 0, f"{seen.lost} requests were lost though nothing had to move"
    return said


def epochs(stage: FreshStage, *names: str) -> list[str]:
    return [stage.pi(name).run("python3", "-c", EPOCH) for name in names]


@founded("pi1", "pi2", "pi3", others={"pi4": Card(sudo_asks=False)}, most_s=200.0)
def test_a_fourth_node_comes_and_a_third_goes_and_all_have_another_key(stage: FreshStage) -> None:
    words = ("node", "add", "pi4", "--address", stage.world.address("pi4"), "--voter", "--yes")
    stage.picluster(*words, answers=[(YES, "y"), (PROMPT, PASSWORD)])  # a second prompt would get no answer
    assert epochs(stage, *stage.names) == ["2"] * 4
    before = Keyring.parse(stage.pi("pi1").run("cat", KEY))
    meanwhile(stage, "key", "rotate", "--yes")
    [after] = {Keyring.parse(stage.pi(name).run("cat", KEY)).keys for name in stage.names}
    assert not set(before.keys) & set(after)
    gone = holding(stage)
    meanwhile(stage, "node", "remove", gone, "--reset", "--yes")
    assert holding(stage) != gone
    assert epochs(stage, *(name for name in stage.names if name != gone)) == ["3"] * 3
    assert stage.pi(gone).run("sh", "-c", "ls -d /etc/picluster /opt/picluster*", check=False) == ""
    assert gone not in (stage.desk / "home.toml").read_text()
    check_nothing_to_do(stage)


@founded("pi1", "pi2", "pi3", others={"pi4": Card(sudo_asks=False)}, most_s=1_500.0)
def test_no_command_leaves_anything_for_up_or_applies_an_edit(stage: FreshStage) -> None:
    """PICLUSTER_SEED repeats a history, and PICLUSTER_EVENTS names its events."""
    seed = int(os.environ.get("PICLUSTER_SEED") or random.randrange(10**6))
    chance = random.Random(seed)
    events = os.environ.get("PICLUSTER_EVENTS", "").split() or draw_events(chance)
    print(f"== seed {seed}: {' '.join(events)}", flush=True)
    MemberHistory(stage, chance).play(events)


def a_controller_that_is_killed_at_any_moment_leaves_what_the_next_run_completes(stage: FreshStage) -> None:
    keys = {stage.pi(name).run("cat", KEY) for name in stage.names}
    for cut_s in (0.4, 0.6, 0.8, 1.0, 1.2):
        meanwhile(stage, "key", "rotate", "--yes", cut_s=cut_s)
    meanwhile(stage, "key", "rotate", "--yes")
    found = {stage.pi(name).run("cat", KEY) for name in stage.names}
    assert len(found) == 1
    assert not keys & found
    held = holding(stage)
    gone = next(name for name in stage.names if name != held)
    for cut_s in (0.5, 0.7, 0.9, 1.1):
        meanwhile(stage, "node", "remove", gone, "--yes", cut_s=cut_s)
    stays = [name for name in stage.names if name != gone]
    text = (stage.desk / "home.toml").read_text()
    meanwhile(stage, "node", "remove", gone, "--yes", code=0 if f"[nodes.{gone}]" in text else 2)
    assert epochs(stage, *stays) == ["2", "2"]
    assert stage.pi(gone).run("systemctl", "is-active", "picluster", check=False) == "inactive"
    check_nothing_to_do(stage)


def another_card_takes_a_name_over(stage: FreshStage) -> None:
    old = stage.host_key("pi2")
    meanwhile(stage, "node", "replace", "pi2", "--yes")
    assert stage.pi("pi2").run("systemctl", "is-active", "picluster", check=False) == "inactive"
    stage.world.flash("pi2", card_of(stage, "pi2"))
    stage.world.boot_all()
    assert stage.host_key("pi2") != old
    assert "pi2" in meanwhile(stage, "up", "--limit", "pi2", "--yes")
    assert epochs(stage, *stage.names) == ["1"] * 3


OTHER = "three-words-of-somebody-else"


@founded(
    "pi1",
    "pi2",
    others={"pi3": Card(user="admin", password=OTHER, raspberry=False)},
    words=("--subnet", "10.77.0.0/24", "--gateway", "10.77.0.1"),
    most_s=200.0,
)
def test_any_box_joins_two_pis_as_their_witness_and_its_vote_counts(stage: FreshStage) -> None:
    """With a login and a password of its own; so far the gateway broke the tie."""
    assert "two_node" in (stage.desk / "home.toml").read_text()
    words = ("node", "add", "nas", "--witness", "--user", "admin", "--address", stage.world.address("pi3"), "--yes")
    password = (r"\badmin\b.*: $", OTHER)
    stage.picluster(*words, answers=[(YES, "y"), password])
    inventory = load((stage.desk / "home.toml").read_text(), "home.toml")
    nas = inventory.node("nas")
    assert nas is not None
    assert (nas.role, nas.access.user) == (Role.WITNESS, "admin")
    assert (inventory.configuration.voters, inventory.configuration.tie_breaker) == (("pi1", "pi2", "nas"), False)
    # The tie breaker goes in a step of its own, before the third voter comes.
    assert epochs(stage, *stage.names) == ["3"] * 3
    assert stage.pi("pi3").run("hostname") == "debian", "somebody else's box keeps its name"
    check_nothing_to_do(stage, answers=[password])
    before = holding(stage)
    stage.world.cut(before)
    stage.until(lambda: holder(stage) not in {"", before}, "the other one takes over, with the vote of the witness")


def standby_active_and_move_reach_a_node_from_the_controller(stage: FreshStage) -> None:
    first = holding(stage)
    stage.picluster("standby", first)
    stage.until(lambda: holder(stage) not in {"", first}, "another one takes over")
    second = holding(stage)
    stage.until(lambda: stage.world.state(first) == "standby", "it says so itself")
    stage.pi(first).run("systemctl", "restart", "picluster")
    stage.until(lambda: stage.world.state(first) == "standby", "it is still, after a restart of its agent")
    refused = stage.picluster("move", "web", "--to", first, "-i", "home", code=2).text
    assert re.search(f"{first} .*web.*standby", refused), refused
    stage.picluster("active", first)
    stage.until(lambda: stage.world.state(first) == "ready", "it takes part again")
    stage.until(lambda: holder(stage) == second, "what moved away stays where it is")
    stage.picluster("move", "web", "--to", first, "-i", "home")
    stage.until(lambda: holder(stage) == first, "it has it again")
    stage.picluster("move", "web", "--to", first, "-i", "home")  # that it is there already is no error
    assert "pi9" in stage.picluster("standby", "pi9", code=2).text
    assert "pi9" in stage.picluster("move", "web", "--to", "pi9", "-i", "home", code=2).text
    assert "www" in stage.picluster("move", "www", "--to", second, "-i", "home", code=2).text
    stage.until(lambda: holder(stage) == first, "nothing has moved")


def list_agents(stage: FreshStage) -> list[str]:
    return [stage.pi(name).run("systemctl", "show", "--property=InvocationID", "picluster") for name in stage.names]


def versions(stage: FreshStage) -> dict[str, str]:
    return {name: stage.pi(name).run("readlink", "/opt/picluster") for name in stage.names}


@founded("pi1", "pi2", "pi3", most_s=200.0)
def test_an_upgrade_ends_at_the_first_node_that_fails_and_goes_on_when_it_is_repaired(
    stage: FreshStage,
) -> None:
    first = versions(stage)
    newer(stage, "broken", broken=True)
    meanwhile(stage, "upgrade", "--yes", code=2)
    kept = [name for name, version in versions(stage).items() if version == first[name]]
    assert len(kept) == 2, "one node alone has the bad version"
    newer(stage, "mended")
    meanwhile(stage, "upgrade", "--yes")
    assert len(set(versions(stage).values())) == 1
    agents = list_agents(stage)
    stage.picluster("upgrade", "--yes")
    assert list_agents(stage) == agents, "none is restarted for the version that it has"
    stage.picluster("reset", "pi1", "--yes", "--force")
    assert stage.pi("pi1").run("systemctl", "--failed", "--no-legend") == "", "the agent ended well before its software went"


@founded("pi1", "pi2", "pi3", most_s=480.0)
def test_a_node_is_steered_replaced_and_removed(stage: FreshStage) -> None:
    standby_active_and_move_reach_a_node_from_the_controller(stage)
    another_card_takes_a_name_over(stage)
    a_controller_that_is_killed_at_any_moment_leaves_what_the_next_run_completes(stage)
