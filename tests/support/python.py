"""The tests' own Python where a shell or the kernel reads its path, which may have a blank in it."""

import shlex
import sys
from pathlib import Path

PYTHON_WORD = shlex.quote(sys.executable)
SHEBANG = f"#!/usr/bin/env -S {PYTHON_WORD} -IS"
"""The first line of a script that needs the standard library alone."""
NODE_PYTHON = "/usr/bin/python3" if Path("/usr/bin/python3").exists() else sys.executable
"""For programs that run on nodes. The tests' own may lie where only root may look, and conda's lacks `os.pidfd_open`."""
