"""The tests' own Python where a shell or the kernel reads its path, which may have a blank in it."""

import shlex
import sys

PYTHON_WORD = shlex.quote(sys.executable)
SHEBANG = f"#!/usr/bin/env -S {PYTHON_WORD} -IS"
"""The first line of a script that needs the standard library alone."""
