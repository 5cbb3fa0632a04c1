"""`add` says who will reach a new app, and what will cross the network."""

from types import SimpleNamespace

import pytest

from picluster.apps.commands import add_app
from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from tests.apps.compose.folder import HOME

FILE = "services: {{{0}: {{image: 'a:1', networks: [home], {1}}}}}\nnetworks: {{home: {{external: true}}}}\n"


@pytest.fixture
def add(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "home.toml").write_text(HOME)

    def add(name, keys, address):
        (tmp_path / name).mkdir()
        (tmp_path / name / "compose.yml").write_text(FILE.format(name, keys))
        code = main(["services", "add", f"./{name}", "--set", f"address={address}", "--yes"])
        return code, " ".join("".join(capsys.readouterr()).split())

    return add


def test_a_private_port_is_said_to_stay_closed(add):
    code, said = add("db", "ports: ['172.17.0.1:5432:5432']", "192.168.1.60")
    assert (code, "open only to containers on the same Pi" in said) == (0, True), said


def test_an_address_at_which_the_app_would_not_answer_is_refused(add, tmp_path):
    code, said = add("web", "ports: ['80:80']", "fd00::60")
    assert (code, "on IPv4 only" in said, (tmp_path / "home.toml").read_text()) == (2, True, HOME), said


def test_apps_that_call_each_other_are_offered_one_address(add, tmp_path, monkeypatch):
    add("db", "ports: ['5432:5432']", "192.168.1.60")
    _, said = add("web", "environment: {DB_HOST: db}", "192.168.1.61")
    assert "Traffic between web and db crosses your network unencrypted" in said
    monkeypatch.setattr(add_app, "confirm", lambda *_, **__: True)
    planned = SimpleNamespace(after=read_inventory(tmp_path / "home.toml"), name="web")
    assert add_app._offer_shared_address(planned) == "db"
