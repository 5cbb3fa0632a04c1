"""Plugs are pulled, and `up` is killed, in each step of a deployment that runs beside another, while a visitor writes."""

import json
import signal
import subprocess
import sys
from contextlib import contextmanager

from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.reports import list_events
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry
from tests.machines.support.plans import list_planned_changes

ADDRESS = "10.77.0.61"
PIS = ("pi1", "pi2")
APP = f"""[apps.book]
compose = "book"
address = "{ADDRESS}"
nodes = ["pi1", "pi2"]
keep = "4 s"
services.web.watch_s = 12
"""
COMPOSE = 'services:\n  web:\n    build: .\n    restart: always\n    ports: ["8080:8080"]\n    volumes: ["./data:/data"]\n'
DOCKERFILE = f'FROM 127.0.0.1:{PORT}/plain:1\nCOPY --chmod=755 start sign /www/cgi-bin/\nCMD ["sh", "/www/cgi-bin/start"]\n'
START = """{first}
echo {version} >>/data/versions
{migration}
VERSION={version} httpd -p 8080 -h /www
trap 'exit 0' TERM
until [ -e /data/crash ]; do sleep 1 & wait; done
exit 1
"""
SIGN = """#!/bin/sh
echo $QUERY_STRING >>/data/notes && busybox sync /data/notes && echo && echo $QUERY_STRING $VERSION $(cat /data/versions)
"""
VISITOR = f"""
import contextlib, http.client, itertools, time
for note in itertools.count():
    time.sleep(0.3)
    with contextlib.suppress(OSError, http.client.HTTPException):
        connection = http.client.HTTPConnection("{ADDRESS}", 8080, timeout=3)
        connection.request("GET", f"/cgi-bin/sign?note{{note}}")
        if (answer := connection.getresponse().read().decode()).startswith("note"):
            print(answer.strip(), flush=True)
"""
SLOW_PODMAN = """#!/bin/sh
while [ "$1" = pull ] && [ -e /run/slow ]; do touch /run/loading; sleep 0.2; done
exec /usr/bin/podman "$@"
"""
"""Stands for an image that takes long to arrive."""


class Book:
    def __init__(self, stage):
        self.stage = stage
        self.folder = stage.desk / "book"
        self.log = stage.world.directory / "answers"
        self.folder.mkdir()
        for name, text in (("compose.yml", COMPOSE), ("Dockerfile", DOCKERFILE), ("sign", SIGN)):
            (self.folder / name).write_text(text)

    def edit(self, version, first="", migration=""):
        print(f"version {version}", flush=True)
        (self.folder / "start").write_text(START.format(version=version, first=first, migration=migration))

    @contextmanager
    def visited(self):
        with self.log.open("w") as log, self.stage.world.controller.enter():
            visitor = subprocess.Popen([sys.executable, "-c", VISITOR], stdout=log)
        try:
            yield
        finally:
            visitor.kill()
            visitor.wait()

    @property
    def answers(self):
        """Each has the confirmed note, the version that answered, and the versions that have started on its data."""
        return [line.split() for line in self.log.read_text().split("\n")[:-1]]

    def await_version(self, version):
        known = len(self.answers)
        self.stage.until(
            lambda: str(version) in [one[1] for one in self.answers[known:]], f"version {version} answers", 120.0
        )

    def find_roles(self):
        """Return the holder and its successor, once that could take over."""
        holder = self.stage.settled("book-web", most_s=150.0).find_address("book").holder
        return holder, next(name for name in PIS if name != holder)

    def list_undos(self, text):
        """Return the reason of each undo with this text, which says whether the owner has seen it at the terminal."""
        return [event.get("reason") or "" for event in list_events(self.stage, "update-undone") if text in event["text"]]

    @contextmanager
    def loading(self, version):
        """`up` has got so far that the holder has rehearsed the version, while the successor still loads it."""
        holder, successor = self.find_roles()
        slow, loading = map(self.stage.pi(successor).host_path_of, ("/run/slow", "/run/loading"))
        loading.unlink(missing_ok=True)
        slow.touch()
        self.edit(version)
        with self.stage.begun("up", "--yes", "--verbose") as command:
            assert self.stage.says(command, f"{holder}: waiting until the other Pis")
            self.stage.until(loading.exists, "the successor loads the image", 60.0)
            assert str(version) not in [one[1] for one in self.answers]
            yield command, holder, successor, slow

    @contextmanager
    def watching(self, version):
        """`up` has said that the version is live."""
        holder, _ = self.find_roles()
        self.edit(version)
        with self.stage.begun("up", "--yes") as command:
            assert self.stage.says(command, r"^book is live at \S+:8080")
            self.await_version(version)
            yield command, holder

    def check_writes(self):
        """Each version ran on data that no later one had touched. Each note is in the data, or in a copy that is named."""
        answers = self.answers
        for _, version, *started in answers:
            assert started[-1] == version == max(started, key=int), (version, started)
        holder, _ = self.find_roles()
        places = [(holder, "/srv/book")]
        places += [
            (one["node"], one["place"])
            for one in json.loads(self.stage.picluster("services", "kept", "--json").text)["kept"]
        ]
        read = 'find "$0" -name notes -exec cat {} +'
        found = {note for node, path in places for note in self.stage.pi(node).run("sh", "-c", read, path).split()}
        assert {one[0] for one in answers} - found == set(), places


def refuse_broken_versions(stage, book):
    for version, fault, line in (
        (91, {"first": "if then"}, "syntax error"),
        (92, {"migration": "echo no such column; exit 3"}, "no such column"),
    ):
        book.edit(version, **fault)
        screen = stage.picluster("up", "--yes", code=1, most_s=180.0).screen
        assert (screen.count(line), "doctor" in screen) == (1, False)
    assert {word for answer in book.answers for word in answer[1:]} == {"1"}
    assert book.list_undos("rehearsal") == ["seen", "seen"]


def interrupt_the_transfer(stage, book):
    with book.loading(3) as (command, _, _, slow):
        command.kill()
        slow.unlink()
    book.await_version(1)
    with book.loading(4) as (command, holder, _, slow):
        stage.world.cut(holder)
        slow.unlink()
        book.await_version(1)
    stage.world.plug(holder)
    with book.loading(5) as (command, _, successor, _):
        stage.world.cut(successor)
        assert stage.ended(command, 240.0) == 1
    book.await_version(5)
    stage.world.plug(successor)
    stage.until(lambda: stage.picluster("up", "--yes", code=None, most_s=180.0).code == 0, "the successor catches up", 120.0)
    assert {"3", "4"}.isdisjoint(answer[1] for answer in book.answers)


def interrupt_the_watch(stage, book):
    with book.watching(6) as (command, _):
        command.kill()
    markers = [stage.pi(name).host_path_of("/var/lib/picluster/updates") for name in PIS]
    stage.until(lambda: not any(any(place.glob("*.open")) for place in markers), "both Pis have concluded", 90.0)
    assert [change for change in list_planned_changes(stage) if "old images" not in change] == []
    with book.watching(7) as (command, holder):
        stage.world.cut(holder)
        book.await_version(6)
    stage.world.plug(holder)
    with book.watching(8) as (command, holder):
        command.send_signal(signal.SIGINT)
        stage.pi(holder).run("touch", "/srv/book/data/crash")
        assert stage.says(command, "the Pis finish the update of book by themselves")
    book.await_version(6)
    stage.until(lambda: book.list_undos("was rolled back") == [""], "the undo is one for the phone", 60.0)
    with book.watching(9) as (command, _):
        command.kill()
    book.edit(10)
    said = stage.picluster("up", "--yes", most_s=180.0)
    assert " s left" in said.text
    assert len([line for line in said.screen.splitlines() if line and "backup" not in line]) <= 8, said.screen
    book.await_version(10)
    assert book.answers[-1][-2:] == ["9", "10"]
    assert list_planned_changes(stage) == []


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_one_version_runs_on_its_own_data_and_no_write_is_lost_unnamed(stage):
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a run in the background would pass on that it ignores it
    _, inventory, base = begin(stage)
    inventory.write_text(base + APP)
    book = Book(stage)
    book.edit(1)
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage), book.visited():
        stage.picluster("up", "--yes", most_s=400.0)
        for name in PIS:
            install = 'printf %s "$1" >"$0" && chmod +x "$0" && sync "$0" "${0%/*}"'
            stage.pi(name).run("sh", "-c", install, "/usr/local/bin/podman", SLOW_PODMAN)
        for part in (refuse_broken_versions, interrupt_the_transfer, interrupt_the_watch):
            part(stage, book)
            book.check_writes()
