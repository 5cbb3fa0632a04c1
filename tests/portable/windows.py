"""The real Python for Windows, from conda-forge, under Wine. It is installed once, in the cache of the lab."""

import fcntl
import hashlib
import os
import platform
import shutil
import subprocess
import sys
import tomllib
from contextlib import contextmanager
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from picluster.lab.booted.root_system import cache_directory_of
from picluster.provision.software.wheels import LIBRARIES
from tests.needs import need
from tests.own_network import outside

ROOT = Path(__file__).parents[2]
PYTHON = "3.11"
"""Newer ones crash under Wine 8."""
PINS = ("cryptography==42.0.4", "bcrypt==4.1.2")
"""Newer ones call functions that Wine 8 lacks."""
FOR_WINDOWS = ("tzdata",)
"""tzlocal needs it on Windows, but pip reads the conditions of libraries for the system on which it runs."""
QUIET = {"WINEDEBUG": "-all,err+module", "WINEDLLOVERRIDES": "mscoree,mshtml,winemenubuilder.exe="}
"""The loader's errors stay on. Otherwise, a DLL that fails to start leaves only exit code 66, the low byte of 0xC0000142."""


def requirements():
    """Those of pyproject.toml on Windows. The nodes' libraries have this machine's versions, whose wheels the lab has."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    wanted = map(Requirement, [*project["dependencies"], *project["optional-dependencies"]["console"]])
    ours = [
        f"{one.name}{one.specifier}" for one in wanted if not one.marker or one.marker.evaluate({"sys_platform": "win32"})
    ]
    return [*ours, *(f"{one.name}=={metadata.version(one.name)}" for one in LIBRARIES), *PINS, *FOR_WINDOWS]


def place():
    digest = hashlib.sha256(" ".join([PYTHON, *requirements()]).encode()).hexdigest()[:12]
    return cache_directory_of().parent / f"windows-{digest}"


def install():
    """Leaves out the running test where that is not possible."""
    need("root", "wine")
    if platform.machine() != "x86_64" or not shutil.which("micromamba"):
        pytest.skip("Python for Windows needs an x86-64 machine, and micromamba to install it")
    home = place()
    with _alone(home), outside():
        if (home / "complete").exists():
            return
        shutil.rmtree(home, ignore_errors=True)
        python = ["--platform=win-64", f"--prefix={home / 'python'}", "--channel=conda-forge", f"python={PYTHON}"]
        _run("micromamba", "create", "--yes", "--quiet", *python)
        wheels = ["--platform=win_amd64", f"--python-version={PYTHON}", "--only-binary=:all:", "--no-compile", "--upgrade"]
        _run(sys.executable, "-m", "pip", "install", *wheels, f"--target={home}/python/Lib/site-packages", *requirements())
        (home / "complete").touch()


def path_in_windows(path):
    return f"Z:{path}".replace("/", "\\")


class Windows:
    """`python` is the command; Wine 8 cannot give it a regular file as its output."""

    def __init__(self, home, base):
        self.python = ["wine", str(home / "python/python.exe")]
        self.environment = {**base, **QUIET, "WINEPREFIX": str(home / "prefix"), "LC_ALL": "C.UTF-8"}
        for name in {"PYTHONPATH", "XDG_CACHE_HOME"} & set(base):
            self.environment[name] = ";".join(map(path_in_windows, base[name].split(os.pathsep)))
        for name in ("DISPLAY", "WAYLAND_DISPLAY", "PYTHONDONTWRITEBYTECODE", "PYTHONUTF8", "PYTHONIOENCODING"):
            self.environment.pop(name, None)


@contextmanager
def running(base):
    """Wine during the block, in the network of the caller: its server opens the sockets of all programs."""
    home = place()
    windows = Windows(home, base)

    def wine(*words, check=True):
        nothing = subprocess.DEVNULL  # its services keep what they inherit
        subprocess.run(words, env=windows.environment, stdin=nothing, stdout=nothing, stderr=nothing, check=check)

    with _alone(home):
        (home / "prefix").mkdir(exist_ok=True)
        wine("wineserver", "--persistent")
        try:
            wine("wine", "cmd", "/c", "exit")
            yield windows
        finally:
            wine("wineserver", "--kill", check=False)


@contextmanager
def _alone(home):
    home.parent.mkdir(parents=True, exist_ok=True)
    with home.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _run(*command):
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr[-2000:]}"
