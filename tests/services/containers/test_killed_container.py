"""The real Podman after the executor has killed all processes of a unit."""

import json
import os
import signal
import tempfile
from pathlib import Path

import pytest

from tests.patience import until
from tests.podman import own_podman

pytestmark = pytest.mark.needs("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list")


@pytest.mark.slow
def test_the_next_start_finds_no_container_of_the_killed_unit():
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        image = podman.image()
        options = ("--name=app", "--rm", "--detach", "--cgroups=disabled", "--network=none", "--log-driver=none")
        settings = json.dumps({"image": image, "podman": "podman", "options": options, "command": ["sleep", "600"]}).encode()
        start = (podman.script.runtime, "start", "app")
        podman.run(*start, content=settings)
        processes = podman.run("podman", "inspect", "--format={{.State.ConmonPid}} {{.State.Pid}}", "app").split()
        for process in processes:
            os.kill(int(process), signal.SIGKILL)
        until(lambda: not any(Path("/proc", process, "cwd").exists() for process in processes), "both have ended")
        second_id = podman.run(*start, content=settings)
        assert podman.run("podman", "ps", "--all", "--quiet", "--no-trunc") == second_id
        podman.run("env", "MAINPID=known", podman.script.runtime, "stop", "app", content=settings)
        assert podman.run("podman", "ps", "--all", "--quiet") == ""
        assert not list(podman.script.root.glob("run/picluster-container.*"))
