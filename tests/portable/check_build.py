"""Builds the package with warnings as errors: python -m tests.portable.check_build

Every installation builds from source with the newest setuptools, so what that deprecates today stops owners later.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from tests.portable.windows_clone import copy_sources

BUILD = "import sys; from setuptools import build_meta; getattr(build_meta, sys.argv[1])('dist')"


def find_build_failure(source):
    """What the first failed build has printed, or None."""
    for hook in ("build_sdist", "build_wheel"):
        command = [sys.executable, "-B", "-W", "error", "-c", BUILD, hook]
        built = subprocess.run(command, cwd=source, capture_output=True, text=True, check=False)
        if built.returncode:
            return built.stderr or built.stdout
    return None


def main():
    with tempfile.TemporaryDirectory(prefix="picluster-build-") as directory:
        failure = find_build_failure(copy_sources(Path(directory, "source")))
    if failure:
        sys.exit(f"{failure[-3_000:]}\nThe build warns or fails. Change pyproject.toml or setup.py as it says above.")
    print("the package builds without a warning")


if __name__ == "__main__":
    main()
