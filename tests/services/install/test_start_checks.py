"""A start that unfinished data blocks leaves its cause for the executor, until a start passes all checks."""

import shlex
import subprocess

from picluster.core.conditions.reasons import Code
from picluster.core.model.backup import REFILLING, RESTORING
from picluster.core.model.containers import Volume
from picluster.core.model.services import Run, Service
from picluster.services.install.service_resources import drop_in_text
from picluster.services.rules.obstacles import Obstacles


def test_an_unfinished_restore_and_a_half_refilled_mirror_are_told_apart(tmp_path):
    data, note = tmp_path / "100% of $data", tmp_path / "home.start/note"
    data.mkdir()
    mirror = Volume("home", str(data), ("pi1", "pi2"), mirrored=True)
    lines = drop_in_text(Service("home", "home.service", Run.ONCE, "web", volumes=(mirror,))).splitlines()
    checks = [line.partition("=+")[2].replace("$$", "$").replace("%%", "%") for line in lines if "refused" in line]

    def start():
        """The cause that the executor finds, if a check fails."""
        for check in checks:
            # As systemd splits it: no shell expands the name of the file.
            words = shlex.split(check.replace("/run/picluster-notes", f'"{tmp_path}"'))
            if subprocess.run(words, capture_output=True, check=False).returncode:
                obstacles = Obstacles()
                obstacles.update(0, None, (), note.read_text())
                return obstacles.cause.code
        return None

    for marker, code in ((RESTORING, Code.RESTORE_UNFINISHED), (REFILLING, Code.REFILL_UNFINISHED)):
        (data / marker).touch()
        assert start() is code
        (data / marker).unlink()
        assert (start(), note.exists()) == (None, False)
