"""The recipes that come with the program: each fills, and the real programs accept what it writes.

Images cannot be fetched here; `tests/machines/services/test_recipes.py` has a stand-in for them.
"""

import json
import os
import pty
import re
import select
import socket
import stat
import subprocess
import sys
import tomllib
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

import picluster
from picluster.apps.recipes.commands.catalogue import load_bundled_recipes
from picluster.apps.recipes.question import KINDS
from picluster.apps.recipes.recipe import FACTS, FORMS, hash_mosquitto_password
from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from picluster.provision.secrets import Secrets
from picluster.services.install.service_files import read_service_files
from tests.needs import program

HOME = """\
[cluster]
name = "home"
[network]
subnet = "192.0.2.0/24"
[system]
time_zone = "Europe/Berlin"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[nodes.pi4]
[nodes.nas]
role = "witness"
"""
STICK = "stick=/dev/serial/by-id/usb-ITead_Sonoff-if00"


@pytest.fixture
def home(tmp_path, monkeypatch):
    """In a network for documentation (RFC 5737), so that nobody is asked for a free address."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "home.toml"
    path.write_text(HOME)
    return path


def add(name, *words):
    words += ("--set", "endpoint=home.example.org") * (name == "wireguard")
    assert main(["services", "add", name, "--yes", *(("--set", STICK) if name == "zigbee2mqtt" else ()), *words]) == 0


def test_all_of_them_fit_into_one_home(home, capsys):
    names = [name for name in load_bundled_recipes() if name not in ("pihole", "dhcp", "hello")]
    for name in sorted(names, key=lambda name: name != "mosquitto"):
        add(name)
        shown = capsys.readouterr().err
        address = read_inventory(home).configuration.find_address(name).address
        assert str(address) in shown.partition("Next:")[2]
    inventory = read_inventory(home)
    assert {service.name for service in inventory.services} >= set(names)
    assert len({floating.address for floating in inventory.configuration.addresses}) == len(names)
    # Their data is spread over the Pis, and all that `up` will copy is there.
    assert len({node for service in inventory.services for volume in service.volumes for node in volume.nodes}) == 4
    read_service_files(inventory, home, Secrets(home.with_suffix(".secrets")))


def test_two_servers_of_names_do_not_share_a_pi(home, capsys):
    add("dns")
    assert main(["services", "add", "pihole", "--yes"]) == 2
    assert "pihole and dns both need port 53 on pi1" in capsys.readouterr().err
    home.write_text(HOME)
    add("pihole")
    service, _sync = read_inventory(home).services
    assert service.volumes[0].nodes == ("pi1", "pi2", "pi3", "pi4")
    assert dict(service.container.environment)["FTLCONF_dns_upstreams"] == "9.9.9.9;1.1.1.1"
    read_service_files(read_inventory(home), home, Secrets(home.with_suffix(".secrets")))


def test_what_the_inventory_knows_is_not_asked(home, capsys):
    add("mosquitto", "--set", "address=192.0.2.7")
    add("zigbee2mqtt", "--json")
    answers = json.loads(capsys.readouterr().out.partition("{")[2].join(("{", "")))["answers"]
    assert (answers["broker"], answers["user"], "password" in answers) == ("192.0.2.7", "home", False)
    secrets = home.with_suffix(".secrets")
    password = (secrets / "mosquitto-password").read_text().strip()
    assert (secrets / "zigbee2mqtt-secret.yaml").read_text() == f'password: "{password}"\n'
    home.write_text(HOME)
    add("home-assistant")
    assert dict(read_inventory(home).services[0].container.environment) == {"TZ": "Europe/Berlin"}


def test_a_broker_elsewhere_has_its_own_password(home, capsys):
    words = ["services", "add", "zigbee2mqtt", "--yes", "--set", STICK, "--set", "broker=nas.lan"]
    assert main(words) == 2
    assert (
        "Password at the broker: an answer is required. Put it in home.secrets/mosquitto-password" in capsys.readouterr().err
    )
    assert home.read_text() == HOME


# ── passwords ───────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_password_is_made_up_and_only_its_file_is_shown(home, capsys):
    assert main(["services", "add", "mosquitto", "--dry-run"]) == 0
    assert not home.with_suffix(".secrets").exists()
    add("mosquitto")
    made = [path for path in home.with_suffix(".secrets").iterdir() if path.name.startswith("mosquitto")]
    assert {stat.S_IMODE(path.stat().st_mode) for path in made} == {0o600}
    assert stat.S_IMODE(home.with_suffix(".secrets").stat().st_mode) == 0o700
    password = home.with_suffix(".secrets").joinpath("mosquitto-password").read_text().strip()
    shown = capsys.readouterr()
    assert "home.secrets/mosquitto-password" in shown.out
    others = [path.read_text() for path in home.parent.rglob("*") if path.is_file() and path.name != "mosquitto-password"]
    assert len(password) == 16
    assert not [text for text in (*others, shown.out, shown.err) if password in text]


@pytest.mark.parametrize(
    ("files", "words", "said"),
    [
        ({}, ["--set", "password=geheim"], "other users could see a password on the command line. Put it in home.secrets/"),
        ({"mosquitto-password": 0o644}, [], "home.secrets/mosquitto-password is readable by other users. Run: chmod 600"),
        ({"mosquitto-users": 0o600}, [], "mosquitto-users already exists and was created with a different password"),
    ],
)
def test_a_password_that_is_open_or_lost_is_refused(home, files, words, said, capsys):
    home.with_suffix(".secrets").mkdir(mode=0o700)
    for name, mode in files.items():
        path = home.with_suffix(".secrets") / name
        path.write_text("geheim\n")
        path.chmod(mode)
    assert main(["services", "add", "mosquitto", "--yes", *words]) == 2
    shown = capsys.readouterr()
    assert said in shown.err
    assert "geheim" not in shown.out + shown.err
    assert home.read_text() == HOME


def test_a_typed_password_is_not_shown(home):
    ours, theirs = pty.openpty()
    command = [sys.executable, "-m", "picluster.cli.main", "services", "add", "mosquitto"]
    # In a session without a terminal it asks at its standard input.
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, start_new_session=True), ExitStack() as end:
        end.callback(os.close, ours)  # also ends a child that still waits for an answer
        os.close(theirs)
        shown = b""
        for prompt, answer in (
            (b"broker", b"192.0.2.7"),
            (b"keep its data [pi1 pi2 pi3]", b""),
            (b"generate one]:", b"ge heim, 1"),
        ):
            while prompt not in shown:
                shown += read(ours)
            os.write(ours, answer + b"\n")
        while b"Next:" not in shown:
            shown += read(ours)
    assert b"heim" not in shown
    assert home.with_suffix(".secrets").joinpath("mosquitto-password").read_text() == "ge heim, 1\n"


def read(terminal):
    """What comes next; a program that says nothing more fails the test."""
    assert select.select([terminal], [], [], 30.0)[0], "nothing more came"
    return os.read(terminal, 4096)


# ── the real programs ───────────────────────────────────────────────────────────────────────────────────────────────────


def test_the_hash_is_that_of_mosquitto_passwd():
    """Made by `mosquitto_passwd -b FILE home secret` of version 2.0.11."""
    made = "$7$101$2xEocTrH/tDomPG1$ttvco6/dNLGdZkjxzhGnz34CO8cYhBwh5RJveyqoBuw6xXhd0fjsG3IXpt+qI8VFD2LR0gvZMhcDxyuzpb/Rbw=="
    salt = bytes.fromhex("db1128713ac7fed0e898f1b5")
    assert hash_mosquitto_password("secret", salt, 101) == made


@contextmanager
def mosquitto(home):
    """With the recipe's settings, but on loopback; as root it would otherwise become a user who cannot read these files."""
    with closing(socket.create_server(("127.0.0.1", 0))) as free:
        port = free.getsockname()[1]
    settings = (home.parent / "mosquitto/mosquitto.conf").read_text()
    changed = settings.replace("listener 1883", f"listener {port} 127.0.0.1")
    changed = changed.replace("/run/mosquitto/users", str(home.with_suffix(".secrets") / "mosquitto-users"))
    assert len({settings, changed, changed.replace(str(port), "")}) == 3
    own = home.parent / "own.conf"
    own.write_text(f"{changed}\nuser root\n")
    with subprocess.Popen([program("mosquitto"), "-c", own], stderr=subprocess.PIPE, text=True) as broker:
        try:
            for line in broker.stderr:
                if line.strip().endswith("running"):
                    break
            yield port
        finally:
            broker.terminate()
            broker.stderr.read()


def login(port, user, password):
    """The broker's answer: 0 accepted, 5 not authorised (MQTT 3.1.1, sections 3.1 and 3.2)."""
    fields = [word.encode() for word in ("test", user, password)]
    body = b"\x00\x04MQTT\x04\xc2\x00\x3c" + b"".join(len(word).to_bytes(2, "big") + word for word in fields)
    with closing(socket.create_connection(("127.0.0.1", port), 10)) as connection:
        connection.sendall(bytes([0x10, len(body)]) + body)
        return connection.recv(4)[3]


def test_mosquitto_lets_in_who_has_the_password(home):
    add("mosquitto")
    password = home.with_suffix(".secrets").joinpath("mosquitto-password").read_text().strip()
    with mosquitto(home) as port:
        assert [login(port, "home", word) for word in (password, "wrong")] == [0, 5]


def test_mosquitto_gets_its_users_where_it_looks_for_them(home):
    """The unit copies them, from where `up` puts them to where the settings name them."""
    add("mosquitto")
    (service,) = read_inventory(home).services
    ((source, _),) = service.secrets
    unit = (home.parent / "mosquitto/unit.conf").read_text()
    copies = re.findall(r"install -o mosquitto -m 0400 (\S+) (\S+)", unit)
    named = re.search(r"password_file (\S+)", (home.parent / "mosquitto/mosquitto.conf").read_text())
    assert copies == [(source, named[1])]
    # `up` makes the directories of volumes for root.
    assert f"chown mosquitto {service.volumes[0].path}\n" in unit


def test_mosquitto_saves_soon_what_it_has_in_memory(home):
    add("mosquitto")
    saved_s = re.search(r"^autosave_interval (\d+)", (home.parent / "mosquitto/mosquitto.conf").read_text(), re.MULTILINE)
    assert 0 < int(saved_s[1]) <= 15
    assert read_inventory(home).services[0].volumes[0].copy_s <= 60


def test_prometheus_accepts_its_settings(home):
    add("monitoring", "--set", "address=192.0.2.9")
    done = subprocess.run(
        [program("promtool"), "check", "config", "monitoring/prometheus.yml"], capture_output=True, text=True, check=False
    )
    assert (done.returncode, "rules found" in done.stdout) == (0, True), done.stderr
    assert '"192.0.2.9:7654"' in (home.parent / "monitoring/prometheus.yml").read_text()


def test_containers_name_a_version():
    """So that all Pis run the same one."""
    images = [
        found[1]
        for one in load_bundled_recipes().values()
        if (found := re.search(r'^image = "(.*)"', one.inventory, re.MULTILINE))
    ]
    assert len(images) == 3
    assert all(re.fullmatch(r".*:\d+\.\d+\.\d+", image) for image in images)


# ── the manual ──────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_the_manual_has_every_recipe_and_its_example_works(home):
    docs = Path(picluster.__file__).parent.parent / "docs"
    page = (docs / "guides/recipes.md").read_text() + (docs / "reference/recipe-format.md").read_text()
    rows = "".join(line for line in page.splitlines() if line.startswith("| "))
    named = set(re.findall(r'`[{"]?([\w -]+)', rows))
    assert {*load_bundled_recipes(), *KINDS, *FACTS} <= named
    assert {f"{{name:{form}}}" for form in FORMS} <= set(re.findall(r"\{name:\w+\}", page))
    own = home.parent / "services/greeting.toml"
    own.parent.mkdir()
    own.write_text(page.partition("```toml\n")[2].partition("```")[0])
    add("greeting")
    read_service_files(read_inventory(home), home, Secrets(home.with_suffix(".secrets")))


@pytest.mark.parametrize("left", ["", '{"pi1": ["192.0', "[1]"])
def test_half_a_file_does_not_keep_the_shared_folder_away(tmp_path, left):
    """A power cut may leave that, and the next Pi has to serve the folder all the same."""
    recipe = tomllib.loads((Path(picluster.__file__).parents[1] / "inventory/services/file-server.toml").read_text())
    program = {"__name__": "serve"}
    exec(recipe["files"]["file-server/serve.py"].removesuffix("main()\n"), program)  # noqa: S102  our own text
    program |= {"SAVED": tmp_path / "nodes.json", "RUN": tmp_path, "SETTINGS": tmp_path / "settings"}
    (tmp_path / "settings").mkdir()
    (tmp_path / "settings/nfs.conf").write_text("Clients = NODES;")
    (tmp_path / "nodes.json").write_text(left)
    assert program["saved"]() == {}
    program["allow"]({"pi1": ["192.0.2.1"]})
    assert program["saved"]() == {"pi1": ["192.0.2.1"]}


def test_mosquitto_tells_the_journal_why_it_cannot_start(home):
    add("mosquitto")
    debian = f"user root\nlog_dest file {home.parent}/mosquitto.log\n"
    own = home.parent / "own.conf"
    own.write_text(debian + (home.parent / "mosquitto/mosquitto.conf").read_text().replace("/run/mosquitto/", "/missing/"))
    done = subprocess.run([program("mosquitto"), "-c", own], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode
    assert "/missing/users" in done.stderr
