"""Has mypy check the controller for macOS and Windows: python -m tests.portable.check_types"""

import json
import subprocess
import sys
import tomllib
from pathlib import Path

from tests.portable.node_modules import CALLED_ON_NODES, LEFT_OUT

ROOT = Path(__file__).parents[2]


def start(platform):
    """With the project's settings. Each platform has its own cache, so they run side by side."""
    cache = ROOT / ".mypy_cache" / platform
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["mypy"]
    left_out = {
        "module": [f"picluster.{pattern}" for pattern in (*LEFT_OUT[platform], CALLED_ON_NODES)],
        "ignore_errors": True,
    }
    overrides = [*settings.pop("overrides"), left_out]
    settings |= {"packages": ["picluster"], "platform": platform, "cache_dir": str(cache)}
    tables = [("[tool.mypy]", settings), *(("[[tool.mypy.overrides]]", one) for one in overrides)]
    lines = [line for head, table in tables for line in (head, *(f"{key} = {json.dumps(table[key])}" for key in table))]
    cache.mkdir(parents=True, exist_ok=True)
    (cache / "mypy.toml").write_text("\n".join(lines), encoding="utf-8")
    command = [sys.executable, "-m", "mypy", "--config-file", cache / "mypy.toml"]
    return subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)


def main():
    runs = {platform: start(platform) for platform in LEFT_OUT}
    for platform, run in runs.items():
        print(*(f"{platform}: {line}" for line in run.communicate()[0].splitlines()), sep="\n")
    failed = any(run.returncode for run in runs.values())
    if failed:
        print("Use picluster/core/portable; or list a module that only nodes run in tests/portable/node_modules.py")
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
