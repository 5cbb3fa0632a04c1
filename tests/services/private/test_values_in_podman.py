"""Real Podman gives a container the values of its private file, whatever their characters."""

import json
import tempfile
from pathlib import Path

import pytest

from tests.podman import own_podman

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list"),
]
VARIABLES = {
    "BLANKS": "  m4rked \t",
    "QUOTES": "\"m4rked\" 'a' $HOME %n \\n # = 电影",
    "LINES": "m4rked\n#two\n",
    "LONG": "m4rked" * 12_000,
    "EMPTY": "",
    "with.dot": "m4rked",
    "PATH": "/m4rked",
    "HOME": "/m4rked",
    "TMPDIR": "/m4rked",
}


def test_a_container_gets_each_value_and_podman_s_command_line_has_none():
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:  # Podman wants short paths
        text = '[services.app]\nimage = "app:1"\naddress = "web"\ncommand = ["env", "-0"]\n'
        text += "".join(f"environment.{json.dumps(name)} = {json.dumps(value)}\n" for name, value in VARIABLES.items())
        output = podman.start(text, podman.image(), before_podman=f'echo "$@" >{place}/words')
        assert VARIABLES.items() <= dict(pair.split("=", 1) for pair in output.split("\0") if pair).items()
        assert "m4rked" not in Path(place, "words").read_text()
