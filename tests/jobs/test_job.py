"""One job with GNU parallel, on nodes that cannot be reached."""

import pytest

from picluster.errors import PiclusterError
from picluster.jobs.commands import spread, spread_job
from picluster.jobs.settings import JobSettings
from picluster.jobs.sources import Source, Task
from picluster.jobs.system.node_pool import NodePool, NoNodeError
from tests.needs import need


@pytest.fixture
def nodes():
    def connect(_name, _hear):
        raise PiclusterError("Permission denied")

    made = NodePool(["pi1", "pi2"], "100%", connect)
    made.wait_for_logins()
    yield made
    made.close()


def test_the_cause_is_named_although_all_pieces_fail_between_two_looks(nodes, tmp_path, monkeypatch):
    need("parallel")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(spread_job, "LOOK_S", 60.0)
    settings = JobSettings(in_json=True)
    job = spread_job.Job(settings, Task(str(tmp_path), ["echo"], [Source(("a",))], 1), nodes)
    with pytest.raises(PiclusterError, match=r"pi1: Permission denied\npi2: Permission denied\n.*picluster up"):
        job.run()


def test_a_piece_that_no_node_takes_has_the_cause_of_each(nodes):
    with pytest.raises(NoNodeError, match="pi1: Permission denied; pi2: Permission denied"):
        nodes.acquire_slot(1, "a", not_on=(), rather_not_on=())


def test_a_dry_run_does_not_compute_the_example(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(PiclusterError, match="--example does not support --dry-run"):
        spread.run(spread.SpreadOptions(example=64, dry_run=True))
