"""One-off containers, derived from real units. `tests/machines/layers/test_repairs.py` has them under systemd."""

import os

import pytest

from picluster.inventory import load
from picluster.runtime.rules.one_off import InstalledUnit, OneOff, OneOffPlan
from picluster.runtime.rules.podman_arguments import build_arguments
from picluster.runtime.system.one_off import has_started_with_present_unit, main
from picluster.services.containers.install import format_container_unit
from picluster.services.install.service_resources import format_lease_drop_in
from picluster.services.layers.places import STORED_TARGET
from tests.podman import list_preparations, settings_of

[SERVICE] = load(
    rf"""
cluster.name = "home"
nodes = {{ pi1 = {{}}, pi2 = {{}}, pi3 = {{}} }}
addresses.web.address = "192.0.2.50"
volumes.app = {{ nodes = ["pi1", "pi2"], keep = "10 s" }}
[services.app]
image = "app:1"
address = "web"
ports = ["80:80"]
command = ["serve", "--name=own"]
environment = {{ ODD = '100%% \\ "$a" \n' }}
options = ["--memory=64m", "--ip=10.88.0.9", "--dns=192.0.2.1"]
volumes = ["app/data:/data", "app/_layers/app:{STORED_TARGET}"]
""",
    "home.toml",
).services
IMAGE = "ab" * 32
UNIT = InstalledUnit(format_container_unit(SERVICE, SERVICE.container, IMAGE) + format_lease_drop_in(SERVICE))
STATES = {"stopped": (False, False), "done": (True, False), "running": (True, True)}


def plan(state, **order):
    return OneOffPlan(OneOff("app", **order), UNIT, *STATES[state])


def test_the_settings_are_read_as_systemd_reads_them():
    assert UNIT.settings == settings_of(UNIT.text)
    assert InstalledUnit("[Service]\nExecStart=/bin/true\n").settings is None


@pytest.mark.parametrize("state", STATES)
def test_a_command_gets_the_slice_limits_variables_and_data_but_no_layer_and_no_port(state):
    one_off = plan(state, command=("reset", "--rm"))
    settings = one_off.build_settings()
    assert {"Slice=picluster-app.slice", "MemoryMax=96M"} <= set(one_off.list_unit_properties())
    assert settings.variables == UNIT.settings.variables
    assert f"--volume=/run/picluster-mounts/{one_off.container}/1:/data" in build_arguments(settings)
    assert not any(word.startswith(("--publish", "--detach", "--log-opt")) for word in build_arguments(settings))
    assert not (settings.layer and settings.layer.folder)
    assert build_arguments(settings)[-3:] == [IMAGE, "reset", "--rm"]


@pytest.mark.parametrize(
    ("state", "container", "network", "volumes", "relation"),
    [
        ("stopped", "app", "--ip=10.88.0.9", ["app"], "Conflicts"),
        ("done", "app", "--ip=10.88.0.9", [], "BindsTo"),
        ("running", "app.run", "--network=container:app", [], "BindsTo"),
    ],
)
def test_it_takes_nothing_that_the_service_uses(state, container, network, volumes, relation):
    one_off = plan(state)
    words = build_arguments(one_off.build_settings())[:-3]
    assert [word for word in words if word.startswith(("--name", "--ip", "--network"))] in (
        [f"--name={container}", network],
        [network, f"--name={container}"],
    )
    assert one_off.volumes_to_open == volumes
    assert f"{relation}=container-app.service" in one_off.list_unit_properties()


def test_the_command_is_the_own_one_unless_the_entry_point_is_replaced():
    assert build_arguments(plan("stopped").build_settings())[-2:] == ["serve", "--name=own"]
    assert build_arguments(plan("stopped", options=('--entrypoint=["sh"]',)).build_settings())[-1] == IMAGE


def test_files_are_reached_in_the_layer_that_a_start_would_choose():
    settings = plan("stopped", command=("copy",), is_for_files=True).build_settings()
    assert list_preparations(settings) == list_preparations(UNIT.settings)
    assert "--network=none" in build_arguments(settings)
    assert "copy" not in build_arguments(settings)


@pytest.mark.parametrize(("began_s", "is_present"), [(None, False), (1, False), (3, True)])
def test_a_unit_that_was_written_after_the_start_belongs_to_other_data(tmp_path, began_s, is_present):
    for path, time_s in (("etc/systemd/system/container-app.service", 2), ("run/picluster-began.app", began_s)):
        if time_s:
            (tmp_path / path).parent.mkdir(parents=True)
            (tmp_path / path).touch()
            os.utime(tmp_path / path, (time_s, time_s))
    assert has_started_with_present_unit("app", tmp_path) is is_present


def test_a_node_without_the_unit_refuses(tmp_path, monkeypatch, capfd):
    (tmp_path / "systemctl").write_text("#!/bin/sh\nexit 1\n")
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(os, "umask", lambda _mask: 0)
    assert main(OneOff("app").list_words()[-1:]) == 125
    assert "picluster up" in capfd.readouterr().err
