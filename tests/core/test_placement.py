"""One rule says where an app runs, and where its copies go."""

import pytest

from picluster.core.placement import DEFAULT_APP_MEMORY_MB, NodeLoad, estimate_loads, rank_nodes
from picluster.inventory.files import read_inventory


@pytest.mark.parametrize(
    ("loads", "order"),
    [
        pytest.param([], "", id="no member"),
        pytest.param([(0, 0, 0)] * 3, "abc", id="equal nodes keep their order"),
        pytest.param([(200, 50, 1), (0, 50, 1), (0, 0, 0)], "cab", id="space decides between idle nodes"),
        pytest.param([(200, 900, 1), (0, 900, 1), (400, 20, 2)], "bca", id="a roomy card does not attract every app"),
        pytest.param([(0, 0, 0), (200, 50, 1), (900, 10, 1)], "acb", id="a copy needs no memory"),
        pytest.param([(0, 0, 2), (0, 0, 1), (0, 0, 0)], "cba", id="volumes that reserve nothing count last"),
    ],
)
def test_the_order_of_nodes(loads, order):
    assert rank_nodes({name: NodeLoad(*load) for name, load in zip("abc", loads, strict=False)}) == list(order)


HOME = """
[cluster]
name = "home"
[nodes]
pi1 = {}
pi2 = {}
pi3 = {}
pi4 = {}
box = { role = "witness" }
[apps.notes]
compose = "."
address = "192.168.1.61"
nodes = ["pi1", "pi2"]
size = "500 MB"
[apps.photos]
compose = "."
address = "192.168.1.62"
nodes = ["pi2", "pi3"]
size = "900 MB"
disks = { pi2 = "SERIAL2", pi3 = "SERIAL3" }
"""


def test_an_app_takes_memory_on_its_first_node_and_space_on_each_card_with_its_data(tmp_path):
    (tmp_path / "compose.yml").write_text("services: {web: {image: a, volumes: [data:/data]}}\nvolumes: {data: {}}")
    (tmp_path / "home.toml").write_text(HOME)
    assert estimate_loads(read_inventory(tmp_path / "home.toml"), {"photos": 700}) == {
        "pi1": NodeLoad(DEFAULT_APP_MEMORY_MB, reserved_mb=500, volumes=1),
        "pi2": NodeLoad(700, reserved_mb=500, volumes=2),
        "pi3": NodeLoad(volumes=1),
        "pi4": NodeLoad(),
    }
