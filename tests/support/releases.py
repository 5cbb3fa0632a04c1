"""The package as an earlier release had it, from the project's history."""

import subprocess
from pathlib import Path

import pytest

from tests.needs import NO_HISTORY, need

PROJECT = Path(__file__).parents[2]
RELEASES = {
    "0.1.0": "afcb0a0",
    "0.2.0": "36c181c",
    "0.3.0": "f1050b3e",
    "0.4.0": "947c8bcc",
    "0.5.0": "bc022de4",
    "0.6.0": "b9b337bb",
    "0.7.0": "c718d123",
    "0.8.0": "9a2557ff",
    "0.9.0": "4207c711",
    "0.10.0": "935ee466",
}
GIT = ("git", "-c", "safe.directory=*", "-C", str(PROJECT))


def need_history(commit: str) -> None:
    """Leaves out the running test in an archive or a shallow clone."""
    need("git")
    if subprocess.run([*GIT, "cat-file", "-e", commit], capture_output=True, check=False).returncode:
        pytest.skip(NO_HISTORY)


def unpack_release(commit: str, place: Path, *, whole: bool = False) -> None:
    """Writes `picluster` into that directory; with `whole` also the folders that it links to."""
    unpack_folder(commit, "." if whole else "picluster", place)


def unpack_folder(commit: str, folder: str, place: Path) -> None:
    need_history(commit)
    packed = subprocess.run([*GIT, "archive", commit, folder], stdout=subprocess.PIPE, check=True).stdout
    subprocess.run(["tar", "-x", "-C", place], input=packed, check=True)
