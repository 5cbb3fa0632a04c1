"""An inventory has a limit of size, and all below it reaches the nodes."""

from pathlib import Path

import pytest

from picluster.core.model.inventory import MAX_INVENTORY_BYTES
from picluster.errors import InventoryError
from picluster.inventory.files import read_for_nodes, read_inventory
from picluster.provision.facts import Facts
from picluster.provision.remote.facts import collect_facts
from picluster.provision.resources import TextFile
from tests.provision.remote.stage import Pretended

TEXT = '[cluster]\nname = "home"\n[nodes.pi1]\n#'


def test_a_file_above_the_limit_is_refused(tmp_path):
    (path := tmp_path / "home.toml").write_bytes(TEXT.ljust(MAX_INVENTORY_BYTES).encode())
    assert read_inventory(path).cluster == "home"
    path.write_bytes(TEXT.ljust(MAX_INVENTORY_BYTES + 1).encode())
    with pytest.raises(InventoryError, match="larger than 1 MiB"):
        read_inventory(path)


def test_an_endless_file_is_refused_at_once():
    with pytest.raises(InventoryError, match="larger than 1 MiB"):
        read_inventory(Path("/dev/zero"))


def test_the_sections_of_apps_count_too(tmp_path):
    (tmp_path / "compose.yml").write_text(f"services: {{web: {{image: a, environment: {{A: {'b' * 2_000}}}}}}}")
    app = '\n[apps.notes]\ncompose = "compose.yml"\naddress = "192.168.1.60"\n'
    (path := tmp_path / "home.toml").write_bytes((TEXT.ljust(MAX_INVENTORY_BYTES - 200) + app).encode())
    with pytest.raises(InventoryError, match="larger than 1 MiB with the settings of its apps"):
        read_for_nodes(path)


def test_the_largest_inventory_is_sent_to_a_node_and_read_back(tmp_path):
    content = TEXT.ljust(MAX_INVENTORY_BYTES).encode()
    file = TextFile("agent", "/etc/picluster/cluster.toml", content)
    [change] = file.plan_changes(Facts())
    node = Pretended(tmp_path)
    node.do(*change.steps)
    assert collect_facts(node.node(), file.question).files[file.path].content == content
