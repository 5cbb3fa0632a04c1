"""`picluster services add`: from a recipe into an inventory."""

import json
import subprocess
from pathlib import Path

import pytest

from picluster.cli.main import main
from picluster.inventory.files import read_inventory

HOME = '# Mine.\n[cluster]\nname = "home"\n[network]\nsubnet = "192.168.1.0/24"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n'


@pytest.fixture
def home(tmp_path, monkeypatch):
    """Nobody is asked on the network of the machine that runs the tests."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)
    path = tmp_path / "home.toml"
    path.write_text(HOME)
    return path


def test_without_a_name_the_recipes_are_listed(capsys):
    assert main(["services", "add"]) == 0
    assert "\ndns             DNS for the whole house" in capsys.readouterr().out


def test_dns_is_one_line(home, capsys):
    assert main(["services", "add", "dns", "--yes"]) == 0
    inventory = read_inventory(home)
    (address,), (service,) = inventory.configuration.addresses, inventory.services
    assert (str(address.address), service.unit) == ("192.168.1.253", "dnsmasq.service")
    assert home.read_text().startswith(HOME)
    settings = (home.parent / "dns/dnsmasq.conf").read_text()
    assert "server=9.9.9.9\nserver=1.1.1.1\n" in settings
    assert "In your router, set 192.168.1.253 as the only DNS server" in capsys.readouterr().err
    assert main(["services", "add", "dns", "--yes"]) == 2
    assert "home.toml already has dns" in capsys.readouterr().err


def test_a_dry_run_writes_nothing(home, capsys):
    assert main(["services", "add", "dns", "--dry-run", "--set", "address=192.168.1.53", "--set", "domain=house"]) == 0
    shown = capsys.readouterr().out
    assert 'address = "192.168.1.53"' in shown
    assert "host-record=dns.house,192.168.1.53\n" in shown
    assert [path.name for path in home.parent.iterdir()] == ["home.toml"]


def test_programs_are_told_what_was_written(home, capsys):
    assert main(["services", "add", "dns", "--json", "--set", "upstream=192.168.1.1"]) == 0
    told = json.loads(capsys.readouterr().out)
    assert told["answers"] == {"address": "192.168.1.253", "upstream": "192.168.1.1", "domain": "lan"}
    assert told["files"][0] == str(home.parent / "dns/dnsmasq.conf")
    assert all(Path(name).is_file() for name in told["files"])


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["dsn"], "there is no recipe 'dsn'"),
        (["dns"], "cannot prompt without a terminal. Add --set address='192.168.1.253'"),
        (["dns", "--yes", "--set", "address=router"], "'router' is not an IP address"),
        (["dns", "--yes", "--set", "adress=192.168.1.9"], "dns accepts address, upstream, domain"),
        (["dns", "--yes", "--set", "address=10.0.0.1"], "addresses.dns.address"),
    ],
)
def test_what_is_wrong_is_said_and_nothing_is_written(home, words, said, capsys):
    assert main(["services", "add", *words]) == 2
    assert said in capsys.readouterr().err
    assert home.read_text() == HOME
    assert [path.name for path in home.parent.iterdir()] == ["home.toml"]


def test_settings_that_somebody_has_there_are_kept(home, capsys):
    own = home.parent / "dns/dnsmasq.conf"
    own.parent.mkdir()
    own.write_text("# mine\n")
    assert main(["services", "add", "dns", "--yes"]) == 2
    assert "dns/dnsmasq.conf already exists with different content" in capsys.readouterr().err
    assert (home.read_text(), own.read_text()) == (HOME, "# mine\n")


@pytest.mark.needs("dnsmasq")
def test_dnsmasq_accepts_its_settings(home):
    assert main(["services", "add", "dns", "--yes"]) == 0
    done = subprocess.run(
        ["dnsmasq", "--test", "--conf-file=dns/dnsmasq.conf"], cwd=home.parent, capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stderr.strip()) == (0, "dnsmasq: syntax check OK.")


def test_people_have_recipes_of_their_own(home, capsys):
    own = home.parent / "services/hello.toml"
    own.parent.mkdir()
    own.write_text(
        'title = "A greeting"\nthen = "Say hello"\n'
        "inventory = '''\n[services.hello]\nunit = \"hello.service\"\nrun = \"everywhere\"\n'''\n"
    )
    assert main(["services", "add"]) == 0
    assert "hello           A greeting" in capsys.readouterr().out
    assert main(["services", "add", "hello", "--yes"]) == 0
    assert [one.name for one in read_inventory(home).services] == ["hello"]
    home.write_text(HOME)
    assert main(["services", "add", "./services/hello.toml", "--yes"]) == 0
    assert [one.name for one in read_inventory(home).services] == ["hello"]
    assert main(["services", "add", "./hallo.toml"]) == 2
    assert "hallo.toml" in capsys.readouterr().err


@pytest.mark.parametrize("words", [["--secrets"], ["--files"]])
def test_a_recipe_gets_no_secret_of_picluster_and_leaves_no_folder(home, words, capsys):
    """Someone may have found it on the internet."""
    texts = {
        "--secrets": (
            '[questions]\np = { words = "P", kind = "password", secret = "cluster.key" }\n',
            "cluster.key is one of picluster's own secrets",
        ),
        "--files": ('[files]\n"../x" = "y"\n', "'../x' is not a file in the inventory's folder"),
    }
    text, said = texts[words[0]]
    own = home.parent / "own.toml"
    own.write_text(f'title = "T"\nthen = "N"\ninventory = "[services.own]"\n{text}')
    assert main(["services", "add", "./own.toml", "--yes"]) == 2
    assert said in capsys.readouterr().err
    assert home.read_text() == HOME


def test_a_dry_run_prints_the_json_of_the_real_run(home, capsys):
    assert main(["services", "add", "dns", "--json", "--dry-run"]) == 0
    planned = json.loads(capsys.readouterr().out)
    assert list(home.parent.iterdir()) == [home]
    assert home.read_text() == HOME
    assert main(["services", "add", "dns", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == planned


def test_the_recipes_are_listed_as_json(capsys):
    assert main(["services", "add", "--json"]) == 0
    assert "dns" in [recipe["name"] for recipe in json.loads(capsys.readouterr().out)]
