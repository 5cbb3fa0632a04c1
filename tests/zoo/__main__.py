"""Plays the story of all apps, or of those that are named, and writes their rows on the page of what was tested."""

import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.zoo.apps import APPS
from tests.zoo.story import RESULTS

PAGE = Path(__file__).parents[2] / "docs/project/tested.md"
STEPS = ("add", "use", "rehearse", "power_cut", "update", "restore", "remove")
HEAD = f"| app | {' | '.join(STEPS).replace('_', ' ')} |\n|{'---|' * (len(STEPS) + 1)}\n"


def with_rows(page, results):
    """Other apps keep theirs."""
    before, head, rest = page.partition(HEAD)
    old = re.match(r"(\|.*\n)*", rest)[0]
    rows = {line.split()[1]: line for line in old.splitlines(keepends=True)}
    rows |= {name: f"| {name} | {' | '.join(row.get(step, '') for step in STEPS)} |\n" for name, row in results.items()}
    return before + head + "".join(rows[name] for name in APPS if name in rows) + rest.removeprefix(old)


def main(labs, *names):
    if unknown := sorted({*names} - {*APPS}):
        sys.exit(f"the zoo has no {unknown[0]}, only: {', '.join(APPS)}")
    tests = [f"tests/machines/apps/test_zoo.py::test_{name.replace('-', '_')}" for name in names or APPS]
    with tempfile.TemporaryDirectory() as folder:
        command = [sys.executable, "-m", "pytest", "-m", "machine", "--no-skips", "-n", labs, *tests]
        code = subprocess.run(command, env=os.environ | {RESULTS: folder}, check=False).returncode
        results = {file.name: json.loads(file.read_text()) for file in Path(folder).iterdir()}
    PAGE.write_text(with_rows(PAGE.read_text(), results))
    return code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
