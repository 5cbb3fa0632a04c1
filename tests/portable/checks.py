"""What must hold on both systems without a Pi. `system` runs Python there, in a directory of its own."""

import json
import subprocess
from dataclasses import dataclass
from pathlib import Path

from picluster.cli.main import explain_unsupported_verb
from picluster.cli.verbs import VERBS
from tests.images_made import TRIXIE, Mtools, file_system_errors, make_image


@dataclass
class System:
    name: str
    command: list
    environment: dict
    desk: Path

    def python(self, *words, code=0):
        """Both outputs, the standard one first."""
        done = subprocess.run(
            [*self.command, *words],
            cwd=self.desk,
            env=self.environment,
            input=b"",
            capture_output=True,
            timeout=240,
            check=False,
        )
        said = (done.stdout + done.stderr).decode().replace("\r\n", "\n")
        assert (done.returncode, "Traceback" in said) == (code, False), said
        return said

    def picluster(self, *words, code=0):
        return self.python("-m", "picluster.cli.main", *words, code=code)


def check_helps(system):
    helps = json.loads(system.python("-c", Path(__file__).with_name("every_help.py").read_text()))
    assert list(helps) == list(VERBS)
    for verb, (code, text) in helps.items():
        assert (code, text.startswith(f"usage: picluster {verb}")) == (0, True), text
        assert (f"does not work on {system.name}" in " ".join(text.split())) == bool(
            explain_unsupported_verb(verb, system.name)
        )
    assert system.picluster("lab", "up", code=2) == f"picluster lab: {explain_unsupported_verb('lab', system.name)}\n"


def check_cards(system):
    """The image is read by mtools and fsck, which that system has not used."""
    system.picluster("new", "home", "--yes", "--no-look")
    make_image(system.desk / "lite.img", TRIXIE, boot_size=34 << 20, root_size=4 << 20)
    said = system.picluster("image", "flash", "pi2", "--image", "lite.img")
    for words in ("✓", "Raspberry Pi Imager", '"Use custom"', "home-pi2.img contains secrets"):
        assert words in said
    made = system.desk / "home-pi2.img"
    assert b"hostname: pi2\n" in Mtools(made, 8 << 20).read("user-data")
    assert file_system_errors(made, 8 << 20, 34 << 20) == ""
    assert not made.stat().st_mode & 0o007
    assert "is the card for pi2" in system.picluster("image", "verify", "pi2", made.name)
    assert "choose the disk in Raspberry Pi Imager" in system.picluster("image", "flash", "pi2=disk4", code=2)
