"""How `doctor` asks a node: without a password where the installed software can answer, and else by a call."""

import json
import shlex
from contextlib import closing, contextmanager
from dataclasses import replace

import pytest

from picluster.cli import inspection
from picluster.errors import AccessError, ProvisionError
from picluster.monitoring.commands.doctor_evidence import ask_for_examination, explain_unreached, gather_cluster_evidence
from picluster.monitoring.doctor.cluster_checks import check_nodes_reached
from picluster.monitoring.doctor.evidence import UFW, Evidence, Network, SecretsState, build_examined_node
from picluster.monitoring.doctor.signs import FixedAddress, ProbeTargets
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.privileges import EXIT_NO_PERMISSION, INSPECT_EXIT_OFFSET
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.remote import OLD_PYTHON
from tests.controller.shells import ChildShell
from tests.provision.example_nodes import INVENTORY
from tests.provision.remote.stage import Pretended

TARGETS = ProbeTargets(floating=("10.0.0.5",))
FIXED = (FixedAddress("/etc/dhcpcd.conf", "10.0.0.5"),)


@pytest.fixture
def node(tmp_path):
    node = Pretended(tmp_path)
    node.put(UFW, "ENABLED=no\n")
    node.put("/etc/dhcpcd.conf", "static ip_address=10.0.0.5\n")
    return node


@pytest.mark.parametrize(
    "inspected",
    [(EXIT_NO_PERMISSION, ()), (INSPECT_EXIT_OFFSET, (json.dumps({"facts": 7}),))],
    ids=["another version", "garbled"],
)
def test_signs_come_with_the_facts_in_one_call(node, inspected):
    with closing(ChildShell(node, lambda _line, _root: inspected)) as shell:
        examined = build_examined_node("pi1", ask_for_examination(shell, TARGETS))
    assert examined.facts.files[UFW].content == b"ENABLED=no\n"
    assert examined.signs.fixed == FIXED
    assert examined.snapshot is None
    assert examined.vitals.disk_percent is not None
    assert (examined.sensed, examined.vitals.disk_read_only) == (False, False), "what its facts say is known all the same"
    assert len(shell.requests) == 1


def test_the_installed_software_answers_without_a_call(node, monkeypatch, capsys):
    copy = node.put("/etc/picluster/cluster.toml", INVENTORY)
    monkeypatch.setattr("picluster.monitoring.doctor.evidence.COPY", str(copy))
    played = node.node()
    monkeypatch.setattr("picluster.provision.remote.node.Node", lambda: played)

    def inspect(line, root):
        assert not root
        return inspection.main(shlex.split(line)[-2:]), capsys.readouterr().out.splitlines()

    with closing(ChildShell(node, inspect)) as shell:
        examination = ask_for_examination(shell, replace(TARGETS, shared=("/srv/my files",)))
    assert (examination.signs.fixed, examination.facts.files[UFW].content) == (FIXED, b"ENABLED=no\n")
    assert shell.requests == []


@pytest.mark.parametrize("has_root", [True, False])
def test_all_other_evidence_is_shown_while_the_dhcp_server_is_awaited(node, tmp_path, monkeypatch, has_root):
    (path := tmp_path / "home.toml").write_text(INVENTORY)
    shell = ChildShell(node, lambda line, _root: (0 if has_root and "sudo -n true" in line else EXIT_NO_PERMISSION, ()))

    @contextmanager
    def open_session(path, inventory, watcher):
        with NodePool(lambda _node: shell, Prompts(watcher)) as pool:
            yield Session(path, inventory, None, pool, watcher)

    def list_calls():
        return [request["function"].partition(":")[2] for request in shell.requests]

    module = "picluster.monitoring.commands.doctor_evidence"
    monkeypatch.setattr(f"{module}.open_session", open_session)
    monkeypatch.setattr(f"{module}.inspect_secrets", lambda _path: SecretsState("home.secrets"))
    early = []
    evidence = gather_cluster_evidence(path, ["pi1"], Network, quiet=True, show_early=lambda _: early.extend(list_calls()))
    assert (len(evidence.patients), evidence.unreached) == (1, {})
    assert early == (["start_dhcp_probes", "examine"] if has_root else [])
    assert list_calls() == ([*early, "collect_dhcp_probes"] if has_root else ["examine"])


@pytest.mark.parametrize(
    ("failure", "fix"),
    [
        (ProvisionError(OLD_PYTHON % (3, 9)), ""),
        (AccessError("no answer on port 22"), "Check its power, cable and address: picluster discover"),
    ],
)
def test_the_cable_is_not_blamed_if_the_node_has_said_what_is_wrong(failure, fix):
    unreached = {"pi1": explain_unreached(Outcome("pi1", 0.0, failure=failure))}
    [finding] = check_nodes_reached(Evidence((), unreached=unreached))
    assert (finding.seen, finding.fix) == (f"could not be checked: {failure}", fix)
