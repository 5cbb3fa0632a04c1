"""The layer of a single-instance container in `[services]`, with the real Podman and overlays."""

import os
import tempfile
from pathlib import Path

import pytest

from picluster.core.conditions.reasons import Code, make_reason, parse_reasons
from picluster.runtime.layer_places import LAST_NODE, SET_ASIDE
from tests.podman import input_of, own_podman, unit_of
from tests.runtime.test_layers import pytestmark  # noqa: F401

SECTIONS = """
[addresses.single]
address = "192.168.1.77"
[volumes.data]
nodes = ["pi1", "pi2"]
keep = "10 s"
path = "{place}/volume"
[services.app]
image = "app:1"
address = "single"
command = ["sh", "-e", "/do"]
environment = {{ MODE = "a" }}
volumes = ["{place}/do:/do:ro", "data:/data"]
"""


class Single:
    def __init__(self, podman):
        self.podman = podman
        self.image = podman.image()
        self.sections = SECTIONS.format(place=podman.place)
        self.layers = Path(f"{podman.script.root}{SET_ASIDE}/app")
        (podman.place / "volume").mkdir()
        (podman.place / "volume/rows").touch()

    def run(self, line):
        """Starts the container, which runs the line and ends, and cleans up as its unit does."""
        (self.podman.place / "do").write_text(f"{line}\n")
        status = 0
        try:
            return self.podman.start(self.sections, self.image)
        except AssertionError:
            status = 1
            return None
        finally:
            settings = input_of(self.podman.script.redirect(unit_of(self.sections, self.image))).encode()
            self.podman.run("env", f"EXIT_STATUS={status}", self.podman.script.runtime, "clean-up", "app", content=settings)

    def read_note(self):
        note = self.podman.script.root / "run/picluster-notes/app/note"
        return parse_reasons(note.read_text()) if note.exists() else ()


@pytest.fixture
def single():
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        yield Single(podman)


def test_it_keeps_its_files_until_it_has_run_on_another_pi(single):
    single.run("echo photo >/photo")
    assert single.run("/busybox cat /photo; /busybox ls -A /data") == "photo\nrows\n"
    os.setxattr(single.podman.place / "volume", LAST_NODE.format("app"), b"another")
    assert "set aside" in single.run("test ! -e /photo")
    assert [file.read_text() for file in single.layers.glob("aside-*/files/photo")] == ["photo\n"]


def test_a_layer_that_keeps_it_from_starting_is_skipped_and_kept(single):
    line = "/busybox mkdir /lock; echo started"
    assert [single.run(line) for _ in range(4)] == ["started\n", None, None, "started\n"]
    assert single.read_note() == (make_reason(Code.LAYER_SKIPPED),)
    assert (single.run("/busybox ls -d /lock"), single.read_note()) == ("/lock\n", ())
