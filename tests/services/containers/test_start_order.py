"""The commands by which a unit tells systemd that its container is ready or done, with the real Podman."""

import select
import socket
import struct
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.podman import ONE_HIERARCHY, own_podman, unit_of, words

pytestmark = pytest.mark.needs(
    "root", "podman", "crun", "unshare", "systemd-analyze", "/var/lib/dpkg/info/busybox-static.list"
)

APP = '[services.app]\nimage = "app:1"\naddress = "web"\noptions = ["--network=none"]\n'


@pytest.fixture(scope="module")
def podman():
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as found:
        yield found


@pytest.fixture(scope="module")
def image(podman):
    return podman.image()


def conmon_of(podman):
    return podman.run("podman", "inspect", "--format={{.State.ConmonPid}}", "app").strip()


def begun(podman, command, **environment):
    environment = {**podman.environment, **environment}
    return subprocess.Popen(
        [*ONE_HIERARCHY, *map(podman.script.redirect, command)], env=environment, stdout=subprocess.PIPE, text=True
    )


@pytest.mark.slow
def test_the_start_lasts_until_the_command_passes_or_the_container_ends(podman, image):
    unit = unit_of(f'{APP}ready = ["/busybox", "cat", "/media/ready"]', image)
    options = ("--name=app", "--detach", "--cgroups=disabled", "--network=none", "--log-driver=none")
    podman.run("podman", "run", *options, image, "sleep", "600")
    with begun(podman, words(unit, "ExecStartPost"), MAINPID="ended") as waiting:
        assert waiting.wait(120) == 1
    with begun(podman, words(unit, "ExecStartPost"), MAINPID=conmon_of(podman)) as waiting:
        said = waiting.stdout.readline()
        podman.run("podman", "exec", "app", "/busybox", "touch", "/media/ready")
        assert waiting.wait(120) == 0
    assert said.startswith("not ready yet: cat: can't open '/media/ready'")
    podman.run("podman", "rm", "--force", "--time=0", "app")


@pytest.mark.slow
def test_a_oneshot_container_has_started_only_after_its_success(podman, image):
    def start(code):
        unit = unit_of(f'{APP}oneshot = true\ncommand = ["sh", "-c", "/busybox sleep 1; echo worked; exit {code}"]', image)
        return begun(podman, words(unit, "ExecStart"), NOTIFY_SOCKET=systemd.getsockname())

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(str(podman.place / "notify"))
        with start(3) as failing:
            assert failing.wait(120) == 3
            assert "worked" not in failing.stdout.read()
        assert (podman.script.root / "var/lib/picluster-logs/app.log").read_text().endswith(" stdout F worked\n")
        with pytest.raises(BlockingIOError):
            systemd.recv(100, socket.MSG_DONTWAIT)
        systemd.settimeout(120)
        with start(0) as done:
            try:
                assert b"READY=1" in systemd.recv(100)
            finally:
                done.kill()


@pytest.mark.slow
def test_a_systemd_that_reads_late_can_still_tell_whose_container_is_ready(podman, image, tmp_path):
    """It looks the sender up when it reads a message, and knows the process that it has started (man 3 sd_notify)."""
    volume = f'[volumes.data]\nnodes = ["pi1"]\npath = "{tmp_path}"\n'
    unit = unit_of(f'{volume}{APP}volumes = ["data/db:/data"]\ncommand = ["sleep", "600"]', image)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        systemd.bind(str(podman.place / "late"))
        command = words(unit, "ExecStart")
        with begun(podman, command, NOTIFY_SOCKET=systemd.getsockname()) as started:
            assert started.wait(120) == 0
        heard = []
        while select.select([systemd], [], [], 0)[0]:
            text, [(_, _, credentials)], *_ = systemd.recvmsg(100, socket.CMSG_SPACE(12))
            sender = struct.unpack("iII", credentials)[0]
            heard += text.decode().split() if sender == started.pid or Path(f"/proc/{sender}").exists() else []
    conmon = conmon_of(podman)
    podman.run("podman", "rm", "--force", "--time=0", "app")
    assert sorted(heard) == [f"MAINPID={conmon}", "READY=1"]
