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

DOWNLOAD_TIMEOUT_S = 300
"""Timeout for one wheel, for slow connections."""
PIP_TIMEOUT_OPTIONS = ("--retries", "1", "--timeout", "15")
"""An index that does not answer takes half a minute, instead of pip's default of four."""


def download_wheel(library: str, version: str, platform: Platform, directory: Path, environment: Mapping[str, str]) -> str:
    """Download the best wheel for the platform into the directory. Returns an empty string, or a phrase that says why it
    failed.

    `environment` is pip's, which may select another index.
    """
    platform_options = ["--implementation", "cp", "--python-version", f"{platform.python[0]}.{platform.python[1]}"]
    platform_options += [
        "--abi",
        platform.interpreter,
        *(argument for name in platform.machines for argument in ("--platform", name)),
    ]
    # -P: ignore a file pip.py in the working directory.
    command = [
        sys.executable,
        "-P",
        "-m",
        "pip",
        "--no-input",
        "--disable-pip-version-check",
        "download",
        *PIP_TIMEOUT_OPTIONS,
    ]
    command += ["--no-deps", "--only-binary=:all:", "--progress-bar=off", "--dest", str(directory), *platform_options]
    try:
        pip_result = capture([*command, f"{library}=={version}"], DOWNLOAD_TIMEOUT_S, environment=environment)
    except TimeoutError:
        return f"the package index timed out after {DOWNLOAD_TIMEOUT_S} s"
    except OSError as error:
        return f"pip cannot be started: {error}"
    return _explain_pip_failure(pip_result.errors) if pip_result.code else ""


def _explain_pip_failure(error_output: str) -> str:
    lines = [line.strip() for line in error_output.splitlines() if line.strip()]
    if any("No module named pip" in line for line in lines):
        return "pip is not installed for this Python"
    if any("Retrying (" in line or "connection" in line.lower() for line in lines):
        return "the package index cannot be reached"
    if any("No matching distribution found" in line for line in lines):
        return "the package index has no matching wheel"
    return f"pip reports: {lines[-1]}" if lines else "pip gave no reason"
