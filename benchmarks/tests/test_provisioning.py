"""The provisioning benchmark as far as it goes without nodes: the job, the scripts, and how a run is measured."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from benchmarks.provisioning.contest import Contest, merged
from benchmarks.provisioning.contestants import CONTESTANTS, PEERS, Contestant, contestant, versions
from benchmarks.provisioning.floor import CHECK, assignments, main
from benchmarks.provisioning.hosts import KNOWN_HOSTS, Host, hosts_from
from benchmarks.provisioning.job import STEPS, write_job
from benchmarks.provisioning.runner import measure
from benchmarks.provisioning.values import values_of
from benchmarks.results import Finding, Results
from picluster.provision.trust.known_hosts import KnownHosts
from tests.needs import need

pytestmark = pytest.mark.scenario

HANDLERS = {"sshd_live"}
"""Steps that follow from another one, and that no check can see by themselves."""
HOST_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f"


@pytest.fixture
def hosts(tmp_path: Path) -> list[Host]:
    private, known = tmp_path / "key", tmp_path / "known_hosts"
    known.write_text("".join(f"192.0.2.{number} {HOST_KEY}\n" for number in (1, 2)), encoding="ascii")
    return [Host(f"pi{number}", f"192.0.2.{number}", "pi", private, known) for number in (1, 2)]


@pytest.fixture
def job(tmp_path: Path, hosts: list[Host]) -> Path:
    directory = tmp_path / "job"
    write_job(directory, hosts)
    return directory


def test_the_job_is_the_same_each_time_and_keeps_its_secrets(tmp_path: Path, job: Path, hosts: list[Host]) -> None:
    write_job(tmp_path / "again", hosts)
    for path in filter(Path.is_file, job.rglob("*")):
        assert path.read_bytes() == (tmp_path / "again" / path.relative_to(job)).read_bytes()
        assert path.stat().st_mode & 0o077 == 0
    assert hosts_from(job / "hosts.json") == hosts
    (wheel,) = job.glob("files/wheels/*.whl")
    assert 5_000_000 < wheel.stat().st_size < 5_100_000


def test_it_is_twenty_steps_and_both_scripts_know_them(job: Path, hosts: list[Host]) -> None:
    assert len(STEPS) == 20
    checked = set(re.findall(r"todo (\w+)", (PEERS / "check.sh").read_text(encoding="utf-8")))
    applied = set(re.findall(r"wanted (\w+)", (PEERS / "apply.sh").read_text(encoding="utf-8")))
    assert checked == applied == set(STEPS) - HANDLERS
    given = set(values_of(job, hosts[0]))
    for script in ("check.sh", "apply.sh"):
        text = (PEERS / script).read_text(encoding="utf-8")
        used = set(re.findall(r"\$\{?([a-z_]\w*)(?![\w:])", text))
        assert used - given <= {"package", "place", "kept", "steps", "with_pip"}, script
        assert subprocess.run(["sh", "-n"], input=text, text=True, check=False).returncode == 0


def check(job: Path, host: Host, places: str) -> list[str]:
    """What this machine lacks, if wheels are looked for in these places."""
    values = {**values_of(job, host), "wheel_places": places}
    script = assignments(values) + (PEERS / "check.sh").read_text(encoding="utf-8")
    done = subprocess.run(CHECK.split(), input=script, capture_output=True, text=True, check=True)
    return done.stdout.split()


def test_the_check_runs_on_any_machine_and_names_steps(job: Path, hosts: list[Host]) -> None:
    found = check(job, hosts[0], "/nowhere /nowhere/either")
    assert {"agent", "secret", "wheels", "environment", "service"} <= set(found) <= set(STEPS) - HANDLERS
    assert len(found) == len(set(found))


def test_the_wheel_may_be_kept_in_any_of_its_places(job: Path, hosts: list[Host]) -> None:
    (wheel,) = job.glob("files/wheels/*.whl")
    assert "wheels" not in check(job, hosts[0], f"/nowhere {wheel}")
    assert "wheels" in check(job, hosts[0], str(job / "job.json"))


def test_all_contestants_name_the_same_nodes(job: Path, hosts: list[Host], tmp_path: Path) -> None:
    plugins = tmp_path / "environment/lib/python3.11/site-packages/ansible_mitogen/plugins/strategy"
    plugins.mkdir(parents=True)
    for one in CONTESTANTS:
        one.write(job, tmp_path / "environment", hosts)
    ansible = json.loads((job / "hosts.yml").read_text(encoding="utf-8"))["all"]["hosts"]
    pyinfra = json.loads((job / "pyinfra.json").read_text(encoding="utf-8"))
    assert [one["ansible_host"] for one in ansible.values()] == ["192.0.2.1", "192.0.2.2"]
    assert [one["ssh_hostname"] for one in pyinfra.values()] == ["192.0.2.1", "192.0.2.2"]
    assert list(ansible) == list(pyinfra) == ["pi1", "pi2"]
    assert f"strategy_plugins = {plugins}" in (job / "ansible.cfg").read_text(encoding="utf-8")
    known = KnownHosts.parse((job / KNOWN_HOSTS).read_text(encoding="utf-8"))
    assert [key.text for name in ("pi1", "pi2") for key in known.keys_of(name)] == [HOST_KEY, HOST_KEY]


def test_a_node_that_nobody_can_reach_fails_and_is_named(job: Path, capsys: pytest.CaptureFixture[str]) -> None:
    need("ssh")
    nobody = [{**json.loads((job / "hosts.json").read_text(encoding="utf-8"))[0], "address": "127.0.0.1", "port": 1}]
    (job / "hosts.json").write_text(json.dumps(nobody), encoding="utf-8")
    assert main(job, "openssh", "check") == 1
    assert capsys.readouterr().out.startswith("pi1: failed: ")


def test_a_contestant_that_leaves_work_undone_has_no_time_to_show(
    tmp_path: Path, hosts: list[Host], capfd: pytest.CaptureFixture[str]
) -> None:
    idler = Contestant("idler", "does nothing", (), lambda *_: None, ("python", "-c", "pass"), ("python", "-c", "exit(3)"))
    said: list[str] = []
    findings = measure(idler, hosts[:1], tmp_path, tmp_path / "work", said.append)
    assert [one.scenario for one in findings] == ["dry-run-1", "fresh-1", "again-1", "dry-again-1"]
    dry, fresh, again, _ = findings
    assert "exit code 3" in dry.failure
    assert fresh.failure.startswith("undone: ")
    assert not fresh.figures
    assert again.failure == ""
    assert len(again.figures["wall_s"]) == len(again.figures["controller_s"]) == 3
    assert "nodes_s" not in again.figures
    assert any("undone" in line for line in said)
    assert capfd.readouterr().out == ""


def test_a_lab_s_meter_tells_what_the_nodes_took(tmp_path: Path, hosts: list[Host]) -> None:
    looker = Contestant("looker", "looks", (), lambda *_: None, ("python", "-c", "pass"), ("python", "-c", "pass"))
    readings = iter(range(0, 1000, 7))
    dry, *_ = measure(looker, hosts[:1], tmp_path, tmp_path / "work", lambda _words: None, lambda: next(readings))
    assert dry.figures["nodes_s"] == [7, 7, 7]


def test_a_peer_that_is_not_there_is_told_and_the_others_go_on(tmp_path: Path) -> None:
    work = tmp_path / "work"
    work.mkdir()
    contest = Contest([contestant("paramiko"), contestant("pyinfra")], tmp_path, work, lambda _words: None)
    assert contest.gather(fetch=False) == ["pyinfra 3: not installed"]
    nobody = tmp_path / "hosts.json"
    nobody.write_text("[]", encoding="utf-8")
    findings = contest.on_boards(nobody)
    assert {finding.system for finding in findings} == {"paramiko"}
    assert all(str(work) in finding.failure for finding in findings), "without a node it fails, and what it said is kept"


def test_versions_are_those_of_what_was_asked_for(tmp_path: Path) -> None:
    site = tmp_path / "mitogen/lib/python3.11/site-packages"
    for name, number in (("ansible_core", "2.18.1"), ("mitogen", "0.3"), ("jinja2", "3")):
        about = site / f"{name}-{number}.dist-info"
        about.mkdir(parents=True)
        (about / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: {number}\n", encoding="utf-8")
    assert sorted(versions(CONTESTANTS, tmp_path)) == ["ansible-core 2.18.1", "mitogen 0.3"]


def test_what_is_measured_again_takes_the_place_of_what_was() -> None:
    old = Results("old", "2000-01-01", ("a 1", "b 1"), [Finding("a", "again-5"), Finding("b", "again-5")])
    new = Results("new", "2000-01-02", ("b 2",), [Finding("b", "again-5", {"wall_s": (1.0,)})], ("c: not installed",))
    both = merged(old, new)
    assert (both.machine, both.missing) == ("new", ("c: not installed",))
    assert [(one.system, bool(one.figures)) for one in both.findings] == [("a", False), ("b", True)]
    assert both.versions == ["b 2", "a 1", "b 1"]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--help"], "on fresh virtual Pis"),
        (["--only", "chef"], "nobody is called 'chef'"),
        (["--hosts", "x"], "fresh once"),
    ],
)
def test_the_program_explains_itself(words: list[str], said: str) -> None:
    command = [sys.executable, "-m", "benchmarks.provisioning", *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert said in done.stdout + done.stderr
