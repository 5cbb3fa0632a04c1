"""The steps of docs/start/install.md: one of the nodes is the controller, and then it dies."""

import shutil
import subprocess
import sys
import zlib
from importlib import metadata

import pytest
from packaging.requirements import Requirement

from picluster.lab.booted.machine import build_nsenter_prefix
from picluster.lab.booted.root_system import cache_directory_of
from picluster.lab.booted.stock_system import PASSWORD
from tests.machines.reports import parse_json
from tests.machines.support.fresh import PROMPT, WEB, YES, count, fresh, holder
from tests.machines.support.terminal import typed
from tests.own_network import outside

CONSOLE = [
    one.name
    for one in map(Requirement, metadata.requires("picluster-toolkit"))
    if not one.marker or one.marker.evaluate({"extra": "console"})
]
# The pip that comes with Python need not be in the index.
VERSIONS = [name if name == "pip" else f"{name}=={metadata.version(name)}" for name in CONSOLE]
INSTALLED = cache_directory_of() / f"console-{zlib.crc32(' '.join(VERSIONS).encode()):08x}"
HOME = "/home/pi"


@pytest.fixture
def _libraries():
    """Those that pipx would install for the Pis' Python. Their network has no package index."""
    if not (INSTALLED / "complete").exists():
        python = ["--python-version=3.13", "--only-binary=:all:", "--no-compile", "--upgrade", f"--target={INSTALLED}"]
        with outside():
            subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", *python, *VERSIONS], check=True)
        (INSTALLED / "complete").touch()


def install(stage, name):
    pi = stage.pi(name)
    shutil.copytree(INSTALLED, pi.host_path_of(f"{HOME}/console"))
    shutil.copytree(stage.world.directory / "program/picluster", pi.host_path_of(f"{HOME}/console/picluster"))
    shutil.copytree(stage.desk / ".cache", pi.host_path_of(f"{HOME}/.cache"))
    pi.host_path_of(f"{HOME}/cluster").mkdir(exist_ok=True)
    pi.run("chown", "-R", "pi:", HOME)


def picluster(stage, name, line, answers=(), codes=(0,)):
    script = f"cd ~/cluster && PYTHONPATH=~/console exec python3 -m picluster.cli.main {line}"
    command = [
        *build_nsenter_prefix(stage.pi(name).find_init_pid()),
        "runuser",
        "--pty",
        "--login",
        "pi",
        "--command",
        script,
    ]
    said = typed(command, answers, directory=stage.desk, environment=stage.environment, most_s=300)
    assert said.code in codes, said.text
    return said.text


@pytest.mark.rare
@pytest.mark.usefixtures("_libraries")
@fresh(3, most_s=560.0)
def test_a_node_sets_the_cluster_up_and_another_one_goes_on_when_it_dies(stage):
    (stage.desk / ".ssh").mkdir()
    key = stage.desk / ".ssh/tablet"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    for name in ("pi1", "pi2"):
        added = stage.ssh(name, "mkdir -p .ssh; cat >>.ssh/authorized_keys", told=key.with_suffix(".pub").read_text())
        assert added.returncode == 0, added.stderr
    install(stage, "pi1")
    said = picluster(stage, "pi1", f"new home --yes --address web={WEB}")
    inventory = stage.pi("pi1").host_path_of(f"{HOME}/cluster/home.toml").read_text()
    assert "10.77.0.11" in inventory, f"it has not found its own Pi:\n{said}\n{inventory}"
    picluster(stage, "pi1", "up --yes", [(YES, "all"), (PROMPT, PASSWORD)])
    assert stage.ssh("pi1", "true").returncode != 0, "the password opens nothing any more"
    assert stage.ssh("pi1", "-i", str(key), "hostname").stdout == "pi1\n"
    picluster(stage, "pi1", "status home --wait 30", codes=(0, 1))
    picluster(stage, "pi1", "move web --to pi1 -i home")
    assert "pi1" in picluster(stage, "pi1", "drill --yes --force", codes=(2,))
    picluster(stage, "pi1", "ssh pi2 -- 'tar -xz' < <(tar -cz -C ~ cluster)")

    count(stage)
    stage.world.cut("pi1")
    stage.until(lambda: holder(stage) in {"pi2", "pi3"}, "another Pi answers")
    assert stage.ssh("pi2", "-i", str(key), "ls cluster").stdout.split() == ["home.secrets", "home.toml"]
    install(stage, "pi2")
    said = picluster(stage, "pi2", "status home --json", codes=(1,))
    assert parse_json(said)["health"] == "degraded"
    said = picluster(stage, "pi2", "up --yes --json --limit pi2,pi3", [(PROMPT, PASSWORD)], codes=(0, 1))
    assert [(node["changes"], node["state"] == "failed") for node in parse_json(said)["report"]["nodes"]] == [(0, False)] * 2
