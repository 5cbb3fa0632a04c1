"""Every question about deleting data names the newest backup, or says that there is none, or that this is unknown."""

import ast
import json
import re
import time
from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import pytest

import picluster
from picluster.backup.commands import repair
from picluster.backup.requests import RepairReport
from picluster.backup.versions import Version, VolumeContent
from picluster.controller.recovery.plan_description import describe_node_replacement
from picluster.core.model.serialization import to_plain
from picluster.errors import AccessError, PiclusterError
from picluster.inventory import load
from picluster.provision.nodes.pool import NodePool
from picluster.services.commands import kept_data, leftover_data, recreate
from picluster.services.volume_data.kept_data import VolumeTraces
from picluster.services.volume_data.remote.kept import KeptPiece
from picluster.volumes.commands.newest_backup import describe_newest_backup
from tests.controller.shells import Answering, Heard
from tests.support.tables import cases

HOME = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n[addresses.web]\naddress = "192.0.2.5"\n'
WIKI = '[services.wiki]\nimage = "wiki:1"\naddress = "web"\nvolumes = ["wiki:/data"]\n[volumes.wiki]\nnodes = ["pi1"]\n'
COPIED = WIKI.replace('["pi1"]', '["pi1", "pi2"]\nkeep = "60 s"')
TO_PI3 = '[backup]\nto = "pi3"\n'


def version(letter, hours, path="/srv/wiki", **more):
    return Version(letter * 64, "wiki", time.time() - 3_600 * hours, (path,), **more)


def open_pool(versions, also=(), off=()):
    """`versions` is None if the repository does not answer."""

    def answer(line, _root):
        listed = also if "--also" in line else versions
        if "sudo -n" in line or listed is None:
            return 2, ["pi3 is not responding"]
        return 0, [json.dumps({"versions": to_plain(tuple(listed))})]

    def connect(node, *_):
        if node.name in off:
            raise AccessError("no answer")
        return Answering(program=answer)

    return NodePool(connect, Heard().prompts())


def delete_data(session, patch, ask):
    Path("home.toml").write_text(session.text.replace(WIKI, ""))
    traces = {"pi1": VolumeTraces("", {"wiki.btrfs": 300}, ["wiki"], {}, (), {})}
    patch(leftover_data, "lock_cluster", lambda *_: nullcontext())
    patch(leftover_data, "open_session", lambda *_: nullcontext(session))
    patch(leftover_data, "_fetch_volume_traces", lambda *_: traces)
    patch(leftover_data, "confirm", ask)
    leftover_data.delete_leftover_data(Path("home.toml"), "wiki", dry_run=False, yes=False)


def delete_kept(session, _patch, ask):
    kept_data._delete_piece(session, KeptPiece("1", "pi1", "wiki", "before-update", "/x", 1.0, 1, (), ""), ask)


def delete_layer(session, patch, ask):
    patch(recreate, "send_to_node", lambda *_: SimpleNamespace(bytes=9, free_bytes=1, is_large=True))
    patch(recreate, "ask_yes_or_no", ask)
    patch(recreate, "OwnedStop", lambda *_: None)
    recreator = recreate._Recreator(session, None, SimpleNamespace(may_ask=True, deletes=False))
    recreator.measure_and_ask(session.inventory.services[0], "pi1")


def delete_damaged_versions(session, patch, ask):
    patch(repair, "confirm", ask)
    describe = partial(describe_newest_backup, session.pool, session.inventory)
    repair._run_repair_steps(lambda _: [RepairReport((), (version("d", 1),))], describe, yes=False, as_json=False)


def replace_node(session, _patch, ask):
    describe = partial(describe_newest_backup, session.pool, session.inventory)
    ask(" ".join(describe_node_replacement(session.inventory, "pi1", describe)))


VERBS = {
    "services/commands/leftover_data.py": delete_data,
    "services/commands/kept_data.py": delete_kept,
    "services/commands/recreate.py": delete_layer,
    "backup/commands/repair.py": delete_damaged_versions,
    "controller/commands/node.py": replace_node,
}
NOT_OF_THE_CLUSTER = {"volumes/commands/disk_erasure.py": "a foreign disk, and it says that picluster has no backup of that"}


@pytest.mark.parametrize("verb", VERBS)
@cases(
    "backup, versions, said",
    {
        "no [backup]": ("", [], "has no backup"),
        "none yet": (TO_PI3, [version("f", 1, "/srv/other")], "wiki has no backup."),
        "two": (TO_PI3, [version("a", 30), version("b", 5)], "newest backup of wiki is bbbbbbbb in pi3, 5 h"),
        "no answer": (TO_PI3, None, "is unknown (pi1: pi3 is not responding)."),
    },
)
def test_each_question_tells_of_the_newest_backup(tmp_path, monkeypatch, verb, backup, versions, said):
    monkeypatch.chdir(tmp_path)
    text, questions = HOME + backup + WIKI, []
    with open_pool(versions) as pool, suppress(PiclusterError):
        watcher = SimpleNamespace(clear_display=lambda: None)
        session = SimpleNamespace(pool=pool, inventory=load(text, "home.toml"), text=text, watcher=watcher)
        VERBS[verb](session, monkeypatch.setattr, lambda question, **_: questions.append(question))
    [question] = questions
    assert said in question


def test_the_table_has_every_module_that_asks_about_deleting():
    package = Path(picluster.__file__).parent
    question = re.compile(r"(?i)\b(delete|erase|discard|wipe)\b[^.]*(\?|: $)")
    asking = set()
    for file in package.rglob("*.py"):
        source = file.read_text(encoding="utf-8")
        if re.search(r"\b(confirm\w*|ask_yes_or_no|ask_at_terminal|ask_for_consent)\(", source):
            for node in ast.walk(ast.parse(source)):
                parts = node.values if isinstance(node, ast.JoinedStr) else [node]
                text = "".join(part.value for part in parts if isinstance(part, ast.Constant) and type(part.value) is str)
                if question.search(text):
                    asking.add(file.relative_to(package).as_posix())
    assert asking | {"controller/commands/node.py"} == {*VERBS, *NOT_OF_THE_CLUSTER}


ALSO = f'{TO_PI3}also = "/mnt/usb"\n'
SHRUNK = (VolumeContent("/srv/wiki", smaller=True),)


@cases(
    "backup, pool, said",
    {
        "a damaged one": (TO_PI3, {"versions": [version("a", 30), version("b", 5, damaged=True)]}, "is aaaaaaaa"),
        "only that": (TO_PI3, {"versions": [version("b", 5, damaged=True)]}, "has no undamaged backup"),
        "a wrong date": (TO_PI3, {"versions": [version("a", 30), version("b", -99, wrong_date=True)]}, "is aaaaaaaa"),
        "a marked one": (TO_PI3, {"versions": [version("a", 3, contents=SHRUNK)]}, "and may lack data"),
        "the second repository": (ALSO, {"versions": [version("a", 30)], "also": [version("b", 5)]}, "bbbbbbbb in /mnt/usb"),
        "one of them is silent": (ALSO, {"versions": [version("a", 30)], "also": None}, "newest known backup"),
        "any Pi lists a shared one": (TO_PI3, {"versions": [], "off": ["pi2"]}, "has no backup"),
        "each has its own disk": (ALSO, {"versions": [], "off": ["pi2"]}, "is unknown (pi2: "),
    },
)
def test_which_backup_is_named(backup, pool, said):
    with open_pool(**pool) as nodes:
        assert said in describe_newest_backup(nodes, load(HOME + backup + COPIED, "home.toml"), "wiki")
