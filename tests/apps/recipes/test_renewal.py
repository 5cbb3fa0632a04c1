"""`services renew` and `services password`. The folder `released` has recipes of release 0.3.0."""

import shutil
import stat
import tomllib
from pathlib import Path

import pytest

from picluster.apps.commands.change_password import store_password
from picluster.apps.recipes.commands.catalogue import load_bundled_recipes
from picluster.cli.main import main

RELEASED = Path(__file__).with_name("released")
HOME = """\
cluster.name = "home"
network = { subnet = "192.0.2.0/24", gateway = "192.0.2.1" }
nodes = { pi1.address = "192.0.2.11", pi2.address = "192.0.2.12", pi3.address = "192.0.2.13" }
"""
PIHOLE = ("address=192.0.2.53", "upstream=192.0.2.2 192.0.2.3", "zone=Asia/Tokyo")
ANSWERS = {
    "dns": ("upstream=192.0.2.2 192.0.2.3", "domain=house"),
    "dhcp": ("range=192.0.2.30-192.0.2.40", "nodes=pi3 pi1"),
    "home-assistant": ("zone=Asia/Tokyo",),
    "wireguard": ("endpoint=home.example.org",),
    "zigbee2mqtt": ("stick=tcp://192.0.2.30:6638", "adapter=ember"),
}


def services(home, *words):
    return main(["services", *words, "-i", str(home), "--yes"])


def home_in(folder, recipe, *answers):
    folder.mkdir(exist_ok=True)
    home = folder / "home.toml"
    if not home.exists():
        home.write_text(HOME)
    assert services(home, "add", str(recipe), *(f"--set={answer}" for answer in answers)) == 0
    return home


def files_of(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize(("name", "answers"), [("pihole", PIHOLE), ("mosquitto", ("address=192.0.2.7", "nodes=pi3"))])
def test_a_renewed_service_is_like_a_new_one_and_keeps_its_password_and_promise(tmp_path, name, answers):
    old, new = home_in(tmp_path / "old", RELEASED / f"{name}.toml", *answers), home_in(tmp_path / "new", name, *answers)
    before, secrets = files_of(old.parent), files_of(old.with_suffix(".secrets"))
    assert services(old, "renew", "--dry-run") == 0
    assert files_of(old.parent) == before
    assert services(old, "renew") == 0
    assert tomllib.loads(old.read_text()) == tomllib.loads(new.read_text().replace('keep = "60 s"', 'keep = "45 s"'))
    assert files_of(old.with_name(name)) == files_of(new.with_name(name))
    assert secrets.items() <= files_of(old.with_suffix(".secrets")).items()
    assert files_of(old.with_suffix(".secrets")).keys() == files_of(new.with_suffix(".secrets")).keys()


def test_what_the_owner_has_changed_stays_and_is_named(tmp_path, capsys):
    home = home_in(tmp_path, RELEASED / "pihole.toml", *PIHOLE)
    text = home.read_text().replace("start_s = 300", "start_s = 500").replace("2026.11.0", "2027.01.0")
    home.write_bytes(f"{text}# mine\n".replace("\n", "\r\n").encode())
    for name in ("dnsmasq.conf", "unit.conf"):
        with (tmp_path / "pihole" / name).open("a") as file:
            file.write("mine=1\n")
    assert services(home, "renew", "pihole") == 0
    shown = capsys.readouterr().out
    assert all(words in home.read_text() for words in ("start_s = 500", "2027.01.0", "# mine", "pihole-sync-key"))
    assert b"\n" not in home.read_bytes().replace(b"\r\n", b"")
    assert all("mine=1" in (tmp_path / "pihole" / name).read_text() for name in ("dnsmasq.conf", "unit.conf"))
    assert [path.name for path in tmp_path.glob("pihole/*.new")] == ["unit.conf.new"]
    assert "! pihole/unit.conf is kept" in shown
    assert "services.pihole.start_s is unchanged; the recipe has 300" in shown


def test_rights_that_the_owner_has_deleted_do_not_come_back(tmp_path):
    home = home_in(tmp_path, "home-assistant", "address=192.0.2.7")
    text = "".join(line for line in home.read_text().splitlines(keepends=True) if not line.startswith("options"))
    home.write_text(text)
    assert services(home, "renew") == 0
    assert home.read_text() == text


def test_every_answer_of_every_recipe_is_read_back(tmp_path, capsys):
    names = sorted(load_bundled_recipes().keys() - {"pihole"}, key=lambda name: name not in ("dns", "mosquitto"))
    for number, name in enumerate(names, start=60):
        home = home_in(tmp_path, name, *[f"address=192.0.2.{number}"] * (name != "hello"), *ANSWERS.get(name, ()))
    before = files_of(tmp_path)
    capsys.readouterr()
    assert services(home, "renew") == 0
    assert sorted(capsys.readouterr().out.splitlines()) == [f"{name}: nothing to renew" for name in sorted(names)]
    assert files_of(tmp_path) == before


@pytest.mark.parametrize("part", ["renew", "password"])
def test_a_service_that_the_inventory_lacks_is_named(tmp_path, capsys, part):
    assert services(home_in(tmp_path, "pihole", *PIHOLE), part, "pihol") == 2
    assert "has no service pihol from a recipe" in capsys.readouterr().err


def test_a_new_password_reaches_all_secrets_that_are_made_from_it(tmp_path):
    home_in(tmp_path, "mosquitto", "address=192.0.2.7")
    home = home_in(tmp_path, "zigbee2mqtt", "address=192.0.2.8", *ANSWERS["zigbee2mqtt"])
    secrets = home.with_suffix(".secrets")
    with (secrets / "mosquitto-users").open("a") as users:
        users.write("sensor:$7$101$a$b\n")
    before = files_of(secrets)
    password = store_password(home, "mosquitto", typed=False).read_text().strip()
    assert {path.name for path, _ in before.items() - files_of(secrets).items()} == {
        "mosquitto-password",
        "mosquitto-users",
        "zigbee2mqtt-secret.yaml",
    }
    assert (secrets / "zigbee2mqtt-secret.yaml").read_text() == f'password: "{password}"\n'
    assert [line.partition(":")[0] for line in (secrets / "mosquitto-users").read_text().splitlines()] == ["home", "sensor"]
    assert {stat.S_IMODE(path.stat().st_mode) for path in secrets.iterdir()} == {0o600}


def test_a_secret_without_the_passwords_line_changes_nothing(tmp_path, capsys):
    home = home_in(tmp_path, "mosquitto", "address=192.0.2.7")
    shutil.copy(home.with_suffix(".secrets") / ".gitignore", home.with_suffix(".secrets") / "mosquitto-users")
    before = files_of(tmp_path)
    assert services(home, "password", "mosquitto") == 2
    assert "nothing was changed" in capsys.readouterr().err
    assert files_of(tmp_path) == before


def test_a_recipe_is_removed_with_its_companions(tmp_path):
    home_in(tmp_path, "pihole", *PIHOLE)
    home = home_in(tmp_path, "dhcp", "address=192.0.2.7")
    assert [services(home, "remove", name) for name in ("pihole", "dhcp", "pihole")] == [2, 0, 0]
    assert tomllib.loads(home.read_text()) == tomllib.loads(HOME) | {"backup": {"to": "pi3"}}
