"""What the agent is told about the data that is set aside in a folder."""

import json
import stat
from types import SimpleNamespace

import pytest

from picluster.agent.requests import OnlyCopiesKept
from picluster.services.system.only_copies import report_only_copies
from picluster.volumes.system.kept_data import REPEAT_S, OnlyCopyWatch, create_copies_folder


class Watched:
    def __init__(self, top):
        self.folder, self.updates = top / "kept", top / "updates"
        self.folder.mkdir()
        self.reports, self.now_s = [], 0.0
        self.watch = OnlyCopyWatch(
            self.folder, lambda _, kinds: self.reports.append(kinds), lambda: self.now_s, self.updates
        )

    def poll(self, after_s=1.0):
        self.now_s += after_s
        self.reports.clear()
        self.watch.poll()
        return self.reports


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("2026-12-01-031500", "not-copied"),
        ("copy-7-12-3f9a", "not-copied"),
        ("update-20261201", "failed-update"),
        ("rolled-back-20261201", "rolled-back"),
        ("last-seconds-2026-12-01-031500", ""),
        ("last-seconds-copy-7-12-3f9a", ""),
        ("damaged-copy-7-12-3f9a", ""),
        ("before-20261201", ""),
        ("rehearsal", ""),
    ],
)
def test_only_copies_are_reported_until_they_are_deleted(tmp_path, name, kind):
    watched = Watched(tmp_path)
    (watched.folder / name).mkdir()
    assert watched.poll() == [(kind,)] * bool(kind)
    assert watched.poll() == []
    assert watched.poll(REPEAT_S) == [(kind,)] * bool(kind)
    (watched.folder / name).rmdir()
    assert watched.poll() == [()] * bool(kind)
    assert watched.poll(REPEAT_S) == []


def test_the_data_of_a_trial_counts_only_when_its_update_has_ended(tmp_path):
    watched = Watched(tmp_path)
    (record := watched.updates / "wiki/open.json").parent.mkdir(parents=True)
    record.write_text(json.dumps({"id": "20261201"}))
    (watched.folder / "update-20261201").mkdir()
    assert watched.poll() == []
    record.unlink()
    assert watched.poll() == [("failed-update",)]


def test_the_companion_reports_copies_whose_names_alone_it_may_read(tmp_path):
    (tmp_path / "copies/of-0.9.0").mkdir(parents=True)
    create_copies_folder(folder := tmp_path / "copies/wiki")
    (folder / "rolled-back-1").mkdir()
    assert {stat.S_IMODE(path.stat().st_mode) for path in folder.parent.iterdir()} == {0o744}
    requests = []
    agent = SimpleNamespace(ended=False, ask=requests.append, rest=lambda _s: setattr(agent, "ended", True))
    report_only_copies(["wiki", "never-updated"], agent, folder.parent)
    assert requests == [OnlyCopiesKept("wiki", str(folder), ("rolled-back",))]
