"""Each edit of a container's name, volume, image or settings: its layer follows, or the plan says how to get it back."""

import pytest

from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.verdict import judge_edit
from picluster.core.private_values import format_values
from picluster.inventory import load
from picluster.inventory.loader import load_for_nodes
from picluster.services.containers.private_values import collect_all_values
from picluster.volumes.rules.record import Record
from tests.controller.edits.house import NAMES, PLACE
from tests.controller.edits.test_renames import app
from tests.support.tables import cases

BARE = "services:\n  web: {image: 'example/web:1', environment: [A=1]}\n"
WEB = BARE.replace("}", ", volumes: [./library:/data]}")
SIDE = "  db: {image: 'example/db:1'}\n"
COPIED = 'keep = "10 s"\nnodes = ["pi1", "pi2"]\n'
PHOTOS = f'volumes = {{ library = "photos" }}\n[volumes.photos]\n{COPIED}'
SSD = f'volumes = {{ library = "ssd/library" }}\n[volumes.ssd]\nwas = ""\n{COPIED}'
PLAIN_SSD = SSD.replace(COPIED, 'nodes = ["pi1"]\n')
NEIGHBOUR = '[services.other]\nimage = "other:1"\naddress = "wiki"\nvolumes = ["ssd/other:/data"]\n'
OWN = f"[volumes.own]\n{COPIED}"
WAS = 'was = "wiki"'


def judge(folder, before, after, outdated=None):
    """Each version is an inventory and a Compose file. pi1 uses all volumes, and pi2 may have an `outdated` version."""

    def write(text, compose):
        (folder / "wiki").mkdir(exist_ok=True)
        (folder / "wiki/compose.yml").write_text(compose)
        return load_for_nodes(text, str(folder / "home.toml"))

    def hold(version):
        asked, content = write(*version)
        inventory = load(text := content.decode(), "")
        volumes = {volume for service in inventory.services for volume in service.volumes}
        copied = [volume.name for volume in volumes if volume.is_copied]
        return Holdings(
            inventory,
            files={f"{name}.btrfs": 4_000 for name in copied},
            records=dict.fromkeys(copied, Record(3, 2, "pi1", ("pi1", "pi2"))),
            filled={volume.path: 9 for volume in volumes if not volume.is_copied},
            free={PLACE: 10**11},
            text=text,
            values={name: (0.0, format_values(one)) for name, one in collect_all_values(asked.services).items()},
        )

    seen = dict.fromkeys(NAMES, hold(before)) | ({"pi2": hold(outdated)} if outdated else {})
    asked, text = write(*after)
    return seen["pi1"].inventory, asked, judge_edit(EditSituation(asked, seen, frozenset(NAMES), text=text.decode()))


def trace_layer(old, verdict):
    """Return the volumes and folders in which the nodes would find the layer after the edit."""
    places = {(old.layer.volume, f"/_layers/{old.name}")}
    for carry in verdict.carries:
        source, target = carry.folders or (f"/_layers/{old.name}",) * 2
        if (carry.home.volume.name, source) in places:
            places.add((carry.to.name, target))
    renamed = [rename.new for rename in verdict.renames if rename.old == old.name]
    return places | {(volume, f"/_layers/{name}") for volume, _ in places for name in renamed}


@cases(
    "before, after, follows, advice",
    {
        "an app without mounts is renamed": ((app("wiki"), BARE), (app("notes", more=WAS), BARE), True, "takes over"),
        "the same Compose file gets another name": ((app("wiki"), WEB), (app("notes"), WEB), True, "takes over"),
        "a renamed app keeps its volume": (
            (app("wiki"), WEB),
            (app("notes", more='volume = "wiki"'), WEB),
            True,
            "takes over",
        ),
        "a container is renamed": ((app("wiki"), WEB), (app("wiki"), WEB.replace(" web:", " front:")), True, "takes over"),
        "a second container is added": ((app("wiki"), WEB), (app("wiki"), WEB + SIDE), True, ""),
        "a rename with another variable": (
            (app("wiki"), WEB),
            (app("notes"), WEB.replace("A=1", "A=2")),
            True,
            "services kept",
        ),
        "a rename with another image": ((app("wiki"), WEB), (app("notes"), WEB.replace(":1", ":2")), True, "services kept"),
        "the volume is renamed": ((app("wiki"), WEB), (app("wiki", more='volume = "pages"'), WEB), True, ""),
        "it becomes a mirror": (
            (app("wiki"), WEB),
            (app("wiki", more='keep = "every write"\nsize = "1 GB"'), WEB),
            True,
            "",
        ),
        "its folder becomes a volume": ((app("wiki"), WEB), (app("wiki", more=PHOTOS), WEB), True, ""),
        "a volume becomes a folder": ((app("wiki", more=PHOTOS), WEB), (app("wiki", more=SSD), WEB), True, "are copied"),
        "its folder goes into a new volume": ((app("wiki"), WEB), (app("wiki", more=SSD), WEB), True, ""),
        "and is renamed": ((app("wiki", more=PHOTOS), WEB), (app("notes", more=SSD), WEB), True, "are copied"),
        "its first mount is in a new volume": ((app("wiki"), BARE), (app("wiki", more=SSD), WEB), True, "are copied"),
        "in a plain folder": ((app("wiki"), BARE), (app("wiki", more=PLAIN_SSD), WEB), True, "are copied"),
        "with a new image, which needs its trial": (
            (app("wiki"), BARE),
            (app("wiki", more=SSD), WEB.replace(":1", ":2")),
            False,
            "undo this edit",
        ),
        "in a volume that starts on another Pi": (
            (app("wiki"), BARE),
            (app("wiki", more=SSD.replace('"pi1", "pi2"', '"pi2", "pi1"')), WEB),
            False,
            "undo this edit",
        ),
        "in a volume that is in use": (
            (app("wiki", more=SSD.partition("\n")[2] + NEIGHBOUR), BARE),
            (app("wiki", more=SSD + NEIGHBOUR), WEB),
            False,
            "undo this edit",
        ),
        "its last mount is removed from a shared volume": (
            (app("wiki", more=SSD + NEIGHBOUR), WEB),
            (app("wiki", more=SSD.partition("\n")[2] + NEIGHBOUR), BARE),
            True,
            "are copied",
        ),
        "it becomes disposable": ((app("wiki"), BARE), (app("wiki", more='disposable = ["/"]'), BARE), False, "undo this"),
        "the container is removed": (
            (app("wiki"), BARE + SIDE),
            (app("wiki"), "services:\n" + SIDE),
            False,
            "services kept",
        ),
    },
)
def test_where_the_layer_goes(tmp_path, before, after, follows, advice):
    installed, asked, verdict = judge(tmp_path, before, after)
    assert verdict.refusals == ()
    [old] = (service for service in installed.services if "example/web" in service.container.image)
    heirs = [service for service in asked.services if "example/web" in service.container.image and service.layer]
    assert any((new.layer.volume, f"/_layers/{new.name}") in trace_layer(old, verdict) for new in heirs) is follows
    said = " ".join(notice for notice in verdict.notices if "outside its mounts" in notice and "gets a volume" not in notice)
    assert advice in said
    assert advice or "without" not in said


@pytest.mark.parametrize("keys", [SSD, PLAIN_SSD])
def test_a_node_that_was_off_brings_no_outdated_layer_back(tmp_path, keys):
    present = (app("wiki", more=keys), WEB)
    *_, verdict = judge(tmp_path, present, present, outdated=(app("wiki"), BARE))
    assert (verdict.carries, [notice for notice in verdict.notices if "outside its mounts" in notice]) == ((), [])


@pytest.mark.parametrize("is_first", [True, False])
@pytest.mark.parametrize("kept", [WEB, BARE])
def test_a_container_that_is_removed_beside_a_rename_is_not_renamed_too(tmp_path, kept, is_first):
    before = kept.replace("services:\n", "services:\n" + SIDE) if is_first else kept + SIDE
    *_, verdict = judge(tmp_path, (app("wiki"), before), (app("wiki"), kept.replace(" web:", " front:")))
    assert [rename.old for rename in verdict.renames] == ["wiki-web"]
    assert [notice for notice in verdict.notices if "wiki-db" in notice and "front" in notice] == []
    assert any("wiki-db" in notice and "removed" in notice for notice in verdict.notices)


def test_a_layer_on_the_card_follows_a_rename(tmp_path):
    def version(name):
        return f'{app("wiki")}[services.{name}]\nimage = "one:1"\naddress = "wiki"\nvolumes = ["own:/data"]\n{OWN}', WEB

    *_, verdict = judge(tmp_path, version("first"), version("second"))
    assert [(rename.old, rename.new) for rename in verdict.renames] == [("first", "second")]
