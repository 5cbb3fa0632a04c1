"""The owner's options become fields, however they are spelled."""

import json
import shlex

import pytest

from picluster.core.model.containers import Container, Limits, Network, PodmanOption, PortRange, UnmanagedMount
from picluster.inventory import load
from picluster.inventory.export import export_inventory_json
from picluster.monitoring.report_fields import HIDDEN, redact_if_secret
from picluster.services.containers.option_reader import read_options
from picluster.services.containers.podman_command import format_podman_options
from tests.apps.compose.folder import HOME


@pytest.mark.parametrize(
    ("line", "fields"),
    [
        *((line, {"user": "7"}) for line in ("--user=7", "--user 7", "-u 7", "-u7", "-u=7", "-u 1 --user=7")),
        ("-itu7", {"keeps_input_open": True, "has_terminal": True, "user": "7"}),
        ("--init --init=false --privileged=true", {"is_privileged": True}),
        ("--cap-drop=MKNOD,NET_RAW --cap-drop CHOWN", {"dropped_capabilities": ("MKNOD", "NET_RAW", "CHOWN")}),
        ("-m 1.5g --cpus .5 --pids-limit -1", {"limits": Limits(memory_mb=1_536, cpus=0.5)}),
        ("--entrypoint '/bin/my shell'", {"entrypoint": ("/bin/my shell",)}),
        ("--net lan", {"network": Network(podman_networks=("lan",))}),
        ("-p [::1]:81:80", {"network": Network(unmanaged_ports=(PortRange(81, 80, at="::1"),))}),
        ("--mount dst=/b,ro,src=/a,type=bind", {"unmanaged_mounts": (UnmanagedMount("/a", "/b", ("ro",), "bind"),)}),
        ("-e --privileged", {"unknown_options": (PodmanOption("--env", "--privileged"),)}),
        ("--later --init", {"unknown_options": (PodmanOption("--later"),), "has_init": True}),
    ],
)
def test_options_become_fields(line, fields):
    assert read_options(Container("app"), shlex.split(line)) == Container("app", **fields)


@pytest.mark.parametrize(
    "line", ["--ulimit=host", "--publish=1-3:5", "--mount=", "stray --user", "--env ${PICLUSTER_WORD_0}"]
)
def test_what_cannot_be_read_reaches_podman_unchanged(line):
    assert format_podman_options(read_options(Container("app"), line.split())) == tuple(line.split())


def test_the_export_has_the_options_as_they_were_written():
    text = f'{HOME}[services.app]\nimage = "app"\nrun = "everywhere"\nnetwork = "host"\noptions = ["-m", "1g"]\n'
    [service] = json.loads(export_inventory_json(load(text, "home.toml")))["services"]
    given = {name: value for name, value in service["container"].items() if value}
    assert given == {"image": "docker.io/library/app", "host_network": True, "options": ["-m", "1g"]}


@pytest.mark.parametrize(
    "option", ["--mount=dst=/a,volume-opt=o=password=", "--label=token=", "--sysctl=key=", "-ePASSWORD="]
)
def test_a_password_in_any_option_stays_out_of_bug_reports(option):
    inventory = load(f'{HOME}[services.app]\nimage = "app"\nrun = "everywhere"\noptions = ["{option}sesame"]\n', "home.toml")
    assert redact_if_secret("it refuses sesame", inventory, ()) == HIDDEN
