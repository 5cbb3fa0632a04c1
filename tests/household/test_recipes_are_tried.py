"""A recipe runs with its real program in CI, or the list of `services add` marks it as untested."""

import importlib
import inspect

import pytest

from picluster.cli.main import main

REAL_PROGRAMS = ("tests.machines.services.test_recipes", "test_real_programs_are_added_survive_a_drill_and_go")
HOUSEHOLD = ("tests.machines.services.test_household", "test_a_household_of_real_programs_survives_a_pulled_plug")
IN_NAMESPACES = (
    "tests.sites.vpn.test_tunnel",
    "test_a_phone_reaches_names_sites_and_the_home_through_whichever_pi_has_the_address",
)
"""Its test on booted Pis is rare."""
DHCP = (
    "tests.apps.recipes.test_dhcp_recipe",
    "test_a_device_is_told_the_floating_address_and_keeps_its_lease_after_a_takeover",
)
TESTED_BY = {
    "dhcp": DHCP,
    "dns": REAL_PROGRAMS,
    "file-server": REAL_PROGRAMS,
    "hello": ("tests.machines.portable.test_first_cluster", "test_the_page_survives_a_pulled_plug_and_can_be_removed"),
    "home-assistant": HOUSEHOLD,
    "monitoring": REAL_PROGRAMS,
    "mosquitto": HOUSEHOLD,
    "slurm": ("tests.machines.services.test_slurm", "test_jobs_survive_the_pi_with_the_controller"),
    "wireguard": IN_NAMESPACES,
    "zigbee2mqtt": HOUSEHOLD,
}


def test_the_list_marks_exactly_the_recipes_without_such_a_test(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    assert main(["services", "add"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert {line.split()[0] for line in lines if not line.endswith("(untested)")} == set(TESTED_BY)


@pytest.mark.parametrize("recipe", TESTED_BY)
def test_the_test_of_a_recipe_exists_and_runs_in_ci(recipe):
    module, name = TESTED_BY[recipe]
    module = importlib.import_module(module)
    marks = {mark.name for mark in getattr(module, name).pytestmark}
    assert ("scenario" if TESTED_BY[recipe] in (IN_NAMESPACES, DHCP) else "machine") in marks
    assert not marks & {"rare", "emulated", "skip", "xfail"}
    assert f'"{recipe}"' in inspect.getsource(module) + inspect.getsource(getattr(module, "Home", module))
