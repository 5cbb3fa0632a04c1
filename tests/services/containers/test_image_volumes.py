"""A container of `[services]` gets a volume for what its image declares, and brings the files that 0.9.0 left on a Pi."""

import json
from dataclasses import replace

import pytest

from picluster.cli.main import main
from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.verdict import judge_edit, list_paths_to_measure
from picluster.inventory import load
from picluster.inventory.loader import load_for_nodes
from picluster.runtime.unit_settings import UnitSettings
from picluster.services.commands.container_images import open_container_images
from picluster.services.containers.container_mounts import add_preparations, plan_container_mounts
from tests.apps.compose.folder import HOME
from tests.controller.edits.house import NAMES, PLACE
from tests.support.tables import cases

IMAGE = "docker.io/example/vault:1"
VAULT = f'{HOME}[addresses.vault]\naddress = "192.168.1.54"\n[services.vault]\nimage = "{IMAGE}"\naddress = "vault"\n'
OWN = 'volumes = ["own:/own"]\n[volumes.own]\n'
LOCAL = "/var/lib/picluster-containers/vault/data"


def read(tmp_path, text, declared="/data"):
    """Return the inventory and its text for nodes, which must mean the same there."""
    (tmp_path / "home.toml").write_text(text)
    (tmp_path / "home.images.json").write_text(json.dumps({IMAGE: "sha256:1", f"{IMAGE} volumes": declared}))
    inventory, for_nodes = load_for_nodes(text, str(tmp_path / "home.toml"))
    assert load(for_nodes.decode(), "") == inventory == load(for_nodes.decode(), str(tmp_path / "home.toml"))
    return inventory, for_nodes.decode()


@cases(
    "more, nodes, keep_s",
    {
        "no volume": ("", ("pi1", "pi2", "pi3"), 60),
        "like its other volume": (f'{OWN}nodes = ["pi3", "pi2"]\nkeep = "5 s"', ("pi3", "pi2"), 5),
        "beside a mirror": (f'{OWN}nodes = ["pi1", "pi2"]\nkeep = "every write"', ("pi1", "pi2"), 10),
        "tied to one Pi": (f'{OWN}nodes = ["pi2"]', ("pi2",), 0),
        "the owner's section": ('[volumes.vault-image-data]\nnodes = ["pi2", "pi1"]\nkeep = "9 s"', ("pi2", "pi1"), 9),
        "its name is taken": (f'{OWN}nodes = ["pi2"]'.replace("own", "vault-image-data"), ("pi2",), 0),
        "in a read-only mount": ('volumes = ["/opt/site:/var:ro"]', ("pi1", "pi2", "pi3"), 60),
    },
)
def test_nothing_that_the_image_declares_stays_on_a_pi(tmp_path, more, nodes, keep_s):
    declared = ("/data", "/data/db", "/var/my files")
    [service] = read(tmp_path, VAULT + more, ":".join(declared))[0].services
    mounts = plan_container_mounts(service, service.container, declared)
    volume = service.volumes[-1]
    assert (mounts.local, volume.nodes, volume.copy_s) == ((), nodes, keep_s)
    adoption = (f"{volume.path}/./data", "/var/lib/picluster-containers/vault/./data")
    assert adoption in add_preparations(UnitSettings("id", "podman"), service, mounts, declared).adoptions


@pytest.mark.parametrize(
    "more",
    [
        'run = "everywhere"',
        'options = ["--tmpfs=/data"]',
        'volumes = ["/opt/data:/data"]',
        'volumes = ["/opt/data:/data:ro"]',
    ],
)
def test_the_text_stays_if_the_owner_has_decided(tmp_path, more):
    assert read(tmp_path, VAULT + more)[1] == VAULT + more


def test_the_check_mark_waits_for_the_image(tmp_path, capsys):
    def judge():
        assert main(["check", str(tmp_path / "home.toml")]) == 0
        return capsys.readouterr().out.splitlines()[-1]

    (tmp_path / "home.toml").write_text(VAULT)
    assert judge().startswith("? vault can fail over")
    read(tmp_path, VAULT, "")
    assert judge() == "✓ vault survives a dead Pi."
    read(tmp_path, VAULT)
    assert judge() == "✓ vault survives a dead Pi, and loses about the last 60 s of its changes."


def test_a_new_tag_keeps_the_volume_until_up_has_looked_at_it(tmp_path):
    [before] = read(tmp_path, VAULT)[0].services
    edited = VAULT.replace("vault:1", "vault:2")
    assert read(tmp_path, edited)[0].services[0].volumes == before.volumes
    open_container_images(tmp_path / "home.toml", print).pin_digests({IMAGE.replace(":1", ":2"): "sha256:2"})
    assert load(edited, str(tmp_path / "home.toml")).services[0].volumes == before.volumes


def test_an_image_that_cannot_be_looked_up_does_not_take_the_volume_away(tmp_path):
    installed, installed_text = read(tmp_path, VAULT)
    asked, text = read(tmp_path, VAULT.replace("example", "exmple"))
    seen = dict.fromkeys(NAMES, Holdings(installed, free={PLACE: 10**11}, text=installed_text))
    unable = {(node, "vault"): "there is no such image" for node in NAMES}
    assert [one.code for one in judge_edit(EditSituation(asked, seen, frozenset(seen), unable, text)).refusals] == [
        "no-node"
    ]


def judge_upgrade(tmp_path, more="", having=(), running="", off=""):
    asked, text = read(tmp_path, VAULT + more)
    seen = {name: Holdings(load(VAULT, ""), free={PLACE: 10**11}, text=VAULT) for name in NAMES if name != off}
    filled = dict.fromkeys({LOCAL} & {*list_paths_to_measure(asked, seen)}, 9)
    for name, holdings in seen.items():
        seen[name] = replace(holdings, filled=filled if name in having else {}, containers=("vault",) * (name == running))
    return judge_edit(EditSituation(asked, seen, frozenset(seen), text=text))


ADVISED = '[volumes.vault-image-data]\nnodes = ["pi2", "pi1", "pi3"]\nkeep = "60 s"'


@cases(
    "situation, refusal, first_start",
    {
        "on the first Pi": ({"having": NAMES, "running": "pi1"}, "", "pi1"),
        "on another": ({"having": NAMES, "running": "pi2"}, ADVISED.splitlines()[1], ""),
        "after that advice": ({"having": NAMES, "running": "pi2", "more": ADVISED}, "", "pi2"),
        "it is stopped": ({"having": NAMES}, "picluster services start vault", ""),
        "a Pi is off": ({"running": "pi1", "off": "pi3"}, "when all nodes are reachable", ""),
        "no files": ({"running": "pi2"}, "", ""),
        "a whole volume is mounted over them": (
            {"having": ["pi1"], "more": 'volumes = ["own:/data"]\n[volumes.own]\nnodes = ["pi1"]'},
            "without this mount first",
            "",
        ),
    },
)
def test_the_files_of_0_9_0_come_from_the_pi_that_uses_them(tmp_path, situation, refusal, first_start):
    verdict = judge_upgrade(tmp_path, **situation)
    assert [refusal in one.way for one in verdict.refusals] == [True] * bool(refusal)
    assert ("".join(one.node for one in verdict.first_starts), bool(verdict.stops)) == (first_start, bool(first_start))


def test_the_files_of_the_other_pis_are_named(tmp_path):
    notices = judge_upgrade(tmp_path, having=["pi1", "pi3"], running="pi1").notices
    assert f"other files that vault wrote on pi3 stay there, in {LOCAL}" in notices
