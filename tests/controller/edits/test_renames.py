"""Edits of Compose apps: what proves a rename, and folders that go into another volume."""

import pytest

from picluster.controller.edits.findings import RefusalCode
from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.verdict import judge_edit
from picluster.inventory import load
from picluster.inventory.loader import load_for_nodes
from picluster.volumes.rules.record import Record
from tests.controller.edits.house import NAMES, PLACE
from tests.support.tables import cases

HOME = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n'
COMPOSE = "services:\n  db:\n    image: postgres:16\n    volumes: [./db:/db]\n"
COMPOSE += "  web:\n    image: example/web:1\n    volumes: [./library:/data]\n"
ON_SSD = 'volumes = { library = "photos" }\n[volumes.photos]\nkeep = "10 s"\nnodes = '


def app(name, folder="wiki", more=""):
    return f'{HOME}[apps.{name}]\ncompose = "{folder}/compose.yml"\naddress = "192.0.2.50"\nnodes = ["pi1", "pi2"]\n{more}\n'


@pytest.fixture
def verdict(tmp_path):
    """Two folders have the same Compose file. pi1 uses all volumes."""
    for folder in ("wiki", "photos"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "compose.yml").write_text(COMPOSE)

    def judged(before, after):
        old, new = (load_for_nodes(text, str(tmp_path / "home.toml"))[1].decode() for text in (before, after))
        names = {volume.name for service in load(old, "").services for volume in service.volumes}
        files, records = (
            {f"{name}.btrfs": 4_000 for name in names},
            dict.fromkeys(names, Record(3, 2, "pi1", ("pi1", "pi2"))),
        )
        seen = dict.fromkeys(NAMES, Holdings(load(old, ""), files=files, records=records, free={PLACE: 10**11}, text=old))
        return judge_edit(
            EditSituation(load_for_nodes(after, str(tmp_path / "home.toml"))[0], seen, frozenset(NAMES), text=new)
        )

    return judged


@cases(
    "before, after, carries",
    {
        "the same Compose file": (app("wiki"), app("notes"), [("wiki", "notes", ())]),
        "the same volume": (app("wiki"), app("notes", "photos", 'volume = "wiki"'), []),
        "it is written": (app("wiki"), app("notes", "photos", 'was = "wiki"'), [("wiki", "notes", ())]),
        "it is another app": (app("wiki"), app("photos", "photos", 'was = ""'), []),
        "to an SSD": (app("wiki"), app("wiki", more=ON_SSD + '["pi1", "pi2"]'), [("wiki", "photos", ("/library", ""))]),
        "and back": (
            app("wiki", more=ON_SSD + '["pi1", "pi2"]'),
            app("wiki"),
            [("wiki", "wiki", ()), ("photos", "wiki", ("", "/library"))],
        ),
    },
)
def test_which_data_goes_where(verdict, before, after, carries):
    found = verdict(before, after)
    assert (found.refusals, [(one.home.volume.name, one.to.name, one.folders) for one in found.carries]) == ((), carries)


@cases(
    "after, code, way",
    {
        "only images and paths are the same": (
            app("photos", "photos"),
            RefusalCode.UNCLEAR_RENAME,
            'was = "wiki" in [apps.photos]',
        ),
        "the SSD is on the other Pi": (
            app("wiki", more=ON_SSD + '["pi2", "pi1"]'),
            RefusalCode.DATA_ELSEWHERE,
            "move wiki --to pi2",
        ),
    },
)
def test_what_is_refused(verdict, after, code, way):
    [refusal] = verdict(app("wiki"), after).refusals
    assert (refusal.code, way in refusal.way) == (code, True), refusal
