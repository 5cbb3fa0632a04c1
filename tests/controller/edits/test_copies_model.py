"""Two computers and a CI job share an inventory through git, and copy their secrets by hand.

The oracle knows which change each copy descends from. The folders and records are real; the Pis are only their records.
"""

import json
import random
import shutil
from dataclasses import asdict

import pytest

from picluster.controller.edits.outdated_copies import MOST_COPIES, AppliedSettings, IfOutdated, read_applied_settings
from picluster.controller.plan.commands import local_copy
from picluster.controller.plan.commands.local_copy import APPLIED, LocalFolder
from picluster.provision.node_context import Material
from picluster.provision.secrets import Secrets
from tests.controller.edits.house import App, parsed
from tests.support.seeds import seeds

KEYS = ("a", "b", "c")
INVENTORY = parsed(App().text)


class Copy:
    def __init__(self, pis, folder, host):
        self.pis, self.folder, self.host, self.is_ci = pis, folder, host, False
        self.values = {}
        self.secrets.mkdir(parents=True)
        (self.secrets / "controller").write_text("key")

    @property
    def secrets(self):
        return self.folder / "home.secrets"

    def take_secrets(self, other):
        shutil.rmtree(self.secrets)
        shutil.copytree(other.secrets, self.secrets)

    def up(self, if_outdated=IfOutdated.STOP, *, dry_run=False):
        """Returns whether the run is allowed."""
        self.pis.monkeypatch.setenv("CI", "true" * self.is_ci)
        self.pis.monkeypatch.setattr(local_copy, "identify_controller", lambda: f"owner@{self.host}")
        text = "".join(["[failover]\nfixed = 1\n", *(f"{key} = {value}\n" for key, value in self.values.items())]).encode()
        folder = LocalFolder(Secrets(self.secrets), INVENTORY, text, Material(b"", text, "", {}, ""), dict, if_outdated)
        copy = folder.read()
        newest = copy.choose_newest([read_applied_settings(self.pis.record)])
        if copy.describe_undoing(newest):
            return False
        if not dry_run:
            for_nodes, for_copy = copy.build_records(newest)
            self.pis.record, self.pis.values = json.dumps(asdict(for_nodes)), dict(self.values)
            folder.store(for_copy)
        return True


class Pis:
    def __init__(self, root, monkeypatch):
        self.monkeypatch, self.record, self.values, self._root = monkeypatch, "", {}, root
        self.desk, self.laptop, self.vault = map(self.make_copy, ("desk", "laptop", "vault"))
        self.desk.values = {"a": 0, "b": 0}
        assert self.desk.up()
        for other in (self.laptop, self.vault):
            other.take_secrets(self.desk)
            other.values = dict(self.values)
        self._job = self.make_copy("job")
        self._job.is_ci = True

    def make_copy(self, name):
        return Copy(self, self._root / name, name)

    def start_job(self, values):
        """On a new machine each time, with the stored secrets."""
        self._job.take_secrets(self.vault)
        self._job.values, self._job.host = dict(values), f"{self._job.host}x"
        return self._job


@pytest.fixture
def pis(tmp_path, monkeypatch):
    return Pis(tmp_path, monkeypatch)


def write_as_earlier_release(text):
    return json.dumps({key: json.loads(text)[key] for key in ("serial", "who", "when", "digests")})


class Oracle:
    """What one copy has really had."""

    def __init__(self, values, record, *, has_run):
        self.pulled = dict(values)
        self.applied = dict(values) if has_run else None
        """What the Pis had after its last run."""
        self.record = record
        """The copy that wrote the record in its secrets, and what the Pis had then."""

    def list_missed(self, keys, installed):
        had = (self.pulled, self.pulled if self.applied is None else self.applied)
        return [key for key in keys if all(values.get(key) != installed.get(key) for values in had)]


@pytest.mark.parametrize("seed", seeds(60, quick=12))
def test_no_change_is_undone_unseen_and_no_copy_is_stopped_by_its_own(pis, seed):
    chance = random.Random(seed)
    job = pis.start_job(pis.values)
    first_record = (pis.desk, dict(pis.values))
    oracles = {copy: Oracle(pis.values, first_record, has_run=copy is pis.desk) for copy in (pis.desk, pis.laptop, job)}
    history = {key: [None, pis.values.get(key)] for key in KEYS}
    copy, up_to_date = pis.desk, {pis.desk}
    for step in range(1, 60):
        copy = chance.choice([copy, *oracles])
        oracle, before = oracles[copy], dict(pis.values)
        if copy is job:
            pis.start_job(job.values)
            oracle.record = first_record
        elif chance.random() < 0.3:
            copy.take_secrets(other := pis.laptop if copy is pis.desk else pis.desk)
            oracle.record = oracles[other].record
        if chance.random() < 0.5:
            copy.values, oracle.pulled = dict(before), before
        if chance.random() < 0.7:
            key = chance.choice(KEYS)
            value = chance.choice((step, step, None, chance.choice(history[key])))
            copy.values = {name: one for name, one in {**copy.values, key: value}.items() if one is not None}
        changed = [key for key in KEYS if copy.values.get(key) != before.get(key)]
        writer, recorded = oracle.record
        is_allowed = copy.up(dry_run=True)
        for key in oracle.list_missed(changed, before) if is_allowed else ():
            is_in_record = recorded.get(key) == before.get(key)
            if not (is_in_record and writer is copy):
                assert copy.values.get(key) not in history[key], f"step {step} takes {key} back"
                assert is_in_record or oracle.applied is None, f"step {step} overwrites {key}"
        looks_restored = writer is copy and recorded != oracle.applied
        assert is_allowed or (changed and (copy not in up_to_date or looks_restored)), f"step {step} is a false alarm"
        if chance.random() < (0.8 if is_allowed else 0.3):
            assert copy.up(IfOutdated.STOP if is_allowed else IfOutdated.OVERWRITE)
            up_to_date = {copy} if changed else {copy, *up_to_date}
            oracle.pulled = oracle.applied = dict(pis.values)
            oracle.record = (copy, dict(pis.values))
            for key in KEYS:
                history[key].append(pis.values.get(key))


def test_a_ci_job_may_add_change_take_back_and_remove(pis):
    for values in ({"a": 1}, {"a": 2}, {"a": 1}, {"a": 1, "c": 1}, {"a": 1}):
        assert pis.start_job({"b": 0, **values}).up()
    assert not pis.desk.up()


def test_a_ci_job_does_not_undo_what_a_computer_has_not_committed(pis):
    assert pis.start_job(pis.values).up()
    pis.desk.values["a"] = 1
    assert pis.desk.up()
    assert not pis.start_job({"a": 0, "b": 1}).up()
    assert not pis.start_job({"a": 2, "b": 1}).up()
    assert pis.start_job({"a": 1, "b": 1}).up()


def test_a_folder_from_an_old_backup_is_outdated_even_in_its_old_place(pis):
    pis.desk.values["c"] = 1
    assert pis.desk.up()
    pis.desk.take_secrets(pis.vault)
    del pis.desk.values["c"]
    assert not pis.desk.up()


@pytest.mark.parametrize("edit", [{}, {"a": 1}])
def test_a_folder_from_a_backup_has_missed_nothing_if_all_cards_are_new(pis, edit):
    restored = AppliedSettings(digests=read_applied_settings(pis.record).digests)
    local_copy._store_last(Secrets(pis.laptop.secrets), restored)
    pis.record = ""
    pis.laptop.values |= edit
    assert pis.laptop.up(IfOutdated.CONTINUE)
    assert read_applied_settings(pis.record).who == "owner@laptop"
    pis.laptop.values["b"] = 1
    assert pis.laptop.up()


@pytest.mark.parametrize("change", ["moved", "renamed"])
def test_a_copy_stays_itself_if_its_folder_is_moved_or_its_computer_is_renamed(pis, change):
    if change == "moved":
        pis.desk.folder = pis.desk.folder.rename(pis.desk.folder.with_name("elsewhere"))
    else:
        pis.desk.host = "desk.local"
    del pis.desk.values["a"]
    assert pis.desk.up()


def test_the_records_of_0_8_0_still_count(pis):
    pis.desk.values = {"a": 1, "b": 0}
    assert pis.desk.up()
    pis.record = write_as_earlier_release(pis.record)
    for copy in (pis.desk, pis.laptop, pis.vault):
        (copy.secrets / APPLIED).write_text(write_as_earlier_release((copy.secrets / APPLIED).read_text()))
    assert not pis.laptop.up()
    pis.desk.values = {"a": 0}
    assert pis.desk.up()
    assert not pis.laptop.up(), "it would bring b back"
    assert all(pis.start_job(values).up() for values in ({"a": 0}, {"a": 2}, {"a": 3}, {}))


def test_many_jobs_neither_fill_the_record_nor_lock_the_owner_out(pis):
    for number in range(2 * MOST_COPIES):
        job = pis.make_copy(f"job{number}")
        job.take_secrets(pis.vault)
        job.values = {"a": number + 1, "b": 0}
        assert job.up()
    assert len(read_applied_settings(pis.record).copies) == MOST_COPIES
    pis.desk.values = {"a": pis.values["a"]}
    assert pis.desk.up()
