"""Plays the story of all apps, or of those that are named, and writes their downtimes on the page of benchmarks."""

import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.zoo.apps import APPS
from tests.zoo.story import RESULTS

PAGE = Path(__file__).parents[2] / "docs/project/benchmarks.md"


def with_downtimes(page, results):
    """Replace the rows of the apps whose takeover was measured. Other apps keep theirs."""
    for name, steps in results.items():
        if times := re.findall(r"[\d.]+ s", steps.get("power_cut", "")):
            row = f"| {name} | {' | '.join(times)} | `zoo` |"
            page, count = re.subn(rf"(?m)^\| {name} \|.*`zoo`.*$", row, page)
            if not count:
                print(f"add this row to {PAGE}: {row}")
    return page


def main(labs, *names):
    if unknown := sorted({*names} - {*APPS}):
        sys.exit(f"the zoo has no {unknown[0]}, only: {', '.join(APPS)}")
    tests = [f"tests/machines/apps/test_zoo.py::test_{name.replace('-', '_')}" for name in names or APPS]
    with tempfile.TemporaryDirectory() as folder:
        command = [sys.executable, "-m", "pytest", "-m", "machine", "--no-skips", "-n", labs, *tests]
        code = subprocess.run(command, env=os.environ | {RESULTS: folder}, check=False).returncode
        results = {file.name: json.loads(file.read_text()) for file in Path(folder).iterdir()}
    for name, steps in sorted(results.items()):
        print(f"{name}: {', '.join(f'{step} {result}' for step, result in steps.items())}")
    PAGE.write_text(with_downtimes(PAGE.read_text(), results))
    return code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
