"""Whatever replaces a volume's data, a container gets the restored layer, or the owner is told where that is."""

import pytest

from picluster.controller.edits.remote.notes import record_renames
from picluster.provision.remote.node import Node
from picluster.runtime.rules.layer_choice import CURRENT, LayerKey, is_layer_for, plan_layer_change
from picluster.services.layers.remote.kept_layers import find_layers
from picluster.services.volume_data.remote.kept import INCOMING, Swap, swap_in
from tests.services.layers.test_kept_layers import LAYERS, write
from tests.support.tables import cases

IMAGE = "a" * 64
PRESENT = LayerKey("arm64", IMAGE, "two")
OTHER_SETTINGS = PRESENT._replace(settings="one")
OTHER_IMAGE = PRESENT._replace(image="b" * 64)


def write_layer(top, name, key, text):
    write(top / "_layers" / name / CURRENT, {"files/letter": text})
    (top / "_layers" / name / CURRENT / "key").symlink_to(str(key))


@pytest.fixture
def node(tmp_path):
    write(tmp_path, {"etc/systemd/system/container-web.service": f'StandardInputText="image": "{IMAGE}",\n'})
    write_layer(tmp_path / "srv/app", "web", PRESENT, "present")
    return Node(str(tmp_path))


def read_letter_at_next_start(layers):
    if not (layers / CURRENT).exists():
        return ""
    key = str((layers / CURRENT / "key").readlink())
    is_used = is_layer_for(key, IMAGE, PRESENT.settings) or plan_layer_change(key, [CURRENT], PRESENT).restored == CURRENT
    return (layers / CURRENT / "files/letter").read_text() if is_used else "lost at the next update"


@cases(
    "restored, letter, note, kept",
    {
        "nothing has changed": ({"web": PRESENT}, "web", "", []),
        "other settings": ({"web": OTHER_SETTINGS}, "web", "--force-recreate web", []),
        "another image": ({"web": OTHER_IMAGE}, "", "services kept web", ["aside"]),
        "another name": ({"old": PRESENT}, "old", "", []),
        "another name and other settings": ({"old": OTHER_SETTINGS}, "old", "--force-recreate web", []),
        "a noted name and another image": ({"noted": OTHER_IMAGE}, "", "services kept web", ["aside"]),
        "a noted name and a twin": ({"noted": PRESENT, "twin": PRESENT}, "noted", "", ["current"]),
        "two that might be it": ({"old": PRESENT, "twin": PRESENT}, "", "services kept web", ["current"] * 2),
        "from before layers": ({}, "", "starts without any", []),
    },
)
def test_what_the_container_starts_with(node, restored, letter, note, kept):
    top = node.locate("/srv/app")
    record_renames(node, "me", {"web": "noted"})
    write(top / INCOMING / "0", {"photos/one": "1"})
    for name, key in restored.items():
        write_layer(top / INCOMING / "0", name, key, name)
    said = " ".join(swap_in(node, Swap("/srv/app", False, [""], ".replaced-all-1", containers=["web"])))
    assert (read_letter_at_next_start(top / "_layers/web"), note in said, bool(said)) == (letter, True, bool(note))
    assert [piece.path.name.partition("-")[0] for piece in find_layers(node, ["/srv/app"], LAYERS)] == kept


def test_a_layer_that_stayed_in_another_volume_is_listed(node):
    assert list(find_layers(node, ["/srv/app"], LAYERS, {"web": "/srv/app"})) == []
    [piece] = find_layers(node, ["/srv/app"], LAYERS, {"web": "/srv/ssd"})
    assert (piece.place, piece.folders) == ("/srv/app/_layers/web/current", [LAYERS["web"]["/"]])
