"""A new app gets as many Pis as make it survive what the voters survive, and `check` states each app's number."""

import pytest

from picluster.apps.commands import app_sizes
from picluster.cli.main import main
from picluster.inventory.commands.check import describe_failure_limits
from picluster.inventory.files import read_inventory

GB = 10**9
COMPOSE = 'services: {wiki: {image: "wiki:1", ports: ["80:80"], volumes: ["./data:/data"]%s}}'
ALL = {f"pi{number}": 20 * GB for number in range(1, 6)}


@pytest.fixture
def add(tmp_path, monkeypatch):
    """The free space stands in for the answers of the Pis."""
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "home.toml"

    def add_to_cluster(*words, count=5, free=ALL, keys="", data_gb=0):
        monkeypatch.setattr(app_sizes, "measure_free_bytes", lambda *_: free)
        if not path.exists():
            path.write_text('[cluster]\nname = "home"\n' + "".join(f"[nodes.pi{n + 1}]\n" for n in range(count)))
        (tmp_path / "stacks/wiki/data").mkdir(parents=True, exist_ok=True)
        (tmp_path / "stacks/wiki/compose.yml").write_text(COMPOSE % keys)
        with (tmp_path / "stacks/wiki/data/films").open("wb") as file:
            file.truncate(data_gb * GB)
        address = [] if any("address=" in word for word in words) else ["--set=address=192.0.2.8"]
        assert main(["services", "add", *words, *address, "--yes"]) == 0
        return read_inventory(path)

    return add_to_cluster


CASES = {
    "five Pis": (["stacks/wiki"], {}, "pi1 pi2 pi3"),
    "three Pis": (["stacks/wiki"], {"count": 3}, "pi1 pi2"),
    "a folder of apps": (["stacks"], {}, "pi1 pi2 pi3"),
    "a recipe": (["mosquitto"], {}, "pi1 pi2 pi3"),
    "no Pi is set up": (["stacks/wiki"], {"free": {}}, "pi1 pi2 pi3"),
    "pi3 is full, pi4 off": (["stacks/wiki"], {"free": {"pi1": 20 * GB, "pi3": GB, "pi5": 20 * GB}}, "pi1 pi2 pi5"),
    "much data": (["stacks/wiki"], {"data_gb": 17}, "pi1 pi2"),
    "a large size": (["stacks/wiki", "--set=size=18 GB"], {}, "pi1 pi2"),
    "a mirror": (["stacks/wiki", "--set=keep=every write"], {}, "pi1 pi2"),
    "a stick": (["stacks/wiki"], {"keys": ', devices: ["/dev/ttyUSB0"]'}, "pi1 pi2"),
    "the owner's choice": (["stacks/wiki", "--set=nodes=pi4,pi5"], {}, "pi4 pi5"),
}


@pytest.mark.parametrize(("words", "facts", "nodes"), CASES.values(), ids=CASES)
def test_a_third_pi_is_picked_if_it_adds_safety_and_has_room(add, words, facts, nodes):
    [service] = add(*words, **facts).services
    assert " ".join(service.volumes[0].nodes) == nodes


def test_check_states_how_many_pis_may_fail_for_each_app(add):
    add("stacks/wiki", "--set=nodes=pi1,pi2,pi3,pi4,pi5")
    add("mosquitto", "--set=address=192.0.2.9", "--set=nodes=pi1,pi2")
    inventory = add("stacks/wiki", "--set=name=notes", "--set=address=192.0.2.10", "--set=nodes=pi1")
    assert list(describe_failure_limits(inventory)) == [
        "2 Pis may fail for wiki",
        "1 Pi may fail for mosquitto",
        "no Pi may fail for notes",
    ]
