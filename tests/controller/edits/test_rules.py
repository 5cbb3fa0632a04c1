"""The two tables of docs/reference/edit-rules.md, case by case. `test_verdict.py` carries such edits out."""

import re
from dataclasses import replace
from pathlib import Path

from picluster.controller.edits.findings import RefusalCode
from picluster.controller.edits.holdings import DataLocation, DataMigration, Holdings, UnfinishedEdit
from picluster.controller.edits.outdated_copies import AppliedSettings, LocalCopy
from picluster.controller.edits.verdict import find_service_needing_up, is_edited, list_paths_to_measure
from picluster.core.app_marks import AppMark, AppPlace
from picluster.inventory.apps import AppSource, DataFolder, OptionalFiles
from picluster.volumes.rules.data_marks import DataStamp, FolderNeed
from tests.controller.edits.house import NAMES, PLACE, App, parsed
from tests.controller.edits.situations import COPIED, LIVE, MB, MIRROR, NO_APP, ON_DISK, PLAIN, UNIT, Edit, free, volume_of
from tests.support.tables import cases

PAIR = ("pi1", "pi2")
GROWING = App(size_mb=0)
GROWN = {"files": {"data.btrfs": 6_000}}
MOVE = DataMigration(DataLocation(volume_of(COPIED), "btrfs", ("pi1",)), volume_of(MIRROR), ("pi1",))
JOURNAL = UnfinishedEdit(NAMES, ("app",), (MOVE,))
REMOVED = {"inventory": parsed(NO_APP.text), "left": {"data": volume_of(COPIED)}}
KEEP_DROPPED = {"inventory": parsed(PLAIN.text)}
"""As 0.3.0 did it: the file of the copied volume is still there."""
NEIGHBOUR = '[services.hub]\nunit = "hub"\naddress = "web"\n'
SHARING = NEIGHBOUR + 'volumes = ["data"]\n'
HOUSE = '[addresses.house]\naddress = "10.0.0.111"\n'
ON_PORT_80 = '[services.hub]\nimage = "hub:1"\naddress = "other"\nports = ["80"]\n'


def interrupted(*stages, keep="10 s"):
    """The volume was becoming a mirror. By default, the owner has taken that back."""
    nodes = {name: {"journal": JOURNAL, "stage": stage} for name, stage in zip(NAMES, stages, strict=False)}
    return Edit(COPIED, keep=keep).given(**nodes)


def renamed(old, new, program='unit = "db"'):
    """A service with several plain volumes gets others."""

    def text(mounts):
        volumes = "".join(f'[volumes.{mount.partition(":")[0]}]\nnodes = ["pi1"]\n' for mount in mounts)
        return f'[services.db]\n{program}\naddress = "web"\nvolumes = {mounts}\n{volumes}'

    return Edit(replace(NO_APP, more=text(old)), more=text(new))


class EditInClone(Edit):
    """The app was installed with a `.env`, which is missing. `test_missing_files.py` has real files."""

    def situation(self):
        now = super().situation()
        app = AppSource("app", "app", "/clone", (), (), (), (), {}, (), {}, optional_files=OptionalFiles(absent={".env"}))
        text = '[app_files.app]\ncompose = "compose.yml"\nfiles = [".env"]'
        seen = {name: replace(holdings, text=text) for name, holdings in now.seen.items()}
        return replace(now, asked=replace(now.asked, settings=(*now.asked.settings, app)), seen=seen)


class EditWithExternalVolume(Edit):
    """The app gets an external volume. `test_real_loss.py` has real files."""

    def situation(self):
        now = super().situation()
        folder = DataFolder("/var/lib/docker/volumes/nas/_data", "data", "nas", is_unexplained=True, name="nas")
        app = replace(AppSource("app", "app", "/home", (), (), (), (), {}, (), {}), data=(folder,))
        services = tuple(replace(service, app="app") for service in now.asked.services)
        return replace(now, asked=replace(now.asked, services=services, settings=(*now.asked.settings, app)))


class NewCards(Edit):
    """The cluster has had data, which this computer does not know, and these Pis have new cards."""

    def __init__(self, *names, more='[backup]\nto = "rest:https://nas.home/home"', voters=NAMES, is_recovery=False, **keys):
        super().__init__(App(more=f"{more}\n[quorum]\nvoters = {list(voters)}", **keys), more=more)
        self._names, self._is_recovery = names, is_recovery

    def situation(self):
        now = super().situation()
        copies = {name: {"data": DataStamp(position="3-1")} if name in self.before.nodes else {} for name in NAMES}
        seen = {
            name: Holdings() if name in self._names else replace(one, copies=copies[name]) for name, one in now.seen.items()
        }
        return replace(now, seen=seen, is_recovery=self._is_recovery)


class EditInOldCopy(Edit):
    """`test_outdated_copies.py` has real folders."""

    def situation(self):
        now = super().situation()
        applied = AppliedSettings(2, "anna@laptop", "Monday", {"[services.new]\t": "1"})
        seen = {name: replace(holdings, applied=applied) for name, holdings in now.seen.items()}
        return replace(now, seen=seen, copy=LocalCopy(AppliedSettings(1), {}, AppliedSettings()))


# By code: the edit, and a part of what the owner is told.
REFUSED = {
    RefusalCode.OPENS_PORTS: {
        "an old address loses its last mention": (
            Edit(replace(NO_APP, more=f'{HOUSE}[old_addresses."10.0.0.111".ports]\n'), more=HOUSE),
            'add the line [old_addresses."10.0.0.111".ports]',
        ),
    },
    RefusalCode.DATA_ELSEWHERE: {
        "the writer is dropped": (Edit(COPIED, nodes=("pi2", "pi3")), "move the service: picluster move web --to pi2"),
        "the writer is no candidate": (
            Edit(COPIED, candidates=("pi2", "pi3")),
            "Keep pi1 in `nodes` and among the address's",
        ),
        "the writer is off": (Edit(COPIED, nodes=("pi2", "pi3")).given(off=["pi1"]), "Turn on pi1"),
        "all nodes are new": (Edit(COPIED, nodes=("pi3",)), "First add the new node"),
        "all are new, and the writer is off": (Edit(COPIED, nodes=("pi3",)).given(off=["pi1"]), "To discard that data"),
        "a move from the second node": (Edit(COPIED, volume="files").given(writer="pi2"), "List pi2 first"),
        "the writer loses its disk": (Edit(ON_DISK, disks=()), "Keep the disk A of pi1, or first move"),
        "the voters have new cards": (
            Edit(COPIED, nodes=("pi1", "pi3")).given(writer="pi2", everywhere={"records": {}}),
            "newest data of data is on pi2",
        ),
        "a directory on another Pi": (Edit(PLAIN, nodes=("pi2",)), "List pi1 first in `nodes` and set `keep`"),
        "a directory whose Pi is off": (Edit(PLAIN, nodes=("pi2",)).given(off=["pi1"]), "To discard that data"),
        "copies begin on the wrong Pi": (Edit(PLAIN, keep="10 s", nodes=("pi2", "pi1")), "List pi1 first"),
        "a removed volume returns elsewhere": (Edit(COPIED, nodes=("pi3",)).given(everywhere=REMOVED), "Keep pi1"),
    },
    RefusalCode.NODES_MISSING: {
        "a new address": (Edit(COPIED, address="other").given(off=["pi2"]), "the new address of app needs pi2"),
        "a new unit": (Edit(UNIT, unit="two").given(left_out=["pi2"]), "the new unit of app needs pi2"),
        "a new run": (Edit(PLAIN, run="everywhere").given(left_out=["pi1"]), "the new run mode of app needs pi1"),
        "a new path": (Edit(COPIED, path="/srv/new").given(off=["pi2"]), "when all nodes are reachable"),
        "a move needs every Pi": (Edit(COPIED, volume="files").given(off=["pi3"]), "moving the data of data needs pi3"),
        "a move from a Pi that is off": (Edit(COPIED, volume="files").given(off=["pi1"]), "needs pi1"),
        "the first copy needs every voter": (Edit(PLAIN, keep="10 s", nodes=PAIR).given(off=["pi3"]), "needs pi3"),
        "fewer nodes without a majority": (Edit(COPIED, nodes=("pi1",)).given(off=["pi2", "pi3"]), "needs pi2 and pi3"),
        "fewer nodes without one that stays": (Edit(App(nodes=NAMES), nodes=PAIR).given(off=["pi2"]), "pi3 needs pi2"),
        "a new disk": (Edit(ON_DISK, disks=()).given(writer="pi2", off=["pi1"]), "the new disk of data needs pi1"),
        "a removed volume returns": (Edit(COPIED).given(everywhere=REMOVED, off=["pi2"]), "re-adding data needs pi2"),
        "an interrupted edit": (Edit(COPIED).given(pi1={"journal": JOURNAL}, off=["pi3"]), "interrupted edit needs pi3"),
    },
    RefusalCode.NO_NODE: {
        "no Pi is able": (Edit(PLAIN, memory_mb=99).given(unable=[("pi1", "app")]), "pi1: no /dev/ttyUSB0"),
        "the able one is off": (
            Edit(COPIED, memory_mb=99).given(unable=[("pi1", "app")], off=["pi2"]),
            "pi2: it is not responding",
        ),
        "it is not known to be able": (Edit(PLAIN, memory_mb=99).given(left_out=["pi1"]), "pi1: it is excluded"),
        "a new neighbour needs another Pi": (Edit(PLAIN, more=NEIGHBOUR).given(unable=[("pi1", "hub")]), "for hub, no /dev"),
        "the first node is unable": (Edit(COPIED, volume="files").given(unable=[("pi1", "app")]), "would start on pi1"),
    },
    RefusalCode.MOUNT_POINT: {
        "at the path": (Edit(PLAIN, keep="10 s", nodes=PAIR).given(pi2={"mounts": ["/srv/data"]}), "the data moves with it"),
        "below a new path": (Edit(COPIED, path="/srv/new").given(pi1={"mounts": ["/srv/new/usb"]}), "at /srv/new/usb"),
        "a new volume": (Edit(NO_APP, is_removed=False).given(pi1={"mounts": ["/srv/data"]}), "first copy the files"),
    },
    RefusalCode.PATH_IN_USE: {
        "it has files": (Edit(COPIED, volume="files").given(pi1={"filled": {"/srv/files": 1}}), "not empty on pi1"),
        "inside the old one": (Edit(replace(PLAIN, path="/srv/new/a"), path="/srv/new/a/b"), "one is inside the other"),
        "around the old one": (Edit(replace(PLAIN, path="/srv/new/a"), path="/srv/new"), "one is inside the other"),
    },
    RefusalCode.NO_ROOM: {
        "for file, data and reserve": (Edit(COPIED, volume="files").given(pi1=free(450 * MB - 1)), "needs 450 MB on pi1"),
        "for the second file": (Edit(COPIED, volume="files").given(pi2=free(400 * MB - 1)), "needs 400 MB on pi2"),
        "at the new path": (Edit(PLAIN, path="/srv/new").given(pi1=free(999 * MB, 149 * MB)), "needs 150 MB on pi1"),
        "on the card only": (Edit(COPIED, volume="files").given(pi1=free(MB, 999 * MB)), "on pi1"),
        "in a smaller size": (Edit(COPIED, size_mb=200).given(data_bytes=180 * MB + 1), "Set size_mb = 360"),
        "in a new size": (Edit(GROWING, size_mb=4_000).given(pi1=GROWN, data_bytes=5_000 * MB), "or remove its size limit"),
        "in a mirror without a size": (Edit(GROWING, keep="every write").given(data_bytes=5_000 * MB), "too much for 4.0"),
        "for a grown volume twice": (Edit(GROWING, volume="files").given(data_bytes=5_400 * MB), "needs 12.5 GB on pi1"),
        "for the copy of a grown volume": (
            Edit(GROWING, volume="files").given(data_bytes=1_800 * MB, pi2=free(2_000 * MB)),
            "needs 4.0 GB for its data on pi2",
        ),
        "in a smaller mirror": (Edit(MIRROR, size_mb=200).given(data_bytes=190 * MB), "too much for 200 MB"),
        "in the first copy": (Edit(PLAIN, keep="10 s", nodes=PAIR).given(data_bytes=280 * MB), "too much for 300 MB"),
        "in a new volume": (Edit(NO_APP, is_removed=False).given(pi1={"filled": {"/srv/data": 280 * MB}}), "too much"),
    },
    RefusalCode.FOLDER_CHANGED: {
        "another folder": (Edit(App(folder="/a"), folder="/b"), "sudo cp -a /srv/data/a /srv/data/b"),
        "a folder instead of the whole": (Edit(COPIED, folder="/b"), "an empty folder at /data"),
    },
    RefusalCode.UNCLEAR_RENAME: {
        "two become one": (renamed(["a", "b"], ["new"]), "may be a new name for a or b"),
        "one becomes two": (renamed(["a"], ["new", "files"]), 'set was = "a" in [volumes.new]'),
        "at another path in a container": (renamed(["a:/a"], ["new:/b"], 'image = "db:1"'), 'set was = ""'),
        "only the image is the same": (Edit(COPIED, service="diary", volume="new"), "may be a new name for data"),
        "nothing is the same": (Edit(UNIT, service="diary", unit="two", volume="new"), "may be a new name for data"),
        "a name that no node has": (
            Edit(COPIED, service="diary", volume="new", was="dada"),
            "the data of dada, which no node has",
        ),
    },
    RefusalCode.DATA_MISSING: {
        "snapshots": (Edit(COPIED, volume="files").given(everywhere={"files": {}}), "last on pi1, which no longer has it"),
        "a mirror": (Edit(MIRROR, keep="10 s").given(everywhere={"files": {}}), "picluster recover"),
        "a folder whose disk is not mounted": (
            Edit(PLAIN, path="/srv/new").given(pi1={"needs": {"/srv/data": FolderNeed("id", "/srv")}}),
            "/srv/data on pi1 does not contain data's data",
        ),
    },
    RefusalCode.TWO_VERSIONS: {
        "two files": (Edit(COPIED).given(pi2={"files": {"data.btrfs": 300, "data.drbd": 300}}), "pi2 has data for data"),
        "a directory and snapshots": (Edit(PLAIN).given(pi1={"files": {"data.btrfs": 300}}), 'keep = "10 s" again'),
        "a directory and a mirror": (Edit(PLAIN).given(pi1={"files": {"data.drbd": 300}}), 'keep = "every write" again'),
    },
    RefusalCode.MOVED_IN: {
        "an inventory from before the move": (Edit(COPIED, held=True), "Remove `from` in [apps.app]"),
        "the Pis with its data are off": (Edit(COPIED, held=True).given(off=PAIR), "app already runs on the Pis"),
        "another name for the app": (Edit(COPIED, held=True, service="new"), "new already runs on the Pis"),
        "and for its volume": (
            Edit(COPIED, held=True, service="new", volume="new", was="data"),
            "new already runs on the Pis",
        ),
    },
    RefusalCode.WITH_DOCKER: {
        "another name for an exported app": (
            Edit(COPIED, service="new").given(pi2={"marks": (AppMark("app", AppPlace.GIVEN_AWAY, "old", 1),)}),
            "app was exported to old, and would also run on the Pis as new",
        ),
    },
    RefusalCode.FILE_MISSING: {"no .env": (EditInClone(COPIED), "/clone/.env, which is missing on this machine. Copy it")},
    RefusalCode.EXTERNAL_VOLUME: {"it is new": (EditWithExternalVolume(COPIED), "nas would be a new, empty folder")},
    RefusalCode.OUTDATED_COPY: {"an app is missing": (EditInOldCopy(COPIED), "would remove [services.new]. Bring")},
    RefusalCode.MAJORITY_LOST: {
        "the survivor is on": (NewCards("pi2", "pi3"), "newer than its replica on pi1. To set up the new cards, run"),
        "the survivor is off": (NewCards("pi2", "pi3").given(off=["pi1"]), "only pi1, which did not answer, can tell"),
        "the last old voter is off": (NewCards("pi1", "pi2").given(off=["pi3"]), "only pi3, which did not answer"),
        "a Pi that is off gets no hold": (
            NewCards("pi3").given(off=["pi1"], pi2={"records": {}, "awaited": ("app",)}),
            "pi1 might start it empty",
        ),
    },
    RefusalCode.UNFINISHED: {
        "cut off on a node": (interrupted("switching", "held", "held"), "Change [volumes.data] back to what it was"),
        "cut off between two nodes": (interrupted("switched", "held", "held"), "Change [volumes.data] back to what it was"),
    },
}


@cases("code, edit, told", {f"{code}: {name}": (code, *row) for code, rows in REFUSED.items() for name, row in rows.items()})
def test_an_edit_is_refused(code, edit, told):
    verdict = edit.verdict()
    assert [refusal.code for refusal in verdict.refusals[:1]] == [code]
    assert told in f"{verdict.refusals[0].reason}. {verdict.refusals[0].way}"
    if code is RefusalCode.DATA_ELSEWHERE:
        assert ("discard that data" in verdict.refusals[0].way) is ("discard that data" in told), "only as the last way"
    assert (verdict.stops, verdict.carries, verdict.removed) == ((), (), ())


@cases(
    "edit",
    {
        "one new card": NewCards("pi2"),
        "one new card, and a Pi is off": NewCards("pi2").given(off=["pi1"]),
        "no replica is left": NewCards("pi1", "pi2"),
        "all cards are new": NewCards(*NAMES),
        "no backups": NewCards("pi2", "pi3", more=""),
        "no backups, and a Pi is off": NewCards("pi2", "pi3", more="").given(off=["pi1"]),
        "no other Pi could have written": NewCards("pi2", "pi3", nodes=("pi1",)),
        "the new Pis get their first votes": NewCards("pi2", "pi3", voters=["pi1"]),
        "in a recovery": NewCards("pi2", "pi3", is_recovery=True),
    },
)
def test_new_cards_need_no_recovery_unless_a_replica_could_pass_over_a_backup(edit):
    assert edit.verdict().refusals == ()


def test_each_code_has_a_case_and_a_line_in_the_manual():
    page = (
        (Path(__file__).parents[3] / "docs/reference/edit-rules.md").read_text(encoding="utf-8").partition("## Refusals")[2]
    )
    assert (
        {code for code, rows in REFUSED.items() if rows} == set(RefusalCode) == set(re.findall(r"(?m)^\| `(.+?)` \|", page))
    )


def stops(*services, until=PAIR, copiers=()):
    """These services stop until those nodes have the edit."""
    return set(services), until, list(copiers)


RUNS_ON, MOVES = stops(until=()), stops("app", until=NAMES, copiers=["pi1"])
ACCEPTED = {
    "nothing": (Edit(COPIED).given(off=["pi2", "pi3"]), RUNS_ON),
    "the time in keep": (Edit(COPIED, keep="1 min"), RUNS_ON),
    "a larger size": (Edit(COPIED, size_mb=400), RUNS_ON),
    "the size is deleted": (Edit(COPIED, size_mb=0), RUNS_ON),
    "a size above 4 GB is deleted": (Edit(App(size_mb=8_000), size_mb=0), RUNS_ON),
    "a volume has grown": (Edit(GROWING).given(pi1=GROWN), RUNS_ON),
    "a size above the grown file": (Edit(GROWING, size_mb=7_000).given(pi1=GROWN), RUNS_ON),
    "the former default, below the grown file": (Edit(GROWING, size_mb=4_000).given(pi1=GROWN), MOVES),
    "a grown volume is renamed": (Edit(GROWING, volume="files").given(data_bytes=4_100 * MB), MOVES),
    "much first data": (Edit(PLAIN, keep="10 s", nodes=PAIR, size_mb=0).given(data_bytes=7_000 * MB), RUNS_ON),
    "more nodes": (Edit(COPIED, nodes=NAMES).given(off=["pi3"]), RUNS_ON),
    "fewer nodes, with a majority": (Edit(COPIED, nodes=("pi1",)).given(off=["pi2"]), RUNS_ON),
    "a writer with a new card is dropped": (Edit(COPIED, nodes=("pi2", "pi3")).given(pi1={"files": {}}), RUNS_ON),
    "other candidates": (Edit(COPIED, candidates=("pi1", "pi3")), RUNS_ON),
    "keep is added": (Edit(PLAIN, keep="10 s", nodes=PAIR), RUNS_ON),
    "an empty directory on another Pi": (Edit(PLAIN, nodes=("pi2",)).given(data_bytes=0), RUNS_ON),
    "a directory on the owner's disk": (Edit(PLAIN).given(pi1={"mounts": ["/srv/data"]}), RUNS_ON),
    "a disk inside a running volume": (Edit(COPIED).given(pi1={"mounts": ["/srv/data/usb"]}), RUNS_ON),
    "one Pi is able": (Edit(COPIED, memory_mb=99).given(unable=[("pi1", "app")]), RUNS_ON),
    "no Pi was able before": (Edit(PLAIN, more=NEIGHBOUR).given(unable=[("pi1", "app")]), RUNS_ON),
    "a neighbour that runs nowhere": (Edit(PLAIN, more=NEIGHBOUR).given(unable=[(pi, "hub") for pi in NAMES]), RUNS_ON),
    "a port that nobody gets": (Edit(App(ports=("81",)), ports=("82",), more=ON_PORT_80), RUNS_ON),
    "the address of a service that runs everywhere": (Edit(replace(PLAIN, run="everywhere"), address="other"), RUNS_ON),
    "an uninvolved Pi has an old inventory": (Edit(App(address="other")).given(pi3=KEEP_DROPPED), RUNS_ON),
    "a port that another service gets": (Edit(App(ports=("80",)), ports=("82",), more=ON_PORT_80), stops("app")),
    "the address": (Edit(COPIED, address="other").given(off=["pi3"]), stops("app")),
    "the address and the name": (Edit(COPIED, address="other", service="diary"), stops("app", "diary")),
    "the address and more nodes": (Edit(COPIED, address="other", nodes=NAMES), stops("app", until=NAMES)),
    "the unit": (Edit(UNIT, unit="two"), stops("app")),
    "run": (Edit(PLAIN, run="everywhere"), stops("app", until=("pi1",))),
    "the path of a copied volume": (Edit(COPIED, path="/srv/new"), stops("app")),
    "a Pi has missed a new path": (Edit(App(path="/srv/new")).given(pi2={"inventory": parsed(COPIED.text)}), stops("app")),
    "the path of an empty directory": (Edit(PLAIN, path="/srv/new").given(data_bytes=0), stops("app", until=("pi1",))),
    "the other half of a mirror": (Edit(MIRROR, nodes=("pi1", "pi3")), stops("app", until=("pi1", "pi3"))),
    "keep for two services": (Edit(replace(PLAIN, more=SHARING), keep="10 s", nodes=PAIR), stops("app", "hub", until=NAMES)),
    "taken back before any node has switched": (interrupted("held", "held", "held"), stops("app", until=NAMES)),
    "to a mirror": (Edit(COPIED, keep="every write"), MOVES),
    "from a mirror": (Edit(MIRROR, keep="10 s"), MOVES),
    "keep is removed": (Edit(COPIED, keep="", nodes=("pi1",)), MOVES),
    "the size of a mirror": (Edit(MIRROR, size_mb=400), MOVES),
    "a size that just fits": (Edit(COPIED, size_mb=200).given(data_bytes=180 * MB), MOVES),
    "just enough room": (Edit(COPIED, volume="files").given(pi1=free(450 * MB), pi2=free(400 * MB), pi3=free(0)), MOVES),
    "a volume on a disk needs no file": (Edit(ON_DISK, volume="files").given(pi1=free(150 * MB)), MOVES),
    "from a full card to a disk": (Edit(PLAIN, path="/srv/new").given(pi1=free(0, 150 * MB)), MOVES),
    "the only copy leaves its disk": (Edit(replace(ON_DISK, nodes=("pi1",)), disks=()), MOVES),
    "the new path has only an interrupted copy": (
        Edit(COPIED, volume="files").given(pi1={"filled": {"/srv/files": 1}, "made": ["/srv/files"]}),
        MOVES,
    ),
}


@cases("edit, expected", ACCEPTED)
def test_what_an_edit_stops_and_moves(edit, expected):
    verdict = edit.verdict()
    assert (verdict.refusals, verdict.resumes) == ((), False)
    assert (set(verdict.stops), verdict.nodes, [node for carry in verdict.carries for node in carry.copiers]) == expected


@cases(
    "stages, resumes",
    {
        "no node has switched": (("held", "held"), False),
        "one was switching": (("switching", "held"), True),
        "one has switched": (("switched", "held"), True),
        "the last was switching": (("switched", "switching"), True),
        "all have switched": (("switched", "switched"), False),
    },
)
def test_when_an_interrupted_move_is_half_done(stages, resumes):
    verdict = interrupted(*stages, keep="every write").verdict()
    assert (verdict.resumes, verdict.carries, verdict.stops) == (resumes, (MOVE,), ("app",))


@cases(
    "edit, carried, removed",
    {
        "in the same unit": (renamed(["a", "b"], ["a", "new"]), {"b": "new"}, []),
        "one is only added": (renamed(["a"], ["a", "new"]), {}, []),
        "one is only removed": (renamed(["a", "b"], ["a"]), {}, ["b"]),
        "at the same paths in a container": (
            renamed(["a:/a", "b:/b"], ["new:/b", "files:/a"], 'image = "db:1"'),
            {"a": "files", "b": "new"},
            [],
        ),
        "it is written": (Edit(COPIED, service="diary", volume="new", was="data"), {"data": "new"}, []),
        "a line that is left from an earlier edit": (Edit(COPIED, volume="new", was=""), {"data": "new"}, []),
        "in a unit that becomes a container": (Edit(UNIT, unit="", volume="new"), {"data": "new"}, []),
        "in another service": (Edit(UNIT, service="diary", unit="two", volume="new", was=""), {}, ["data"]),
        "in a renamed service with the same unit": (Edit(UNIT, service="diary", volume="new"), {"data": "new"}, []),
        "at the same path": (Edit(UNIT, service="diary", unit="two", volume="new", path="/srv/data"), {"data": "new"}, []),
    },
)
def test_which_new_volume_is_a_renamed_one(edit, carried, removed):
    verdict = edit.verdict()
    assert {carry.home.volume.name: carry.to.name for carry in verdict.carries} == carried
    assert ([volume.name for volume in verdict.removed], verdict.refusals) == (removed, ())


BACKED_UP = App(more='[backup]\nto = "pi3"\nalso = "/mnt/usb"\ndays = 5')


@cases(
    "edit, notices",
    {
        "nothing": (Edit(BACKED_UP), []),
        "a new volume": (Edit(NO_APP, is_removed=False), ["the new volume data starts empty"]),
        "a new volume with files": (
            Edit(NO_APP, is_removed=False).given(pi1={"filled": {"/srv/data": 1}}),
            ["starts with the contents of /srv/data on pi1"],
        ),
        "keep is added": (Edit(PLAIN, keep="10 s", nodes=PAIR), ["starts with a copy of /srv/data on pi1"]),
        "keep is added again": (Edit(COPIED).given(everywhere=KEEP_DROPPED), ["reverts to the data from when"]),
        "a volume returns": (Edit(COPIED).given(everywhere=REMOVED), ["its earlier data from pi1"]),
        "fewer nodes": (Edit(COPIED, nodes=("pi1",)), [f"The last one stays in {PLACE}/data.btrfs on pi2"]),
        "a disk": (Edit(COPIED, disks=ON_DISK.disks), ["stays on the card of pi1 until you run"]),
        "a disk that was never used": (Edit(ON_DISK, disks=()).given(pi1={"files": {"data.btrfs": 300}}), []),
        "the name of a service": (Edit(COPIED, service="diary"), ["app will be stopped and restarted as diary"]),
        "its name and its unit": (Edit(UNIT, service="diary", unit="two"), ["app will be stopped and restarted as diary"]),
        "a moved directory": (
            Edit(PLAIN, path="/srv/new"),
            ["app stays stopped", "copied to /srv/new. The old files stay in /srv/data on pi1 until"],
        ),
        "a moved volume": (
            Edit(ON_DISK, volume="files"),
            ["app stays stopped", f"volume files. The old files stay in {PLACE}/_set-aside on pi1 and pi2, or _set-aside"],
        ),
        "one of two directories": (
            Edit(App(keep="", run="everywhere"), nodes=("pi1",)).given(pi2={"filled": {"/srv/data": 1}}),
            ["/srv/data on pi2 is kept but no longer used"],
        ),
        "a removal": (
            Edit(ON_DISK, is_removed=True),
            ["data.btrfs on pi2 and the disk A of pi1", "will be stopped and removed"],
        ),
        "a removed directory": (
            Edit(PLAIN, is_removed=True),
            ["Its data stays in /srv/data on pi1", "will be stopped and removed"],
        ),
        "a Pi has missed a new name": (
            Edit(App(service="diary")).given(pi2={"inventory": parsed(COPIED.text)}),
            ["app will be stopped and restarted as diary"],
        ),
        "one of two services of a volume": (Edit(App(more=SHARING), more=""), ["hub will be stopped and removed"]),
        "a size that was never applied": (Edit(COPIED).given(pi1={"files": {"data.btrfs": 500}}), ["stays at 500 MB"]),
        "a removal without data": (Edit(PLAIN, is_removed=True).given(data_bytes=0), ["app will be stopped and removed"]),
    },
)
def test_what_the_owner_will_notice(edit, notices):
    verdict = edit.verdict()
    assert verdict.refusals == ()
    for part, notice in zip(notices, verdict.notices, strict=True):
        assert part in notice


@cases(
    "edit, is_judged, only_by_up",
    {
        "nothing": (Edit(COPIED), False, False),
        "a new address for something else": (Edit(COPIED, addresses=("web", "other", "third")), False, False),
        "backups": (Edit(COPIED, more=BACKED_UP.more), True, False),
        "memory": (Edit(COPIED, memory_mb=99), True, False),
        "ports": (Edit(COPIED, ports=("80",)), True, False),
        "a folder": (Edit(COPIED, folder="/a"), True, False),
        "more nodes": (Edit(COPIED, nodes=NAMES), True, False),
        "a disk": (Edit(COPIED, disks=ON_DISK.disks), True, False),
        "a service without data is removed": (Edit(App(more=NEIGHBOUR), more=""), True, False),
        "a service with data is renamed": (Edit(COPIED, service="diary"), True, True),
        "the unit": (Edit(UNIT, unit="two"), True, True),
        "run": (Edit(PLAIN, run="everywhere"), True, True),
        "the address": (Edit(COPIED, address="other"), True, True),
        "the name of a volume": (Edit(COPIED, volume="files"), True, True),
        "the path": (Edit(COPIED, path="/srv/new"), True, True),
        "to a mirror": (Edit(COPIED, keep="every write"), True, True),
        "a new first node": (Edit(COPIED, nodes=("pi3", *PAIR)), True, True),
        "fewer nodes": (Edit(COPIED, nodes=("pi1",)), True, True),
        "fewer disks": (Edit(ON_DISK, disks=()), True, True),
    },
)
def test_which_edits_are_judged_and_which_only_up_may_send(edit, is_judged, only_by_up):
    before, after = parsed(edit.before.text), parsed(edit.after.text)
    assert (is_edited(after, Holdings(before)), find_service_needing_up(before, after)) == (
        is_judged,
        "app" if only_by_up else "",
    )


@cases(
    "edit, paths",
    {
        "nothing": (Edit(COPIED), set()),
        "the path": (Edit(COPIED, path="/srv/new"), {"/srv/data", "/srv/new", LIVE}),
        "a folder": (
            Edit(COPIED, folder="/b"),
            {"/srv/data", "/srv/data/b", "/srv/data/_layers/app", f"{LIVE}/_layers/app"},
        ),
        "both": (
            Edit(COPIED, path="/srv/new", folder="/b"),
            {"/srv/data", "/srv/data/b", "/srv/new", LIVE, "/srv/new/_layers/app", f"{LIVE}/_layers/app"},
        ),
        "a volume returns": (
            Edit(COPIED, path="/srv/new").given(everywhere=REMOVED),
            {"/srv/data", "/srv/new", LIVE, "/var/lib/picluster-containers/app/data"},
        ),
    },
)
def test_only_directories_that_an_edit_concerns_are_measured(edit, paths):
    now = edit.situation()
    assert set(list_paths_to_measure(now.asked, now.seen)) == paths
