"""A start that unfinished data blocks leaves its cause for the executor, until a start passes all checks."""

import os
import re
import subprocess

import pytest

from picluster.core.conditions.reasons import Code
from picluster.core.model.backup import REFILLING_MARKER, RESTORING_MARKER
from picluster.core.model.containers import Volume
from picluster.core.model.services import RunMode, Service
from picluster.services.install.service_resources import format_lease_drop_in
from picluster.services.rules.start_blockers import Obstacles
from tests.support.step_script import StepScript

WORD = re.compile(r'"((?:\\.|[^"\\])*)"|(\S+)')
"""In systemd's dump of a unit."""


def commands_of(text, folder):
    """The words of each command, as systemd has read them from this drop-in."""
    (folder / "home.service").write_text(f"{text}\n[Service]\nExecStart=/bin/true\n[Unit]\nDefaultDependencies=no\n")
    verify, environment = ["systemd-analyze", "verify", "--man=no", "./home.service"], {"SYSTEMD_LOG_LEVEL": "debug"}
    dump = subprocess.run(verify, cwd=folder, env=os.environ | environment, capture_output=True, text=True, check=False)
    for line in re.findall("Command Line: (.*)", dump.stdout):
        words = (plain or re.sub(r"\\(.)", r"\1", quoted) for quoted, plain in WORD.findall(line))
        # Variables are replaced only at the start, and this unit has none (man 5 systemd.service, "Command lines").
        yield [re.sub(r"\$(\$)|\$\{[^}]*\}", r"\1", word) for word in words]


@pytest.mark.needs("systemd-analyze")
def test_an_unfinished_restore_and_a_half_refilled_mirror_are_told_apart(tmp_path):
    data, note = tmp_path / "100% of $data", tmp_path / "run/picluster-notes/home.start/note"
    data.mkdir()
    mirror = Volume("home", str(data), ("pi1", "pi2"), mirrored=True)
    text = format_lease_drop_in(Service("home", "home.service", RunMode.ONCE, "web", volumes=(mirror,)))
    script = StepScript(tmp_path)
    script.write("run/picluster-executor/leases/home", f"{10**15} 0 home.service\n")
    commands = commands_of(script.redirect(text).replace(" volume=home", ""), tmp_path)
    checks = [words for words in commands if {"admit", "check-markers"} & set(words)]
    assert len(checks) == 2

    def start():
        """The cause that the executor finds, if a check fails."""
        for check in checks:
            if subprocess.run(check, capture_output=True, check=False).returncode:
                obstacles = Obstacles()
                obstacles.update(0, None, (), note.read_text())
                return obstacles.cause.code
        return None

    for marker, code in ((RESTORING_MARKER, Code.RESTORE_UNFINISHED), (REFILLING_MARKER, Code.REFILL_UNFINISHED)):
        (data / marker).touch()
        assert start() is code
        (data / marker).unlink()
        assert (start(), note.exists()) == (None, False)
