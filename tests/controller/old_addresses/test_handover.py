"""The order in which an address changes hands, against a Pi that only answers. Whole Pis are in `machines/addresses`."""

from types import SimpleNamespace

import pytest

from picluster.controller.old_addresses.commands import after_moves, handover
from picluster.controller.plan.report import Report
from picluster.errors import PiclusterError
from picluster.inventory.files import read_inventory
from picluster.provision.nodes.pool import Outcome
from picluster.services.old_addresses.requests import GetLoginAddress
from tests.services.old_addresses.test_ports import HOME, OLD

NEW = "192.168.1.21"


class World:
    def __init__(self, path, monkeypatch):
        path.write_text(HOME.replace("[nodes.pi1]\n", f'[nodes.pi1]\nnew_address = "{NEW}"\n'))
        self.path = path
        self.steps = []
        self.login_address = NEW
        self.answers_after = True
        self.is_outdated = False
        monkeypatch.setattr(handover, "send", self._answer)
        monkeypatch.setattr(handover, "ConfigPusher", lambda *_: self)
        monkeypatch.setattr(handover, "guard_push", self._guard)
        monkeypatch.setattr(handover, "_is_listening", lambda _, port: port == 22 and self._answers())
        monkeypatch.setattr(handover, "LOGIN_S", 0)
        monkeypatch.setattr(handover, "RETURN_S", 0)
        self.pool = self.watcher = self.secrets = self
        self.clear_display = self.read_cluster_key = lambda: b""
        self.disconnect = lambda _name: None
        self.up_run = SimpleNamespace(
            apply_after_moves=lambda _new: self.steps.append("up") or Report((), 0.0),
            apply_network_part=lambda _names: self.steps.append("network") or {},
        )

    @property
    def inventory(self):
        return read_inventory(self.path)

    def _guard(self, *_):
        if self.is_outdated:
            raise PiclusterError("this copy is outdated")

    def _answers(self):
        return self.answers_after or "up" not in self.steps

    def _answer(self, _shell, request):
        if isinstance(request, GetLoginAddress):
            return self.login_address
        self.steps.append(request.words[0])
        return ()

    def run_on_each(self, nodes, task, *_, **__):
        return {node.name: Outcome(node.name, 0.0, task(node, None)) for node in nodes}

    def push_files(self, _files, nodes, _stage):
        self.steps.append(f"inventory to {' '.join(node.name for node in nodes)}")
        return {node.name: Outcome(node.name, 0.0) for node in nodes}

    def begin(self):
        return handover.Handover(self, self.up_run)


@pytest.fixture
def world(tmp_path, monkeypatch):
    return World(tmp_path / "home.toml", monkeypatch)


def test_whoever_is_to_answer_is_ready_before_the_other_lets_go(world):
    report = world.begin().take_from_node(world.inventory.node("pi1"))
    assert world.steps == ["check", "try", "keep", "inventory to pi2 pi3", "up"]
    assert report.updates[0].startswith(f"✓ {OLD} now floats")
    world.steps.clear()
    world.login_address = OLD
    world.begin().give_back(world.inventory.configuration.find_address("house"))
    assert world.steps == ["recall", "inventory to pi1", "share", "inventory to pi2 pi3", "network", "return", "keep", "up"]
    assert world.path.read_text().split() == HOME.split()


def test_a_login_at_the_old_address_confirms_nothing(world):
    world.login_address = OLD
    text = world.path.read_text()
    with pytest.raises(PiclusterError, match="reverts the change"):
        world.begin().take_from_node(world.inventory.node("pi1"))
    assert (world.steps, world.path.read_text()) == (["check", "try"], text)


@pytest.mark.parametrize("way", [handover.Handover.give_back, handover.Handover.give_back_alone])
def test_the_way_back_is_kept_only_after_a_login_at_the_old_address(world, way):
    world.begin().take_from_node(world.inventory.node("pi1"))
    with pytest.raises(PiclusterError, match="reverts the change"):
        way(world.begin(), world.inventory.configuration.find_address("house"))
    assert world.steps[-1] == "return"


def test_reset_and_export_give_no_address_back_from_an_outdated_copy(world):
    world.begin().take_from_node(world.inventory.node("pi1"))
    world.steps, world.is_outdated = [], True
    with pytest.raises(PiclusterError, match="outdated"):
        world.begin().give_back_alone(world.inventory.configuration.find_address("house"))
    assert world.steps == []


def test_a_port_that_has_fallen_silent_is_no_success(world):
    world.answers_after = False
    report = world.begin().take_from_node(world.inventory.node("pi1"))
    assert (report.updates, report.troubles) == ((), (f"port 22 of {OLD} is not reachable from this machine",))


def test_a_warning_about_a_new_app_outlasts_the_float(world):
    world.working_s = lambda: 0.0
    world.up_run.apply_after_moves = lambda new: Report((), 0.0, untried=tuple(f"! {app}: not tried" for app in new))
    report = after_moves.float_old_addresses(world, world.up_run, Report((), 0.0, new_apps=("listener",)))
    assert (len(report.floated), report.untried) == (1, ("! listener: not tried",))
