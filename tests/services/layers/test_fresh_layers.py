"""The requests of `up --force-recreate`, with the real node program on a directory."""

import shutil

import pytest

from picluster.errors import ProvisionError
from picluster.inventory import load
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import call
from picluster.runtime.layer_places import FRESH_REQUESTS, SET_ASIDE
from picluster.services.layers.places import STORED_TARGET
from picluster.services.layers.remote.fresh_layers import LayerSize, measure_layer, request_fresh_layer, withdraw_fresh_layer
from picluster.services.layers.usage import build_layer_place
from picluster.services.updates.node_paths import RECORDS
from tests.controller.shells import ChildShell
from tests.provision.remote.stage import Pretended

PLAIN, COPIED = load(
    f"""
cluster.name = "home"
nodes = {{ pi1 = {{}}, pi2 = {{}}, pi3 = {{}} }}
addresses = {{ web.address = "192.0.2.50", moving.address = "192.0.2.51" }}
volumes = {{ app.nodes = ["pi1"], moving = {{ nodes = ["pi1", "pi2"], keep = "10 s" }} }}
[services]
app = {{ image = "app:1", address = "web", volumes = ["app/data:/data", "app/_layers/app:{STORED_TARGET}"] }}
moving = {{ image = "app:1", address = "moving", volumes = ["moving/_layers/moving:{STORED_TARGET}"] }}
""",
    "home.toml",
).services
LAYERS = "/srv/app/_layers/app"


@pytest.fixture
def node(tmp_path):
    node = Pretended(tmp_path)
    (node.programs / "du").symlink_to(shutil.which("du"))
    for path in (f"{LAYERS}/current/files/log", f"{LAYERS}/aside-1/files/old", "/srv/app/data/row"):
        node.put(path, "x" * 50_000)
    node.put("/proc/self/mountinfo", "")
    return node


@pytest.fixture
def shell(node):
    shell = ChildShell(node, lambda _line, _root: (0, ()))
    yield shell
    shell.close()


def measure(shell, service):
    return send(shell, call(measure_layer, build_layer_place(service)))


def request(shell, service, *, deletes):
    send(shell, call(request_fresh_layer, build_layer_place(service), f"{RECORDS}/{service.unit}.open", deletes=deletes))


def list_files(node):
    return sorted(path.name for path in (node.root / "srv").rglob("*") if path.is_file())


def test_a_request_deletes_nothing_and_can_be_withdrawn(node, shell):
    assert 50_000 <= measure(shell, PLAIN).bytes < 100_000
    request(shell, PLAIN, deletes=False)
    assert (node.root / FRESH_REQUESTS[1:] / "app").is_file()
    assert [send(shell, call(withdraw_fresh_layer, "app")) for _ in range(2)] == [True, False]
    assert list_files(node) == ["log", "old", "row"]


def test_only_the_current_layer_is_deleted(node, shell):
    for _ in range(2):
        request(shell, PLAIN, deletes=True)
    assert list_files(node) == ["old", "row"]
    assert measure(shell, PLAIN).bytes == 0


def test_the_layer_of_an_open_update_stays(node, shell):
    node.put(f"{RECORDS}/{PLAIN.unit}.open", "app\n")
    with pytest.raises(ProvisionError, match="update"):
        request(shell, PLAIN, deletes=True)
    assert "log" in list_files(node)


def test_a_link_in_the_volume_leads_to_no_deletion(node, shell):
    shutil.rmtree(node.root / LAYERS[1:] / "current")
    (node.root / LAYERS[1:] / "current").symlink_to("../../data")
    with pytest.raises(ProvisionError, match="link"):
        request(shell, PLAIN, deletes=True)
    assert "row" in list_files(node)


def test_a_closed_volume_is_not_taken_for_an_empty_one(shell):
    assert measure(shell, COPIED) is None
    with pytest.raises(ProvisionError, match="not mounted"):
        request(shell, COPIED, deletes=True)


@pytest.mark.parametrize(
    ("layer_mb", "free_mb", "is_large"), [(0.1, 0, False), (30, 5, True), (30, 900, False), (100, 900, True)]
)
def test_a_layer_is_large_by_itself_or_for_its_volume(layer_mb, free_mb, is_large):
    assert LayerSize(layer_mb * 10**6, free_mb * 10**6).is_large is is_large


def test_a_layer_on_the_card_is_measured_and_deleted_too(node, shell):
    text = 'cluster.name = "home"\nnodes.pi1 = {}\naddresses.web.address = "192.0.2.50"\n'
    [single] = load(text + 'services.single = { image = "app:1", address = "web" }', "home.toml").services
    node.put(f"{SET_ASIDE}/single/current/files/log", "x" * 50_000)
    assert measure(shell, single).bytes >= 50_000
    request(shell, single, deletes=True)
    assert measure(shell, single).bytes == 0
