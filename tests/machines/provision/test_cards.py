"""Cards as picluster writes them, booted: what the inventory says of a Pi is what becomes of it, the controller finds it and
knows it, and `picluster up` takes it in. Nobody is asked for anything on the way.

Not covered: 4096-byte sectors, rereading the partition table, and Ubuntu's image.
"""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor

from tests.machines.cluster.reports import check_nothing_to_do
from tests.machines.reports import parse_json
from tests.machines.support import images
from tests.machines.support.flashed import FlashedStage, flashed
from tests.machines.support.fresh import WEB, new
from tests.no_reboot import expect_apart

NETWORK = ("--subnet", "10.77.0.0/24", "--gateway", "10.77.0.1")
ANNOUNCEMENT = "/etc/avahi/services/picluster-fresh.service"
INSTANCES = "/var/lib/cloud/instances"
LOOKS_S = 60.0
"""For some looks around, each of which takes seconds."""


@flashed(1)
def test_the_first_boot_of_trixie(stage: FlashedStage) -> None:
    """Debian's cloud-init makes of the card what stands on its boot partition, once for each flash."""
    new(stage, *NETWORK, "--user", "ada", "--time-zone", "Europe/Berlin")
    trixie = stage.image(images.trixie)
    stage.flashed.insert("pi1", stage.prepared(trixie, "pi1")["pi1"])
    shows_its_own_key_all_along(stage)
    pi = stage.pi("pi1")
    assert "gpio" in pi.run("id", "--groups", "--name", "ada").split()
    lets_in_the_controller_alone(stage, "ada")
    is_found_as_a_fresh_card(stage)
    assert pi.run("nmcli", "--get-values", "GENERAL.CONNECTION", "device", "show", "eth0") == "picluster-wired"
    assert pi.run("ls", "/etc/netplan") == "", "a power cut during a boot may empty these files"
    assert (pi.run("hostname"), pi.run("date", "--date=2026-01-15", "+%Z")) == ("pi1", "CET")
    assert pi.run("cloud-init", "schema", "--system").count("Valid schema") >= 2, "of user-data and network-config"

    # The same instance boots again: what was changed meanwhile stays as it is.
    pi.run("rm", ANNOUNCEMENT)
    expect_apart(stage.pi("pi1"))
    stage.world.reboot("pi1")
    stage.until_through("pi1")
    assert pi.run("ls", INSTANCES).count("picluster-") == 1
    assert pi.run("ls", "/etc/avahi/services") == ""
    lets_in_the_controller_alone(stage, "ada")

    # Another flash is another instance, on the same root file system even.
    stage.world.cut("pi1")
    stage.flashed.rewrite("pi1", stage.prepared(trixie, "pi1")["pi1"])
    stage.begin("pi1")
    assert pi.run("ls", INSTANCES).count("picluster-") == 2
    is_found_as_a_fresh_card(stage)
    lets_in_the_controller_alone(stage, "ada")


@flashed(1)
def test_the_first_boot_of_bookworm(stage: FlashedStage) -> None:
    """systemd runs the script because the command line says so, and boots anew."""
    new(stage, *NETWORK, "--user", "ada", "--time-zone", "Europe/Berlin")
    stage.flashed.insert("pi1", stage.prepared(stage.image(images.bookworm), "pi1")["pi1"])
    shows_its_own_key_all_along(stage)
    pi = stage.pi("pi1")
    lets_in_the_controller_alone(stage, "ada")
    is_found_as_a_fresh_card(stage)
    assert pi.run("id", "--user", "ada") == "1000", "the first user was renamed, and keeps its groups"
    assert "gpio" in pi.run("id", "--groups", "--name", "ada").split()
    assert (pi.run("hostname"), pi.run("date", "--date=2026-01-15", "+%Z")) == ("pi1", "CET")
    boot_files = pi.run("ls", "/boot/firmware").split()
    assert not {"firstrun.sh", "ssh"} & set(boot_files)
    assert "systemd." not in pi.run("cat", "/boot/firmware/cmdline.txt")
    log = pi.run("cat", "/var/log/picluster-firstrun.log")
    assert "PRIVATE KEY" not in log

    expect_apart(stage.pi("pi1"))
    stage.world.reboot("pi1")
    stage.until_through("pi1")
    lets_in_the_controller_alone(stage, "ada")


@flashed(3)
def test_cards_are_taken_in_as_they_appear_and_a_strange_one_is_not(stage: FlashedStage) -> None:
    """`picluster up --wait`, and then the Pis get power. Two generations of Raspberry Pi OS are one cluster."""
    new(stage, *NETWORK)
    trixie = stage.image(images.trixie)
    cards = stage.prepared(trixie, "pi1", "pi2")
    cards |= stage.prepared(stage.image(images.bookworm), "pi3")
    for name, card in cards.items():
        stage.flashed.insert(name, card)
    wheels = stage.desk / "wheels"
    wheels.mkdir()  # nothing is in it, so that pip does not look for an index where there is none
    with stage.begun("up", "--yes", "--wait", "3m", "--json", "--wheels", str(wheels)) as up:
        stage.begin("pi1", "pi2", "pi3")
        reading = ThreadPoolExecutor().submit(up.stdout.read)  # The report may not fit into the pipe.
        code = stage.ended(up, 180.0)
        said = reading.result()
    print(f"the report has {len(said)} characters")
    assert code == 0, said
    assert parse_json(said)["report"]["holders"]["web"] in stage.names
    keys = {stage.host_key(name) for name in stage.names}
    stage.until(lambda: shown_at(stage, WEB) & keys, "one of them answers for the floating address")
    stage.until(lambda: are_members(stage), "all are found as members", LOOKS_S)
    for name in stage.names:
        assert stage.pi(name).run("ls", "/etc/avahi/services") == ""
        assert stage.pi(name).run("hostname") == name
    for name in ("pi1", "pi2"):
        assert stage.pi(name).run("ls", "/etc/cloud/cloud-init.disabled")
    check_nothing_to_do(stage, "--wheels", str(wheels))
    expect_apart(stage.pi("pi1"))
    stage.world.reboot("pi1")
    stage.until_through("pi1")
    assert "disabled" in stage.pi("pi1").run("ls", "/run/cloud-init").split()

    # A card for a node of the same name, and of another cluster.
    other = stage.desk / "other"
    other.mkdir()
    with stage.elsewhere(other, "other"):
        new(stage, *NETWORK)
        strange = stage.prepared(trixie, "pi2")["pi2"]
    stage.flashed.insert("pi2", strange)
    stage.begin("pi2")
    said = stage.picluster("up", "--yes", "--wheels", str(wheels), code=1).text
    assert "picluster forget-host pi2" in said


@flashed(1, emulated=True)
def test_a_card_for_the_processor_of_a_pi(stage: FlashedStage) -> None:
    """Every program of the Pi is one for arm64. Two things are not tried. sudo: Linux gives set-user-ID programs no rights
    where it has them interpreted (binfmt_misc, without its flag C). Discovery: avahi says there that it announces the card,
    but no question reaches it."""
    new(stage, *NETWORK)
    stage.flashed.insert("pi1", stage.prepared(stage.image(images.emulated), "pi1")["pi1"], managed=False)
    shows_its_own_key_all_along(stage)
    assert stage.pi("pi1").run("dpkg", "--print-architecture") == "arm64"
    lets_in_the_controller_alone(stage, "pi", sudo=False)
    announcement = stage.pi("pi1").run("cat", ANNOUNCEMENT)
    for words in ("cluster=home", "node=pi1", f"model={images.MODEL}", f"serial={stage.flashed.serial('pi1')}"):
        assert f"<txt-record>{words}</txt-record>" in announcement


def shows_its_own_key_all_along(stage: FlashedStage) -> None:
    """From power on until the first boot is over: whoever asks in the midst of it is shown no other key than later."""
    shown: set[str] = set()
    stage.world.plug("pi1")
    stage.until_through("pi1", lambda: shown.update(shown_at(stage, "10.77.0.11")))
    assert shown | shown_at(stage, "10.77.0.11") == {known_key(stage)}


def shown_at(stage: FlashedStage, address: str) -> set[str]:
    """The host key that whoever asks there is shown; nothing where nobody answers within a second."""
    with stage.world.controller.enter():
        command = ["ssh-keyscan", "-T", "1", "-t", "ed25519", address]
        said = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False).stdout
    return {line.split()[2] for line in said.splitlines()}


def are_members(stage: FlashedStage) -> bool:
    found = stage.discovered()
    return all(found.get(name, {}).get("standing") == "ours" for name in stage.names)


def known_key(stage: FlashedStage) -> str:
    return (stage.desk / "home.secrets/hosts/pi1.pub").read_text().split()[1]


def lets_in_the_controller_alone(stage: FlashedStage, user: str, *, sudo: bool = True) -> None:
    """By its key, without any question, as `root` too; nobody by a password."""
    pi = stage.pi("pi1")
    assert stage.host_key("pi1") == known_key(stage)
    number, flags = ("0", ["--root"]) if sudo else (pi.run("id", "--user", user), [])
    assert f"│ {number}\n" in stage.picluster("run", *flags, "--", "id", "-u").text
    shadow = pi.run("getent", "shadow", user).split(":")[1]
    assert shadow.startswith(("!", "*")), "no password fits"
    with stage.world.controller.enter():
        options = [f"UserKnownHostsFile={stage.desk / 'ssh-known'}", "StrictHostKeyChecking=accept-new", "BatchMode=yes"]
        command = ["ssh", *(word for option in options for word in ("-o", option)), f"{user}@10.77.0.11", "true"]
        asked = subprocess.run(command, capture_output=True, text=True, timeout=20, check=False)
    assert asked.returncode == 255
    assert "Permission denied (publickey)" in asked.stderr, "keys, and nothing else"
    for file in pi.run("find", "/boot/firmware", "-type", "f").split():
        assert "PRIVATE KEY" not in pi.run("sh", "-c", 'tr -d "\\0" <"$0"', file), f"{file} holds a secret"


def is_found_as_a_fresh_card(stage: FlashedStage) -> None:
    found: dict[str, str] = {}

    def is_found() -> bool:
        found.update(stage.discovered().get("pi1", {}))
        return found.get("standing") == "card"

    # avahi takes a moment to announce what has just been written.
    stage.until(is_found, "pi1 is found as a fresh card", LOOKS_S)
    assert (found["cluster"], found["node"], found["serial"]) == ("home", "pi1", stage.flashed.serial("pi1"))
    assert found["model"] == images.MODEL
    assert found["next"] == "picluster up home.toml"
