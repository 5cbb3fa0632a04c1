"""What is removed from the layer of a container that has failed to start."""

import json
import os
import shutil
import stat
import time
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

from picluster.core.model.service_notes import answer_mark_name
from picluster.provision.remote.node import Node
from picluster.runtime.places import ANSWER_MARK, RUN_BEGAN, SILENCE_MARK
from picluster.runtime.system import program
from picluster.runtime.system.layers.leftovers import remove_leftovers
from picluster.services.layers.remote.kept_layers import find_layers, stage_files
from picluster.services.logs.program_log import extract_program_lines
from picluster.services.system.answer_marks import mark_answered
from tests.runtime import test_layers
from tests.runtime.test_layers import app  # noqa: F401
from tests.support.tables import cases

# ruff: noqa: F811, S108

REMOVED = {
    "/app/tmp/pids/server.pid": b"1",
    "/run/nginx.pid": b"4194304\n",
    "/var/run/dbus/pid": b"7\n",
    "/data/.pid": b"7\r\n",
    "/run/app/app.lock": b"12\n",
    "/tmp/.X99-lock": b"        23\n",
    "/var/lock/LCK..ttyUSB0": b"        23\n",
    "/srv/a\nline/\udcff.pid": b"7",
    "/tmp/mysql.sock": stat.S_IFSOCK,
    "/home/app/control": stat.S_IFSOCK,
}
KEPT = {
    "/var/lib/postgresql/postmaster.pid": b"1\n/var/lib/postgresql\n1767614400\n",
    "/app/empty.pid": b"",
    "/app/zero.pid": b"0",
    "/app/gains.pid": b"1.5",
    "/app/serial.pid": b"4194305",
    "/app/two.pid": b"1 2",
    "/app/long.pid": b"1" + b" " * 40 + b"more",
    "/app/folder.pid/counter": b"7",
    "/app/rapid": b"7",
    "/app/server.pid.old": b"7",
    "/app/install.lock": b"1",
    "/running/app.lock": b"7",
    "/app/tmp/app.lock": b"7",
    "/tmp/installed.lock": b"",
    "/tmp/composer.lock": b"{}",
    "/tmp/block": b"7",
    "/run/counter": b"7",
    "/run/pipe.pid": stat.S_IFIFO,
}


def write(root, files):
    for path, content in files.items():
        (file := root / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, bytes):
            file.write_bytes(content)
        else:
            os.mknod(file, content | 0o600)


def list_files(root):
    return {f"{folder[len(str(root)) :]}/{name}" for folder, _, names in os.walk(root) for name in names}


def test_only_what_names_a_dead_process_goes_and_each_removal_is_logged(tmp_path, capfd):
    write(files := tmp_path / "_layers/app/current/files", REMOVED | KEPT)
    remove_leftovers("app", f"{tmp_path}/./_layers/app")
    assert list_files(files) == set(KEPT)
    lines = capfd.readouterr().out.splitlines()
    assert len(lines) == len(REMOVED)
    assert [path for path in REMOVED if not any(repr(path) in line for line in lines)] == []
    journal = [f"1.5 picluster-runtime[7]: {line}" for line in ("no database", *lines)]
    assert extract_program_lines(journal) == ["no database"], "they do not hide why it has exited"


def test_what_was_removed_is_listed_and_can_be_restored(tmp_path):
    numbers = {"/app/state/next.pid": b"4711\n", "/app/patients/17/pid": b"88213"}
    write(files := tmp_path / "srv/_layers/app/current/files", numbers)
    (files / "app/patients").chmod(0o710)
    remove_leftovers("app", f"{tmp_path}/srv/./_layers/app")
    shutil.rmtree(files / "app")
    for _ in range(3):  # the starts that fail next
        write(files, {"/app/state/next.pid": b"1000\n"})
        remove_leftovers("app", f"{tmp_path}/srv/./_layers/app")
    node, folder = Node(tmp_path), "/_layers/app/current/files"
    pieces = list(find_layers(node, ["/srv"], {"app": {"/": folder}}))
    assert len(pieces) == 2, "a crash loop adds only one"
    [piece] = (piece for piece in pieces if Path(piece.files, "app/patients").exists())
    stage_files(node, piece, staged := tmp_path / "srv/staged", {"/": folder}, [folder], "/")
    assert {path: (staged / f"0{path}").read_bytes() for path in numbers} == numbers
    assert stat.S_IMODE((staged / "0/app/patients").stat().st_mode) == 0o710


@pytest.mark.parametrize("link", ["_layers", "_layers/app", "_layers/app/current", "_layers/app/current/files", "run"])
def test_no_link_leads_out_of_the_layer(tmp_path, link):
    path = "_layers/app/current/files/run"
    link = path if link == "run" else link
    write(outside := tmp_path / "outside", {f"/{path}/app.pid": b"7", f"/{path}/app.sock": stat.S_IFSOCK})
    (tmp_path / link).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / link).symlink_to(outside / link)
    remove_leftovers("app", f"{tmp_path}/./_layers/app")
    assert len(list_files(outside)) == 2


def test_links_mounts_and_other_layers_stay(tmp_path):
    others = ("/data", "/_layers/app/aside-1/files", "/_layers/app/old-a-b/files", "/_layers/db/current/files")
    write(tmp_path, {f"{folder}/app.pid": b"7" for folder in others})
    (files := tmp_path / "_layers/app/current/files").mkdir(parents=True)
    (files / "link.pid").symlink_to(tmp_path / "data/app.pid")
    before = list_files(tmp_path)
    remove_leftovers("app", f"{tmp_path}/./_layers/app")
    assert list_files(tmp_path) == before


def test_a_copy_that_is_started_only_once_loses_the_same_files(tmp_path, capfd, monkeypatch):
    monkeypatch.setattr(os, "umask", lambda _mask: 0)
    write(files := tmp_path / "_layers/app/current/files", REMOVED | KEPT)
    assert program.main(["tidy-copy", "app", f"{tmp_path}/./_layers/app"]) == 0
    assert (list_files(files), capfd.readouterr().out.count("on a copy")) == (set(KEPT), len(REMOVED))


def test_the_runtime_looks_for_the_mark_that_a_check_leaves():
    assert ANSWER_MARK.format("app") == f"/run/picluster/{answer_mark_name('app')}"


def test_a_failed_check_has_its_mark_too():
    assert SILENCE_MARK.format("app") == f"/run/picluster/{answer_mark_name('app', has_answered=False)}"


PORT = {"ports": [[80, 80, 1, "tcp", ""]]}


class TestWithPodman:
    pytestmark = test_layers.pytestmark

    @cases(
        "ending, run_s, more, probe, is_removed",
        {
            "a worker fails at once": ("exit 1", 0, {}, "", True),
            "a worker crashes later": ("exit 1", 15, {}, "", False),
            "a job has done its work": ("exit 0", 0, {}, "", False),
            "a server gives up quietly": ("exit 0", 0, PORT, "", True),
            "a slow server fails": ("exit 1", 15, PORT, "", True),
            "a slow server in the node's network fails": ("exit 1", 15, {}, "fails", True),
            "its port is never used, and it crashes later": ("exit 1", 70, PORT, "fails", False),
            "it has answered in an earlier run": ("exit 1", 0, PORT, "passed earlier", True),
            "it has answered": ("exit 1", 0, PORT, "passes", False),
            "it is killed": ("exit 137", 0, {}, "", False),
            "it is stopped": ("stop", 0, PORT, "", False),
        },
    )
    def test_they_go_only_after_a_start_that_fails(self, app, ending, run_s, more, probe, is_removed):
        run = partial(app.run, mounts='"data/photos:/data"', options='"--rm=false"')
        script = app.podman.script
        (run_dir := script.root / "run/picluster").mkdir(parents=True, exist_ok=True)
        if probe == "passed earlier":
            mark_answered(run_dir, "app")
        line = f"echo 1 >/server.pid; echo 1 >/data/mounted.pid; echo mine >/note; {ending.replace('stop', ':')}"
        with suppress(AssertionError):
            run(line)
        if probe in ("passes", "fails"):
            mark_answered(run_dir, "app", has_answered=probe == "passes")
        if ending == "stop":
            script.write("run/picluster-container.app", "stopped\n")
        now_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
        script.write(RUN_BEGAN.format("app")[1:], str(now_ns - run_s * 10**9))
        layer = [f"{app.volume}/./_layers/app", ""]
        settings = {"image": app.image, "podman": "podman", "layer": layer, "notes_end": True, "start_s": 60, **more}
        said = app.podman.run(script.runtime, "clean-up", "app", content=json.dumps(settings).encode())
        assert ("/server.pid" in said) is is_removed
        found = run("cat /note /data/mounted.pid; ls /server.pid 2>/dev/null || :")
        assert found.split() == ["mine", "1", *["/server.pid"] * (not is_removed)]
