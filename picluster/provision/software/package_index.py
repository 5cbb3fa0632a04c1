"""Downloads a wheel for any platform from the package index, with the user's pip.

pip runs as a program: it has no API (pip.pypa.io, "Using pip from your program"), and the program uses the user's
configuration, mirrors and certificates. It checks the wheel against the SHA-256 in the index. Nothing is built, since a
source distribution would run its author's code.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from pathlib import Path

from picluster.core.portable.processes import capture
from picluster.provision.software.wheels import Platform

LONGEST_S = 300
"""Timeout for one wheel, for slow connections."""
PATIENCE = ("--retries", "1", "--timeout", "15")
"""An index that does not answer takes half a minute, instead of pip's default of four."""


def fetch(library: str, version: str, platform: Platform, directory: Path, environment: Mapping[str, str]) -> str:
    """Downloads the best wheel into the directory. Returns the reason if that fails, as part of a sentence; else empty.

    `environment` is pip's, which may select another index.
    """
    target = ["--implementation", "cp", "--python-version", f"{platform.python[0]}.{platform.python[1]}"]
    target += ["--abi", platform.interpreter, *(word for name in platform.machines for word in ("--platform", name))]
    # -P: ignore a file pip.py in the working directory.
    command = [sys.executable, "-P", "-m", "pip", "--no-input", "--disable-pip-version-check", "download", *PATIENCE]
    command += ["--no-deps", "--only-binary=:all:", "--progress-bar=off", "--dest", str(directory), *target]
    try:
        done = capture([*command, f"{library}=={version}"], LONGEST_S, environment=environment)
    except TimeoutError:
        return f"the package index timed out after {LONGEST_S} s"
    except OSError as error:
        return f"pip cannot be started: {error}"
    return _reason(done.errors) if done.code else ""


def _reason(said: str) -> str:
    lines = [line.strip() for line in said.splitlines() if line.strip()]
    if any("No module named pip" in line for line in lines):
        return "pip is not installed for this Python"
    if any("Retrying (" in line or "connection" in line.lower() for line in lines):
        return "the package index cannot be reached"
    if any("No matching distribution found" in line for line in lines):
        return "the package index has no wheel that fits"
    return f"pip reports: {lines[-1]}" if lines else "pip gives no reason"
