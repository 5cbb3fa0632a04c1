"""The order of a system update, and where it stops. tests/machines has real apt on booted Pis."""

import json
import shlex
from dataclasses import replace

import pytest

from picluster.agent.clients.cluster import Cluster
from picluster.core.model.serialization import to_plain
from picluster.core.model.snapshot import NodeState
from picluster.core.model.status import read_status
from picluster.power.commands.system_update import build_node_result, describe_results, download_and_install, result_as_json
from picluster.power.reboots import BOOT_ID
from picluster.power.remote.updates import Package, PendingUpdates
from picluster.power.system_update import SystemUpdate
from picluster.provision.nodes.pool import NodePool
from tests.controller.shells import Answering, Heard, Status, inventory_of
from tests.support.calls import answer_with, name_called

INVENTORY = inventory_of("pi1", "pi2", "pi3")
WAITING = PendingUpdates((Package("libssl3", "1", "2", security=True),))


class Pis:
    """pi1 holds the address. `log` has what was done on which node."""

    def __init__(self):
        self.status, self.standby, self.log = Status(INVENTORY, "pi1"), set(), []
        self.failing = ()
        """The node and the action at which apt fails."""

    def open(self, node):
        shell = Answering(program=lambda line, _root: self._run(node.name, line))
        shell.talk = lambda request, _blobs: self._apt(node.name, name_called(request).removesuffix("_updates"))
        return shell

    def _apt(self, name, action):
        self.log += [f"{name} installs"] * (action == "install")
        if (name, action) == self.failing:
            return [{"kind": "failed", "error": "apt-get upgrade failed"}]
        return answer_with(PendingUpdates(reboot="a package asks for it") if action == "install" else WAITING)

    def _run(self, name, line):
        if line == BOOT_ID:
            return 0, [str(self.log.count(f"{name} reboots"))]
        if "systemctl reboot" in line:
            self.log.append(f"{name} reboots")
            self.standby.discard(name)
        if not (requests := [word for word in shlex.split(line) if word.startswith('{"do"')]):
            return 0, []
        operation = json.loads(requests[0])["do"]
        if operation == "standby":
            self.log.append(f"{name} stands by")
            self.standby.add(name)
            self.status.holder = self.status.holder if self.status.holder != name else self._others(name)[0]
        elif operation == "active":
            self.standby.discard(name)
        cluster = read_status(json.loads(self.status.of(name)[1][0])["status"]).cluster
        nodes = [replace(node, state=NodeState.STANDBY) if node.name in self.standby else node for node in cluster.nodes]
        web = replace(cluster.addresses[0], successors=self._others(self.status.holder))
        status = {"node": name, "cluster": to_plain(replace(cluster, nodes=tuple(nodes), addresses=(web,)))}
        return 0, [json.dumps({"ok": True, "status": status})]

    def _others(self, name):
        return tuple(other for other in INVENTORY.node_names if other != name and other not in self.standby)

    def update(self, own="", *, may_reboot=True):
        with NodePool(self.open, Heard().prompts()) as pool:
            update = SystemUpdate(Cluster(pool, INVENTORY, lambda _seconds: None), "me")
            results = {
                name: build_node_result(INVENTORY, found, update) for name, found in update.survey(INVENTORY.nodes).items()
            }
            download_and_install(update, INVENTORY.nodes, results, own, may_reboot=may_reboot)
        return results


@pytest.fixture
def pis():
    return Pis()


def test_the_holder_goes_last_and_each_installs_on_standby(pis):
    results = pis.update()
    assert pis.log == [
        f"{name} {operation}" for name in ("pi2", "pi3", "pi1") for operation in ("stands by", "installs", "reboots")
    ]
    assert all(result.is_current for result in results.values())
    assert not pis.standby


def test_it_stops_at_the_first_failure_and_ends_the_standby(pis):
    pis.failing = ("pi3", "install")
    results = pis.update()
    assert pis.log[-2:] == ["pi3 stands by", "pi3 installs"]
    assert not pis.standby
    assert [result_as_json(result)["up_to_date"] for result in results.values()] == [False, True, False]
    assert "✗ pi3  apt-get upgrade failed" in describe_results(results)


def test_nothing_is_installed_if_one_cannot_download(pis):
    pis.failing = ("pi1", "download")
    assert "! pi2  left unchanged" in describe_results(pis.update())
    assert not pis.log


def test_this_machine_comes_last_and_is_not_rebooted(pis):
    results = pis.update(own="pi2")
    assert pis.log[-2:] == ["pi2 stands by", "pi2 installs"]
    assert [result_as_json(result)["needs_reboot"] for result in results.values()] == [False, True, False]


@pytest.mark.parametrize("may_reboot", [True, False])
def test_the_owners_standby_stays(pis, may_reboot):
    pis.standby.add("pi3")
    pis.update(may_reboot=may_reboot)
    assert pis.standby == {"pi3"}
    assert ("pi3 reboots" in pis.log) is may_reboot
