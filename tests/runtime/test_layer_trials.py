"""A model of a container's life on real folders, in which the power may go after any step of a trial."""

import tempfile
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest

from picluster.runtime.rules.layer_trials import plan_begin, plan_end, plan_pass
from picluster.runtime.system.layers.trials import apply_steps, begin_layer
from picluster.volumes.layers.system.databases import find_database

TIME = "2027-01-04-120000"
"""A Pi without a clock may see the same time twice."""


class PowerCutError(Exception):
    pass


class Container:
    """It refuses to start while its pid file exists, or while something else `is_wrong`. Each run writes a file."""

    def __init__(self, layers, cuts):
        self.layers, self.cuts = layers, cuts
        self.is_wrong = False
        self.written, self.served = set(), set()
        self.steps = 0
        apply_steps(str(layers), [("create", "current", "key")])

    def step(self):
        self.steps += 1
        if self.cuts(self.steps):
            raise PowerCutError

    def apply(self, steps):
        for step in steps:
            self.step()
            if step.action == "create":
                begin_layer(str(self.layers), step.argument)
                self.step()
            apply_steps(str(self.layers), [step])
        self.step()

    def start(self, *, is_trial):
        """Returns whether it runs."""
        self.apply(plan_end(self.list_layers(), TIME, has_failed=False))
        self.apply(plan_begin("key") if is_trial else ())
        files = self.layers / ("trial" if is_trial else "current") / "files"
        (files / (note := f"note-{len(self.written)}")).touch()
        self.written.add(note)
        self.step()
        if self.is_wrong or (files / "pid").exists():
            self.apply(plan_end(self.list_layers(), TIME, has_failed=True))
            return False
        (files / "pid").touch()
        self.served.add(note)
        self.apply(plan_pass(self.list_layers(), "crashes", TIME) if is_trial else ())
        return True

    def boot(self):
        """As the executor starts it. Returns whether it runs."""
        with suppress(PowerCutError):
            return any(self.start(is_trial=number == 2) for number in range(4))
        return False

    def list_layers(self):
        return [path.name for path in self.layers.iterdir()]

    def list_notes(self, layer="*"):
        return sorted(file.name for file in self.layers.glob(f"{layer}/files/note-*"))

    def check(self):
        assert self.list_notes() == sorted(self.written), "no file is lost, or there twice"
        assert self.served.isdisjoint(self.list_notes("old-*")), "an update would delete what clients have written"
        assert {"current", "trial"} & set(self.list_layers())
        if (link := self.layers / "current/replaces").is_symlink():
            aside = self.layers / link.readlink()
            assert (aside / "files/pid").exists()
            assert str((aside / "reason").readlink()) == "crashes"


@pytest.fixture
def layers():
    memory = Path("/dev/shm")  # noqa: S108  each step syncs the whole file system
    with tempfile.TemporaryDirectory(dir=memory if memory.is_dir() else None) as folder:
        yield Path(folder)


@pytest.mark.parametrize("is_wrong", [False, True])
@pytest.mark.parametrize("cut", range(1, 26))
def test_a_power_cut_at_any_step_ends_as_none_would(layers, cut, is_wrong):
    container = Container(layers, lambda _step: False)
    assert container.boot()
    container.is_wrong, container.steps, container.cuts = is_wrong, 0, lambda step: step == cut
    runs = container.boot()
    container.check()
    assert (runs or container.boot()) is not is_wrong
    container.check()
    assert "trial" not in container.list_layers()
    assert ("note-0" in container.list_notes("current")) is is_wrong
    assert (layers / "current/replaces").is_symlink() is not is_wrong


def test_the_cuts_cover_every_step(layers):
    for is_wrong in (False, True):
        container = Container(Path(tempfile.mkdtemp(dir=layers)), lambda _step: False)
        container.boot()
        container.is_wrong, container.steps = is_wrong, 0
        container.boot()
        assert 15 < container.steps <= 25


@pytest.mark.parametrize("seed", range(20))
def test_a_life_with_power_cuts_and_other_faults(layers, seed):
    random = Random(seed)
    container = Container(layers, lambda _step: random.random() < 0.08)
    for _ in range(15):
        container.is_wrong = random.random() < 0.3
        before = container.list_notes("current")
        was_sound = not (layers / "current/files/pid").exists()
        runs = container.boot()
        container.check()
        if container.is_wrong or was_sound:
            assert set(before) <= set(container.list_notes("current")), "only a broken layer is replaced"
        if runs and random.random() < 0.4:
            (layers / "current/files/pid").unlink()  # a stop
    container.is_wrong, container.cuts = False, lambda _step: False
    assert container.boot()
    container.check()


@pytest.mark.parametrize(
    ("path", "content", "is_database"),
    [
        ("/app/storage/production.sqlite3", b"1", True),
        ("/app/state", b"SQLite format 3\0".ljust(4_096), True),
        ("/var/lib/postgresql/17/PG_VERSION", b"17", True),
        ("/var/lib/mysql/ibdata1", b"1", True),
        ("/data/dump.rdb", b"1", True),
        ("/data/level/000003.log", b"1", True),
        ("/app/notes.db-wal", b"1", True),
        ("/app/mounted.db", b"", False),
        ("/app/photo", b"1" * 4_096, False),
        ("/var/cache/man/index.db", b"1", False),
        ("/app/tmp/pids/server.pid", b"1", False),
    ],
)
def test_what_counts_as_a_database(tmp_path, path, content, is_database):
    (file := tmp_path / f"files{path}").parent.mkdir(parents=True)
    file.write_bytes(content)
    (tmp_path / "outside.db").write_text("1")
    (tmp_path / "files/link").symlink_to(tmp_path)
    assert find_database(str(tmp_path / "files")) == path * is_database
