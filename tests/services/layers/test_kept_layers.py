"""How the files of a layer that was set aside get back to a container."""

import pytest

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.services.layers.remote.kept_layers import SET_ASIDE, find_layers, stage_files
from tests.podman import unit_of

FILES = "/_layers/web/current/files"
LAYERS = {"web": {"/": FILES, "/data": "/photos", "/nas": None}}


def write(top, files):
    for path, text in files.items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_text(text)


def read_all(top):
    return {str(file.relative_to(top)): file.read_text() for file in top.rglob("*") if file.is_file()}


def stage(node, folders, directory):
    [piece] = find_layers(node, ["/srv/app"], LAYERS)
    top = node.locate("/srv/app")
    stage_files(node, piece, top / ".incoming", LAYERS["web"], folders, directory)
    return read_all(top / ".incoming")


@pytest.fixture
def node(tmp_path):
    write(tmp_path / "srv/app", {"photos/new": "2", "photos/same": "new", f"{FILES[1:]}/etc/conf": "2"})
    return Node(str(tmp_path))


def test_layers_are_listed_unless_they_are_in_use_or_empty(node):
    write(node.locate(SET_ASIDE), {"web/1_2027/data/a": "1", "web/1_2027.json": "{}", "web/0_latest/etc/hosts": ""})
    write(
        node.locate("/srv/app/_layers"),
        {"web/old-1/files/a": "1", "web/other-1/files/nas/a": "1", "gone/current/files/a": "1"},
    )
    pieces = {piece.place: (piece.container, piece.folders) for piece in find_layers(node, ["/srv/app"], LAYERS)}
    assert pieces == {
        f"{SET_ASIDE}/web/1_2027": ("web", ["/photos"]),
        "/srv/app/_layers/web/old-1": ("web", [FILES]),
        "/srv/app/_layers/web/other-1": ("web", []),
        "/srv/app/_layers/gone/current": ("gone", []),
    }


@pytest.mark.parametrize(("more", "is_listed"), [("", False), ('options = ["--rm"]', True)])
def test_a_layer_on_the_card_is_listed_once_its_container_does_without_it(node, more, is_listed):
    write(node.locate(SET_ASIDE), {"web/current/files/photo": "1"})
    unit = unit_of(f'[services.web]\nimage = "web:1"\naddress = "web"\n{more}', "id")
    write(node.locate("/etc/systemd/system"), {"container-web.service": unit})
    assert bool(list(find_layers(node, [], {}))) is is_listed


def test_files_go_where_the_container_sees_them_and_newer_ones_stay(node):
    write(
        node.locate(f"{SET_ASIDE}/web/1_2027"), {"data/sub/old": "1", "data/same": "old", "www/diary": "1", "etc/conf": ""}
    )
    assert stage(node, [FILES, "/photos"], "/") == {
        "0/etc/conf": "2",
        "0/www/diary": "1",
        "1/new": "2",
        "1/same": "old",
        "1/sub/old": "1",
    }
    assert read_all(node.locate("/srv/app/photos")) == {"new": "2", "same": "new"}


def test_no_link_of_the_container_is_followed(node, tmp_path):
    write(node.locate(f"{SET_ASIDE}/web/1_2027"), {"data/sub/old": "1", "data/other": "1"})
    (outside := tmp_path / "outside").mkdir()
    node.locate("/srv/app/photos/sub").symlink_to(outside)
    assert stage(node, ["/photos"], "/data/sub") == {"0/new": "2", "0/same": "new", "0/sub/old": "1"}
    assert read_all(outside) == {}


def test_files_of_a_share_are_not_dropped_silently(node):
    write(node.locate(f"{SET_ASIDE}/web/1_2027"), {"data/old": "1", "nas/film": "1"})
    with pytest.raises(Failure, match="files in /nas"):
        stage(node, ["/photos"], "/")


@pytest.mark.parametrize(
    ("key", "files"), [("a b c", {"0/app/note": "1"}), ("a b d", {"0/app/note": "1", "0/etc/conf": "2"})]
)
def test_a_layer_that_a_fresh_one_has_replaced_returns_whole_unless_the_container_has_changed(node, key, files):
    layers = node.locate("/srv/app/_layers/web")
    write(layers, {"aside-2027-01-04-120000/files/app/note": "1"})
    (layers / "aside-2027-01-04-120000/key").symlink_to("a b c")
    (layers / "current/key").symlink_to(key)
    assert stage(node, [FILES], "/") == files
