"""The first evening at a Windows PC and at a Mac, which take turns with one cluster."""

import json
import subprocess
import sys
import tempfile

import pytest

from picluster.core.portable.network import neighbours
from tests.machines.moves.reports import count_changes, list_problems
from tests.machines.reports import parse_json
from tests.machines.support.drills import check_survived
from tests.machines.support.fresh import WEB, count, fresh, put_cards_in, until_named
from tests.no_reboot import expect_apart
from tests.portable import macos, windows

COMMAND_S = 240.0
SERVICE = """
[services.greeter]
unit = "greeter.service"
run = "everywhere"
files = { "/etc/systemd/system/greeter.service" = "greeter/greeter.service", "/usr/local/bin/greet" = "greeter/greet" }
secrets = { "/etc/greeting" = "greeting" }
"""
UNIT = "[Service]\nExecStart=/usr/local/bin/greet\n"
SCRIPT = "#!/bin/sh\ncat /etc/greeting >/run/greeting\nexec sleep infinity\n"
NEIGHBOURS = "from picluster.core.portable.network import *; [print(one.address, one.mac) for one in neighbours()]"


class Controller:
    """Types at the stage's desk, without a terminal. Output goes through `cat`, since Wine needs a pipe."""

    def __init__(self, stage, python, environment):
        self._stage, self._python, self._environment = stage, python, environment

    def picluster(self, *words, codes=(0,)):
        return self.python("-m", "picluster.cli.main", *words, codes=codes)

    def python(self, *words, codes=(0,)):
        """Its standard output, and its error if it refuses. The world turns meanwhile, so that Pis can boot."""
        script = 'set -o pipefail; { "$@" | cat; } 2>&1 >&3 | cat >&2'
        command = ["bash", "-c", f"exec 3>&1; {script}", "bash", *self._python, *words]
        with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
            with self._stage.world.controller.enter():
                process = subprocess.Popen(
                    command,
                    cwd=self._stage.desk,
                    env=self._environment,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=errors,
                )
            code = self._stage.ended(process, COMMAND_S)
            output.seek(0)
            errors.seek(0)
            said, complaints = (file.read().decode().replace("\r\n", "\n") for file in (output, errors))
        assert code in codes, f"{' '.join(words)} ended with {code}:\n{said}\n{complaints}"
        assert "Traceback" not in complaints, complaints
        return said if code != 2 else said + complaints


@pytest.fixture
def _windows():
    windows.install()


@pytest.mark.usefixtures("_windows")
@pytest.mark.xdist_group("wine")
@fresh(3, most_s=560.0)
def test_windows_and_macos_set_up_and_drill_a_cluster(stage):
    mac = Controller(stage, [sys.executable], macos.environment(stage.desk / "macos", stage.environment))
    with stage.world.controller.enter(), windows.running(stage.environment) as wine:
        pc = Controller(stage, wine.python, wine.environment)
        until_named(stage)
        check_new(stage, mac, "mac")
        check_new(stage, pc, "home")
        put_cards_in(stage, *stage.names)
        add_service(stage)
        pc.picluster("up", "home", "--yes")
        assert stage.pi("pi1").run("od", "-An", "-c", "/etc/greeting").split() == ["h", "i", "\\n"]
        check_cluster(stage, pc)
    # Wine shows the administrators as the group, and a checkout on a Mac has LF and modes.
    subprocess.run(["chmod", "-R", "go=", stage.desk / "home.secrets"], check=True)
    write_service(stage, "\n")
    (stage.desk / "greeter/greet").chmod(0o755)
    (stage.desk / "home.secrets/greeting").write_text("hi\n")
    result = parse_json(mac.picluster("up", "home", "--yes", "--json"))
    assert count_changes(result) == 0, f"both systems install the same: {result}"
    stage.pi("pi2").run("rm", "/usr/local/bin/picluster")
    mac.picluster("up", "home", "--yes")
    assert stage.pi("pi2").run("/usr/local/bin/picluster", "--version").startswith("picluster ")
    check_cluster(stage, mac)


def check_new(stage, controller, name):
    """It finds the network, the router and the Pis by itself."""
    controller.picluster("new", name, "--yes", "--address", f"web={WEB}")
    inventory = (stage.desk / f"{name}.toml").read_text()
    macs = [stage.pi(pi).run("cat", "/sys/class/net/eth0/address").strip() for pi in stage.names]
    for found in ("10.77.0.0/24", "10.77.0.1", *macs):
        assert f'"{found}"' in inventory, inventory
    with stage.world.controller.enter():
        table = {f"{one.address} {one.mac}" for one in neighbours() if str(one.address) == stage.world.address("pi1")}
    known = controller.python("-c", NEIGHBOURS)
    assert table
    assert table <= set(known.splitlines())


def write_service(stage, line_end):
    (stage.desk / "greeter").mkdir(exist_ok=True)
    for name, text in (("greeter.service", UNIT), ("greet", SCRIPT)):
        (stage.desk / "greeter" / name).write_text(text, newline=line_end)


def add_service(stage):
    """With the line ends of Windows, and without an executable bit."""
    write_service(stage, "\r\n")
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text() + SERVICE, newline="\r\n")
    secret = stage.desk / "home.secrets/greeting"
    secret.write_bytes(b"hi\r\n")
    secret.chmod(0o600)


def check_cluster(stage, controller):
    count(stage)
    status = json.loads(controller.picluster("status", "home", "--json", "--wait", "30", codes=(0, 1)))
    assert all(node["version"] for node in status["cluster"]["nodes"]), status
    assert "pi3 │ h" in controller.picluster("run", "-i", "home", "--", "cat /run/greeting")
    assert "greeter" in controller.picluster("services", "-i", "home", "--wait", "30", codes=(0, 1))
    assert "✓" in controller.picluster("doctor", "-i", "home", "--all", codes=(0, 1, 2))
    diagnosis = parse_json(controller.picluster("doctor", "-i", "home", "--json", codes=(0, 1, 2)))
    assert list_problems(diagnosis, "secrets closed") == []
    assert "[backup]" in controller.picluster("backup", "-i", "home", codes=(2,))
    for name in stage.names:
        expect_apart(stage.pi(name))
    # The length of the outage is not for a test to judge on a busy machine.
    said = controller.picluster("drill", "home", "--yes", "--force", codes=(0, 1))
    check_survived(stage.desk, said)
    drill = json.loads((stage.desk / "home.secrets/history.jsonl").read_text().splitlines()[-1])
    assert drill["holder"] in set(stage.names) - {drill["cut"]}, said
