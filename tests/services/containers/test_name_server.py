"""The name server at 127.0.0.11 in the containers of an app, with the real Podman and dnsmasq."""

import json
import os
import signal
import subprocess
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from picluster.core.model.containers import Container
from picluster.services.containers.name_server import add_name_server
from picluster.services.containers.option_reader import read_options
from picluster.services.containers.podman_command import format_podman_options
from tests.podman import own_podman, settings_of, unit_of

APP = '[services.app]\nimage = "app:1"\naddress = "web"\n'
REAL = pytest.mark.needs(
    "root", "podman", "crun", "unshare", "dnsmasq", "nft", "ip", "/var/lib/dpkg/info/busybox-static.list"
)
UPSTREAM = "dnsmasq --conf-file=/dev/null --no-resolv --pid-file --host-record=far.example,192.0.2.7"
"""It has port 53 at all addresses, as a name server in a container does."""


@pytest.mark.parametrize(("keys", "has_it"), [('app = "app"', True), ("", False), ('app = "app"\nnetwork = "host"', False)])
def test_only_apps_with_a_network_of_their_own_have_it(keys, has_it):
    assert settings_of(unit_of(APP + keys, "id")).has_name_server is has_it


@contextmanager
def network():
    """The path of a new one, whose processes end with the block."""
    script = f"ip link set lo up && {UPSTREAM} && echo ready && read end"
    with subprocess.Popen(["unshare", "--net", "sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline() == b"ready\n"
        path = Path(f"/proc/{holder.pid}/ns/net")
        own = path.readlink()
        try:
            yield path
        finally:
            for link in Path("/proc").glob("[0-9]*/ns/net"):
                with suppress(OSError):
                    if link.readlink() == own:
                        os.kill(int(link.parts[2]), signal.SIGKILL)


def said_in_container(script, *options, is_broken=False):
    """The container has ended by then, and so has its conmon, for which systemd waits."""
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman, network() as path:
        (hooks := Path(place, "hooks")).mkdir()
        program = podman.script.write_caller("hook", 'run_hook("network", name="app")')
        hook = {"path": str(program), "env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"], "timeout": 60}
        settings = {"version": "1.0.0", "hook": hook, "when": {"always": True}, "stages": ["precreate"]}
        (hooks / "names.json").write_text(json.dumps(settings))
        if is_broken:
            podman.script.stand_in("dnsmasq", "exit 2")
        podman.script.stand_in("logger", f'echo "$*" >{place}/reason')
        container = read_options(Container("app"), ("--add-host=db:10.88.144.9", *options))
        own = [f"--hooks-dir={hooks}", *format_podman_options(add_name_server(container))]
        common = ("--cgroups=disabled", "--log-driver=none", f"--network=ns:{path}")
        try:
            return podman.run("podman", "run", *common, *own, podman.image(), "sh", "-c", script)
        finally:
            print(*(file.read_text() for file in Path(place).glob("reason")))  # Podman drops the errors of a hook


@pytest.mark.slow
@REAL
def test_it_answers_the_names_of_containers_and_forwards_others():
    ask = "/busybox nslookup -type=a"
    said = said_in_container(f"/busybox cat /etc/resolv.conf; {ask} db. 127.0.0.11; {ask} far.example.", "--dns=127.0.0.1")
    assert [line for line in said.splitlines() if line.startswith("nameserver")] == ["nameserver 127.0.0.11"]
    assert "Address: 10.88.144.9" in said
    assert "Address: 192.0.2.7" in said


@pytest.mark.slow
@REAL
def test_it_passes_an_error_of_its_upstream_server_on():
    """That server refuses other names, as one does while the internet is down. A client must not have to time out."""
    said = said_in_container("/busybox nslookup -type=a other.example. 2>&1; :", "--dns=127.0.0.1", "--dns=127.0.0.1")
    assert "REFUSED" in said


@pytest.mark.slow
@REAL
def test_the_container_does_not_start_without_it():
    with pytest.raises(AssertionError, match="hook"):
        said_in_container("true", is_broken=True)
