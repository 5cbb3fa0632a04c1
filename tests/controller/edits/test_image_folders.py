"""What an app has in a VOLUME of its image goes into its volume, from the Pi that uses it."""

import json
from dataclasses import replace

from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.verdict import judge_edit, list_paths_to_measure
from picluster.inventory import load
from picluster.inventory.loader import load_for_nodes
from picluster.volumes.rules.record import Record
from tests.controller.edits.test_renames import COMPOSE, NAMES, PLACE, app
from tests.support.tables import cases

LOCAL = "/var/lib/picluster-containers/wiki-web/www"


def installed(tmp_path, compose, declared):
    (tmp_path / "wiki").mkdir(exist_ok=True)
    (tmp_path / "wiki/compose.yml").write_text(compose)
    (tmp_path / "home.images.json").write_text(json.dumps({"docker.io/example/web:1 volumes": declared}))
    return load_for_nodes(app("wiki"), str(tmp_path / "home.toml"))[1].decode()


def verdict_of(old, new, having=(), running="", off=""):
    has_volume = "[volumes.wiki]" in old
    files, records = ({"wiki.btrfs": 4_000}, {"wiki": Record(3, 2, "pi1", ("pi1", "pi2"))}) if has_volume else ({}, {})
    seen = {
        name: Holdings(load(old, ""), files=files, records=records, free={PLACE: 10**11}, text=old)
        for name in NAMES
        if name != off
    }
    filled = dict.fromkeys({LOCAL} & {*list_paths_to_measure(load(new, ""), seen)}, 9)
    for name in having:
        seen[name] = replace(seen[name], filled=filled, containers=("wiki-web",) * (name == running))
    return judge_edit(EditSituation(load(new, ""), seen, frozenset(seen), text=new))


@cases(
    "compose, nodes, result",
    {
        "where it runs": (COMPOSE, {"having": ["pi1", "pi2"], "running": "pi2"}, "pi2"),
        "the only one": (COMPOSE, {"having": ["pi2"]}, "pi2"),
        "it is stopped": (COMPOSE, {"having": ["pi1", "pi2"]}, "picluster services start wiki"),
        "a Pi is off": (COMPOSE, {"having": ["pi1"], "off": "pi2"}, "when all nodes are reachable"),
        "only the Pi that is off may have files": (COMPOSE, {"off": "pi2"}, "when all nodes are reachable"),
        "a new volume begins elsewhere": (
            "services: {web: {image: 'example/web:1', read_only: true}}",
            {"having": ["pi2"]},
            "List pi2 first",
        ),
        "there are no files": (COMPOSE, {}, ""),
    },
)
def test_from_which_pi_the_files_of_0_4_0_come(tmp_path, compose, nodes, result):
    verdict = verdict_of(installed(tmp_path, compose, ""), installed(tmp_path, compose, "/www"), **nodes)
    said = "".join(refusal.way for refusal in verdict.refusals) or "".join(one.node for one in verdict.first_starts)
    assert result in said
    assert (bool(said), bool(verdict.stops)) == (bool(result), bool(verdict.first_starts))


def test_a_later_mount_of_that_path_is_no_renamed_folder(tmp_path):
    old = installed(tmp_path, COMPOSE, "/www")
    verdict = verdict_of(
        old, installed(tmp_path, COMPOSE.replace("./library:/data", "./library:/data, ./site:/www"), "/www")
    )
    assert (verdict.refusals, verdict.notices) == ((), ("the files in /www move with wiki-web",))
