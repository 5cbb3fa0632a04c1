"""`picluster new`, `up` and `reset` as a new user types them, on fresh cards: from the first login to an address that
answers, and back to a card on which nothing of it is left.

Not covered on booted Pis: Wi-Fi settings, the hardware watchdog, rpi-swap and `cmdline.txt`.
"""

from __future__ import annotations

import json
import re
import time
from typing import Any

from picluster.lab.booted.stock_system import PASSWORD, Card
from tests.machines.cluster.reports import ask_json, check_nothing_to_do
from tests.machines.support.founded import founded
from tests.machines.support.fresh import PROMPT, WEB, YES, FreshStage, card_of, fresh, holder, holding, new, until_named
from tests.machines.support.snapshots import Snapshot, differences
from tests.patience import until

SUDOS_OWN = ("/home/pi/.sudo_as_admin_successful", "/var/lib/sudo/.*")
"""sudo itself writes down who has used it."""
LEFT = (*SUDOS_OWN, *(f"/var/{place}/.*" for place in ("log", "cache", "lib/apt", "lib/dpkg", "tmp/systemd-private-.*")))
"""Logs, caches and package databases, and what running services have of their own."""
HISTORY = "/var/lib/picluster-history/.*"
"""What a companion writes down whenever something has happened."""

ASK = """
import socket
agent = socket.socket(socket.AF_UNIX)
agent.connect("/run/picluster/agent.sock")
agent.sendall(b'{"do": "self"}\\n')
print(agent.makefile().readline())
"""


def changed(stage: FreshStage, before: dict[str, Snapshot], but: tuple[str, ...]) -> dict[str, list[str]]:
    """What is different on which Pi's card."""
    now = stage.snapshots()
    found = {name: differences(before[name], now[name], but) for name in stage.names}
    return {name: lines for name, lines in found.items() if lines}


def holder_by_its_key(stage: FreshStage) -> str:
    """Who answers at the floating address, by the host key that it shows there."""
    key = stage.host_key_at(WEB)
    return next(name for name in stage.names if stage.host_key(name) == key)


def feels(stage: FreshStage, name: str) -> dict[str, Any]:
    """What the agent there has been told of its board; nothing where nobody has told it."""
    return json.loads(stage.pi(name).run("python3", "-c", ASK))["node"]["vitals"] or {}


@fresh(3)
def test_from_fresh_cards_to_an_address_that_answers_and_back(stage: FreshStage) -> None:
    """Whatever can be found on the network is found: Enter takes it."""
    until_named(stage)
    said = stage.picluster(
        "new", "home", answers=[*[(r"\]: $", "")] * 3, (r"\]: $", f"web={WEB}"), *[(r"\]: $", "")] * 2, (r"n\] $", "n")]
    ).text
    assert "[pi1 pi2 pi3]: " in said
    assert (stage.desk / "home.toml").read_text().count("\nmac = ") == 3
    assert "[10.77.0.1]: " in said
    before = stage.snapshots()
    logins = [(YES, "y")] * 3 + [(PROMPT, PASSWORD)]
    said = stage.picluster("up", "--dry-run", "--diff", answers=logins).text
    assert said.count("ssh-keygen -lf") == 3, "each card is to be compared"
    assert "+PasswordAuthentication no" in said
    assert changed(stage, before, SUDOS_OWN) == {}

    # The offer of sudo without a password is declined, and the plan is accepted.
    said = stage.picluster("up", answers=[(PROMPT, PASSWORD), (YES, "n"), (YES, "y")]).text
    assert stage.pi("pi2").run("hostname") == "pi2"
    held = holder_by_its_key(stage)
    assert re.search(rf"(?m)\bweb\b.* {held}$", said), said

    until(lambda: all(feels(stage, name) for name in stage.names), "the companions tell how their boards feel")
    assert [node.failed_parts for node in stage.settled().nodes] == [()] * 3

    ready = stage.snapshots()
    check_nothing_to_do(stage, answers=[(PROMPT, PASSWORD)])
    assert changed(stage, ready, (*SUDOS_OWN, HISTORY)) == {}

    for name in stage.names:
        stage.picluster("reset", name, "--yes", "--force", answers=[(PROMPT, PASSWORD)])
    assert changed(stage, before, LEFT) == {}
    assert stage.pi("pi2").run("hostname") == "raspberrypi"
    assert [stage.pi(name).run("systemctl", "--failed", "--no-legend", check=False) for name in stage.names] == ["", "", ""]


BUTTON = "lights = { button = 25 }"


def an_inventory_change_is_all_that_is_done(stage: FreshStage) -> None:
    """Cards that carry keys: nobody is asked for anything, from the first login on."""
    inventory = stage.desk / "home.toml"
    text = inventory.read_text()
    assert "# packages = " in text
    text = re.sub("^# packages = .*$", 'packages = ["lab-hello", "tree"]', text, flags=re.MULTILINE)
    inventory.write_text(re.sub(r"^(\[nodes\..*\])$", rf"\1\n{BUTTON}", text, flags=re.MULTILINE))
    plan = json.loads(stage.picluster("up", "--dry-run", "--json", "--limit", "pi3").text)["plan"]
    [changes] = [node["changes"] for node in plan["nodes"]]
    assert {change["part"] for change in changes} == {"packages", "agent"}, changes
    agent = stage.pi("pi1").run("systemctl", "show", "--value", "--property=MainPID", "picluster")
    assert "SCHED_RR" in stage.pi("pi1").run("chrt", "--pid", agent), "agents are as urgent as on a board"
    before = stage.snapshots()
    stage.picluster("up", "--yes", "--only", "packages")
    assert all("hello" in stage.pi(name).run("cat", "/usr/share/lab-hello") for name in stage.names)
    packages = (*LEFT, HISTORY, "/usr/share/lab-hello", "/usr/bin/tree", "/var/lib/picluster/.*", "/usr/share/.*tree.*")
    assert changed(stage, before, packages) == {}
    stage.picluster("up", "--yes")
    check_nothing_to_do(stage)
    said = stage.picluster("run", "--root", "--", "id", "-u").text
    assert said.count("│ 0") == 3
    shut_down_by_its_button(stage)


def shut_down_by_its_button(stage: FreshStage) -> None:
    """What the companion does once the holder's has been held for long enough, with the rights that it has."""
    first = holding(stage)
    stage.pi(first).run("runuser", "-u", "picluster", "--", "touch", "/run/picluster/shutdown")
    stage.until(lambda: holder(stage) not in {"", first}, "another one takes over")
    told = stage.pi(holder(stage)).run("journalctl", "--unit=picluster", "--output=cat")
    assert f"node={first} reason=stopped" in told, told
    stage.until(lambda: first not in stage.world.powered, "it is off")


def a_card_that_was_flashed_again_is_refused_until_it_is_said_that_it_was(stage: FreshStage) -> None:
    stage.world.flash("pi2", Card(lets_in=card_of(stage, "pi2").lets_in, sudo_asks=False))
    stage.world.boot_all()
    nodes = ask_json(stage, "up", "--yes", code=1)["report"]["nodes"]
    assert [node["state"] for node in nodes] == ["nothing to do", "failed", "nothing to do"]
    [command] = re.findall(r"^\s*picluster (forget-host pi2)\s*$", nodes[1]["text"], re.MULTILINE)
    stage.picluster(*command.split())
    said = stage.picluster("up", "--yes", answers=[(YES, "y")]).text
    assert "✓ pi2" in said
    assert "Traceback" not in said
    check_nothing_to_do(stage)


OTHER = "three-words-of-somebody-else"


@fresh(3, cards=dict.fromkeys(("pi1", "pi2", "pi3"), Card(password=OTHER)))
def test_secrets_stay_where_they_belong(stage: FreshStage) -> None:
    """In no command line of any process on any machine, in no log, and in no file that others may read."""
    new(stage)
    secrets = stage.desk / "home.secrets"
    words = [OTHER, *re.findall("[0-9a-f]{64}", (secrets / "cluster.key").read_text())]
    for key in (secrets / "controller", *(secrets / "hosts" / name for name in stage.names)):
        # The end of what stands between the first and the last line is private.
        words.append(key.read_text().splitlines()[-3][:60])
    with stage.watched_command_lines() as seen:
        said = stage.picluster("up", "--yes", "--diff", answers=[(YES, "y")] * 3 + [(PROMPT, OTHER)])
    assert any("picluster agent" in line for line in seen), "nobody looked"
    assert any("picluster.cli.main up" in line for line in seen), "nobody looked at the controller"
    places = {"a command line": "\n".join(seen), "what picluster says": said.text}
    for name in stage.names:
        places[f"the log of {name}"] = stage.world.log(name).read_text(errors="replace")
        for path in stage.world.card_layer_of(name).rglob("*"):
            if path.is_file() and not path.is_symlink() and path.lstat().st_mode & 0o044:
                places[f"{name}: {path}"] = path.read_bytes().decode(errors="replace")
    for path in stage.desk.rglob("*"):
        if path.is_file() and path.stat().st_mode & 0o044 and path.name not in {".password"}:
            places[str(path)] = path.read_bytes().decode(errors="replace")
    found = [place for place, text in places.items() if any(word in text for word in words)]
    assert found == []
    assert secrets.stat().st_mode & 0o077 == 0


def an_edit_during_the_question_is_planned_again(stage: FreshStage) -> None:
    """An inventory that is edited while somebody reads the plan: it is planned again."""
    inventory = stage.desk / "home.toml"
    text = inventory.read_text()
    inventory.write_text(text.replace('time_zone = "Etc/UTC"', 'time_zone = "Europe/Berlin"'))
    edit = f"inventory edited {time.time()}"

    def edited(question: str) -> str:
        if edit not in inventory.read_text():
            inventory.write_text(f"{inventory.read_text()}\n# {edit}\n")
        return "y" if question else ""

    said = stage.picluster("up", answers=[(YES, edited), (YES, "y")]).text
    assert said.count("[y/N]") == 2
    assert all(edit in stage.pi(name).run("cat", "/etc/picluster/cluster.toml") for name in stage.names)
    assert "Berlin" in stage.pi("pi1").run("readlink", "/etc/localtime")


@founded("pi1", "pi2", "pi3", most_s=360.0)
def test_up_follows_edits_and_a_new_card(stage: FreshStage) -> None:
    an_edit_during_the_question_is_planned_again(stage)
    a_card_that_was_flashed_again_is_refused_until_it_is_said_that_it_was(stage)
    an_inventory_change_is_all_that_is_done(stage)
