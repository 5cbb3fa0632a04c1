"""Copies of a node's programs that keep all of their files in a folder."""

import re
import shlex

from picluster.provision.software.standalone import SHEBANG
from tests.support.python import NODE_PYTHON

NODE_PATH = re.compile(
    r"/(?:run/|var/lib/|opt/|sys/class/|proc/1/cgroup|etc/resolv|etc/picluster/cluster|usr/local/libexec/)"
)
SEARCH_PATH = 'os.environ.get("PATH")'


def install_program(root, name, text):
    """Write a program whose paths lead below `root`, and that looks for other programs in its opt/picluster/bin first."""
    text = NODE_PATH.sub(lambda path: f"{root}{path[0]}", text).replace("/proc/1/ns/net", "/proc/self/ns/net")
    text = text.replace(f"{root}/usr/local/libexec/", f"{root}/")
    text = text.replace(SEARCH_PATH, f'"{root}/opt/picluster/bin", {SEARCH_PATH}', 1)
    text = text.replace(SHEBANG, f"#!/usr/bin/env -S {shlex.quote(NODE_PYTHON)} {SHEBANG.split()[1]}", 1)
    (file := root / name).write_text(text, encoding="utf-8")
    file.chmod(0o755)
    return file
