"""The commands by which a unit tells systemd that its container is ready or done, with the real Podman."""

import socket
import struct
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.patience import until
from tests.podman import ONE_HIERARCHY, input_of, own_podman, unit_of, words

pytestmark = pytest.mark.needs(
    "root", "podman", "crun", "unshare", "systemd-analyze", "/var/lib/dpkg/info/busybox-static.list"
)

APP = '[services.app]\nimage = "app:1"\naddress = "web"\noptions = ["--network=none", "--rm"]\n'


@pytest.fixture(scope="module")
def podman():
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as found:
        yield found


@pytest.fixture(scope="module")
def image(podman):
    return podman.image()


def conmon_of(podman):
    return podman.run("podman", "inspect", "--format={{.State.ConmonPid}}", "app").strip()


def begun(podman, unit, **environment):
    unit = podman.script.redirect(unit)
    command = [*ONE_HIERARCHY, *words(unit, "ExecStart")]
    environment = {**podman.environment, **environment}
    process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    with process.stdin:
        process.stdin.write(input_of(unit))
    return process


def hear_until_barrier(systemd):
    """Return the messages that systemd would accept. It looks the sender up when it reads one (man 3 sd_notify)."""
    heard = []
    while "BARRIER=1" not in heard:
        text, [(_, _, credentials)], *_ = systemd.recvmsg(100, socket.CMSG_SPACE(12))
        heard += text.decode().split() if Path(f"/proc/{struct.unpack('iII', credentials)[0]}").exists() else []
    return heard[:-1]


@pytest.fixture
def systemd(podman):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        listener.bind(str(podman.place / "notify"))
        yield listener
    (podman.place / "notify").unlink()
    podman.run("podman", "rm", "--force", "--ignore", "--time=0", "app")


@pytest.mark.slow
@pytest.mark.parametrize("ends", [False, True])
def test_the_start_lasts_until_the_command_passes_or_the_container_ends(podman, image, systemd, ends):
    unit = unit_of(f'{APP}command = ["sleep", "600"]\nready = ["/busybox", "cat", "/media/ready"]', image)
    with begun(podman, unit, NOTIFY_SOCKET=systemd.getsockname()) as waiting:
        assert "not ready yet: cat: can't open '/media/ready'" in waiting.stdout.readline() + waiting.stdout.readline()
        main_process = f"MAINPID={conmon_of(podman)}".encode()
        assert [systemd.recv(100) for _ in range(2)] == [main_process, b"EXTEND_TIMEOUT_USEC=60000000"]
        if ends:
            podman.run("podman", "kill", "app")
        else:
            podman.run("podman", "exec", "app", "/busybox", "touch", "/media/ready")
            assert hear_until_barrier(systemd)[-1] == "READY=1"
        assert waiting.wait(120) == ends


@pytest.mark.slow
def test_a_oneshot_container_has_started_only_after_its_success(podman, image, systemd):
    def start(code):
        unit = unit_of(f'{APP}oneshot = true\ncommand = ["sh", "-c", "/busybox sleep 1; echo worked; exit {code}"]', image)
        return begun(podman, unit, NOTIFY_SOCKET=systemd.getsockname())

    with start(3) as failing:
        assert failing.wait(120) == 3
        assert "worked" not in failing.stdout.read()
    assert (podman.script.root / "var/lib/picluster-logs/app.log").read_text().endswith(" stdout F worked\n")
    with pytest.raises(BlockingIOError):
        systemd.recv(100, socket.MSG_DONTWAIT)
    with start(0) as done:
        try:
            assert hear_until_barrier(systemd) == ["READY=1"]
        finally:
            done.kill()


@pytest.mark.slow
def test_a_systemd_that_reads_late_can_still_tell_whose_container_is_ready(podman, image, systemd, tmp_path):
    volume = f'[volumes.data]\nnodes = ["pi1"]\npath = "{tmp_path}"\n'
    unit = unit_of(f'{volume}{APP}volumes = ["data/db:/data"]\ncommand = ["sleep", "600"]', image)
    pins = podman.script.root / "run/picluster-mounts/app"
    with begun(podman, unit, NOTIFY_SOCKET=systemd.getsockname()) as started:
        started.stdout.readline()
        until(lambda: not any(pins.iterdir()), "Podman has ended")
        assert hear_until_barrier(systemd) == [f"MAINPID={conmon_of(podman)}", "READY=1"]
        assert started.wait(120) == 0
