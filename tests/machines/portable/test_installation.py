"""The last commit installs from a wheel and from a git URL, and works without its checkout."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from tests.own_network import outside
from tests.support.manual import ROOT
from tests.support.releases import GIT, need_history

pytestmark = [pytest.mark.machine, pytest.mark.rare]


def run(*command, directory):
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    done = subprocess.run(
        command, cwd=directory, env=environment, input="", capture_output=True, text=True, timeout=600, check=False
    )
    assert done.returncode == 0, f"{command}:\n{done.stdout}{done.stderr}"
    return done.stdout


@pytest.mark.parametrize("source", ["wheel", "git URL"])
def test_an_installation_has_the_manual_and_runs_the_demo(source, tmp_path):
    need_history("HEAD")
    clone = tmp_path / "clone"
    run(*GIT, "clone", "--quiet", ROOT, clone, directory=tmp_path)
    run(sys.executable, "-m", "venv", "environment", directory=tmp_path)
    pip = tmp_path / "environment/bin/pip"
    with outside():
        if source == "wheel":
            run(pip, "wheel", "--no-deps", clone, directory=tmp_path)
            url = next(tmp_path.glob("*.whl")).as_uri()
        else:
            url = clone.as_uri().replace("file://", "git+file://localhost")  # an older pip needs a host
        run(pip, "install", f"picluster-toolkit[console] @ {url}", directory=tmp_path)
    shutil.rmtree(clone)

    picluster = tmp_path / "environment/bin/picluster"
    for page in ("first-cluster", "hardware", "changelog"):
        assert run(picluster, "docs", page, directory=tmp_path).startswith("# ")
    assert json.loads(run(picluster, "demo", "--json", directory=tmp_path))
