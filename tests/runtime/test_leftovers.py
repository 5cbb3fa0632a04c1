"""What is removed from the layer of a container that has exited before it answered."""

import json
import os
import stat
from contextlib import suppress
from functools import partial

import pytest

from picluster.core.model.service_notes import answer_mark_name
from picluster.runtime.places import ANSWER_MARK
from picluster.runtime.system import program
from picluster.runtime.system.layers.leftovers import remove_leftovers
from picluster.services.logs.program_log import extract_program_lines
from picluster.services.system.answer_marks import mark_answered
from tests.runtime import test_layers
from tests.runtime.test_layers import app  # noqa: F401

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


class TestWithPodman:
    pytestmark = test_layers.pytestmark

    @pytest.mark.parametrize(
        ("ending", "answers", "is_removed"),
        [
            ("exit 1", "never", True),
            ("exit 0", "never", True),
            ("exit 1", "in an earlier run", True),
            ("exit 1", "in this run", False),
            ("exit 137", "never", False),
            ("stop", "never", False),
        ],
    )
    def test_they_go_only_after_an_exit_without_an_answer(self, app, ending, answers, is_removed):
        run = partial(app.run, mounts='"data/photos:/data"', options='"--rm=false"')
        script = app.podman.script
        (run_dir := script.root / "run/picluster").mkdir(parents=True, exist_ok=True)
        if answers == "in an earlier run":
            mark_answered(run_dir, "app")
        line = f"echo 1 >/server.pid; echo 1 >/data/mounted.pid; echo mine >/note; {ending.replace('stop', ':')}"
        with suppress(AssertionError):
            run(line)
        if answers == "in this run":
            mark_answered(run_dir, "app")
        if ending == "stop":
            script.write("run/picluster-container.app", "stopped\n")
        preparations = [["layer", f"{app.volume}/./_layers/app", ""]]
        settings = {"image": app.image, "podman": [], "preparations": preparations, "notes_end": True}
        said = app.podman.run(script.runtime, "clean-up", "app", content=json.dumps(settings).encode())
        assert ("/server.pid" in said) is is_removed
        found = run("cat /note /data/mounted.pid; ls /server.pid 2>/dev/null || :")
        assert found.split() == ["mine", "1", *["/server.pid"] * (not is_removed)]
