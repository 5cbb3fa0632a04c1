"""A query that fails is not an empty answer: the step fails with the program's words, and does not report success."""

import pytest

from picluster.provision.facts import FactsQuery
from picluster.provision.remote.facts import collect_facts
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.steps.apt import InstallPackages, remove_packages, repair_dpkg
from picluster.provision.remote.steps.dpkg import list_packages_to_reinstall
from picluster.provision.remote.steps.units import ChangeUnit, reload_units, restore_unit
from picluster.volumes.remote.holdings import report_holdings

UNIT = {"name": "app.service", "active": "inactive", "enabled": "disabled", "there": True}
FAILING = "raise SystemExit('its own words')"
CASES = {
    "stop": ("systemctl", lambda node: node.do(ChangeUnit("app.service", state="stopped"))),
    "disable": ("systemctl", lambda node: node.do(ChangeUnit("app.service", enabled=False))),
    "reload": ("systemctl", lambda node: node.do(ChangeUnit("app.service", state="reloaded"))),
    "restore": ("systemctl", lambda node: restore_unit(node.work(), UNIT)),
    "reload after an undo": ("systemctl", lambda node: reload_units(node.work(), ["app.service"])),
    "install": ("dpkg-query", lambda node: node.do(InstallPackages(("zsh",)))),
    "remove": ("dpkg-query", lambda node: remove_packages(node.work(), [{"name": "libc6"}])),
    "repair": ("dpkg-query", lambda node: repair_dpkg(node.work())),
    "reinstall": ("dpkg-query", lambda node: list_packages_to_reinstall(node.node())),
}


@pytest.mark.parametrize("case", CASES)
def test_a_step_fails_with_its_query(node, case):
    program, act = CASES[case]
    node.unit("app.service", enabled="enabled", active="active")
    node.play(program, FAILING)
    with pytest.raises(Failure, match="its own words"):
        act(node)
    assert node.log == []


def test_a_node_whose_dpkg_fails_can_still_be_examined(node):
    node.play("dpkg-query", FAILING)
    assert collect_facts(node.node(), FactsQuery()).architecture == ""


def test_a_folder_is_measured_although_a_file_vanishes_meanwhile(node):
    node.put("/srv/data/file", "text")
    node.play("du", "import sys\nprint('du: cannot access: No such file', file=sys.stderr)\nprint('2048\\t/x')\nsys.exit(1)")
    assert report_holdings(node.node(), ["/srv/data"]).found.filled == {"/srv/data": 2048 * 1024}
