"""`picluster edit`: the real node program on a directory, and a real editor."""

import shutil
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, QuorumView, ServiceNodeView, ServiceView
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.provision.nodes.pool import NodePool
from picluster.services.commands.copy_files import CopyRequest, MissingPathError, send_copy_request
from picluster.services.commands.edit import edit_volume_file
from picluster.services.files.messages import CopyOrder
from picluster.services.orders.owned_stop import OwnedStop, Purpose
from picluster.services.volume_data.remote.volume_file import FileAnswer
from picluster.services.volume_data.volume_files import VolumeFiles, locate_volume_file
from tests.controller.shells import Answering, ChildShell, Heard, agents_of
from tests.provision.remote.stage import Pretended
from tests.support.calls import answer_with
from tests.support.notes import reasons_in
from tests.support.python import PYTHON_WORD

INVENTORY = load(
    """
cluster.name = "home"
nodes = { pi1 = {}, pi2 = {}, pi3 = {} }
addresses = { web.address = "192.0.2.50", moving.address = "192.0.2.51" }
volumes = { app.nodes = ["pi1"], moving = { nodes = ["pi1", "pi2"], keep = "10 s" } }
[services]
app = { image = "app:1", address = "web", volumes = ["app:/config"], files = { "/config/fixed" = "fixed" } }
moving = { unit = "moving", address = "moving", volumes = ["moving"] }
""",
    "home.toml",
)
APP, MOVING = INVENTORY.services


@pytest.fixture
def node(tmp_path):
    return Pretended(tmp_path)


@pytest.fixture
def files(node):
    with NodePool(lambda _node: ChildShell(node, lambda _line, _root: (0, ())), Heard().prompts()) as pool:
        agents = agents_of(None)
        yield VolumeFiles(pool, INVENTORY, agents, OwnedStop(agents, "edit", Purpose.USE_DATA))


@pytest.mark.parametrize("written", ["a/b.yaml", "/config/a/b.yaml", "/srv/app/a/b.yaml", "./a/../a/b.yaml"])
def test_a_path_is_written_as_the_owner_knows_it(written):
    assert locate_volume_file(APP, written).path == "a/b.yaml"


@pytest.mark.parametrize(
    ("written", "says"),
    [
        ("../moving/x", "not a file in a volume"),
        ("/etc/passwd", "not a file in a volume"),
        ("/config/fixed", "a copy of fixed"),
    ],
)
def test_other_paths_are_refused(written, says):
    with pytest.raises(PiclusterError, match=says):
        locate_volume_file(APP, written)


def test_the_editor_changes_a_file_which_keeps_its_mode(node, files, monkeypatch):
    file = node.put("/srv/app/secrets.yaml", "password: old\n", 0o640)
    monkeypatch.setenv("VISUAL", "sed -i s/old/new/")
    assert edit_volume_file(files, locate_volume_file(APP, "secrets.yaml"), None)
    assert (file.read_text(), file.stat().st_mode & 0o777, len(list(file.parent.iterdir()))) == ("password: new\n", 0o640, 1)
    assert not edit_volume_file(files, locate_volume_file(APP, "secrets.yaml"), None)
    assert edit_volume_file(files, locate_volume_file(APP, "new.yaml"), b"\xff\r\n")
    assert file.with_name("new.yaml").read_bytes() == b"\xff\r\n"


def test_a_change_by_the_service_is_not_overwritten_and_the_owner_keeps_theirs(node, files, monkeypatch):
    file = node.put("/srv/app/a.yaml", "old")
    both = f"import sys; open(sys.argv[1], 'w').write('mine'); open('{file}', 'w').write('theirs')"
    monkeypatch.setenv("VISUAL", f'{PYTHON_WORD} -c "{both}"')
    with pytest.raises(PiclusterError, match=r"changed on the node in the meantime\. Your version is in ") as refusal:
        edit_volume_file(files, locate_volume_file(APP, "a.yaml"), None)
    kept = Path(str(refusal.value).split()[-1])
    assert (file.read_text(), kept.read_text()) == ("theirs", "mine")
    shutil.rmtree(kept.parent)


@pytest.mark.parametrize("path", ["file", "folder/shadow"])
def test_no_link_is_followed(node, files, path):
    outside = node.put("/etc/shadow", "secret")
    node.at("/srv/app").mkdir(parents=True)
    node.at("/srv/app/file").symlink_to(outside)
    node.at("/srv/app/folder").symlink_to(outside.parent)
    with pytest.raises(PiclusterError, match=r"symbolic link|Not a directory"):
        edit_volume_file(files, locate_volume_file(APP, path), b"new")
    assert outside.read_text() == "secret"


@pytest.mark.parametrize(
    ("lines", "is_missing"),
    [
        (('{"is_missing": true}', "/a: in any words"), True),
        (("/a: Permission denied",), False),
    ],
    ids=["code", "another failure"],
)
def test_a_node_tells_that_a_path_is_missing(node, lines, is_missing):
    request = CopyRequest(CopyOrder("app", "/a", is_upload=False), True)
    with (
        NodePool(lambda _node: ChildShell(node, lambda _line, _root: (1, lines)), Heard().prompts()) as pool,
        pytest.raises(PiclusterError, match=lines[-1]) as failure,
    ):
        send_copy_request(SimpleNamespace(pool=pool), INVENTORY.nodes[0], request)
    assert isinstance(failure.value, MissingPathError) is is_missing


class Failed:
    """The service has failed on both nodes, and its address is on the one with the older data."""

    def __init__(self):
        reports = (
            ServiceNodeView("pi1", ServiceState.FAILED),
            ServiceNodeView("pi2", ServiceState.MISSING, reasons=reasons_in("its newest data is on pi1")),
        )
        self.view, self.holder = ServiceView("moving", MOVING.unit, MOVING.run, "moving", reports), "pi2"

    def snapshot(self):
        address = FloatingView("moving", "", (), self.holder)
        return ClusterSnapshot("home", "", (), (address,), QuorumView((), (), 0), services=(self.view,))

    def ask(self, _node, request):
        self.holder = request.get("to", self.holder)
        if request["do"] == "stop-service":
            reports = (replace(self.view.nodes[0], state=ServiceState.STOPPED), self.view.nodes[1])
            self.view = replace(self.view, stopped=True, nodes=reports)


def test_a_failed_service_is_stopped_and_its_volume_opened_where_the_newest_data_is():
    cluster = Failed()
    shells = {
        "pi1": Answering(answer_with(FileAnswer(b"ok"))),
        "pi2": Answering(answer_with(FileAnswer(None, is_closed=True))),
    }
    with NodePool(lambda node: shells[node.name], Heard().prompts()) as pool:
        agents = agents_of(cluster)
        files = VolumeFiles(pool, INVENTORY, agents, OwnedStop(agents, "edit", Purpose.USE_DATA))
        assert files.read(locate_volume_file(MOVING, "a")) == b"ok"
    assert (cluster.view.stopped, cluster.holder) == (True, "pi1")
    assert shells["pi1"].requests[0]["arguments"]["place"]["open_command"][-3:] == ["open", "moving", "moving"]
