"""Runs a verb in the test's own process. A new Python takes a quarter of a second to load one, and most then need
milliseconds. Tests of signals, terminals, or what is loaded still need a process."""

import io
import os
import subprocess
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from tempfile import NamedTemporaryFile

import pytest

from picluster.cli.main import main


def call(*words, cwd=".", **variables):
    """Like `subprocess.run` with captured output and no input. What would be a traceback there is raised here."""
    with (
        NamedTemporaryFile("w", buffering=1) as output,  # after an OSError, `main` replaces its descriptor
        Path(os.devnull).open() as nothing,
        pytest.MonkeyPatch.context() as process,
        redirect_stdout(output),
        redirect_stderr(io.StringIO()) as errors,
    ):
        process.chdir(cwd)
        process.setattr("sys.stdin", nothing)
        for name, value in variables.items():
            process.setenv(name, value)
        code = main(words)
        output.flush()
        return subprocess.CompletedProcess(words, code, Path(output.name).read_text(), errors.getvalue())
