"""`check` names the options and commands that Podman would refuse."""

import re
import subprocess

import pytest

from picluster.core.model.containers import Container
from picluster.services.containers.image import advise_on_page_size
from picluster.services.containers.option_checks import find_option_problems
from picluster.services.containers.option_names import ALIASES, KNOWN_OPTIONS, SWITCHES
from picluster.services.containers.option_reader import read_options


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ({"options": ("--privilged",)}, "Perhaps you mean --privileged"),
        ({"options": ("--restart", "always")}, "restarts the container itself"),
        ({"options": ("--link=db",)}, "does not support links"),
        ({"options": ("--init", "serve")}, '"serve" as the image name'),
        ({"options": ("--cap-add=NET_RAW", "NET_ADMIN")}, '"NET_ADMIN" as the image name'),
        ({"command": ("redis-server --save 60",)}, "Quote each argument separately"),
    ],
)
def test_what_podman_would_refuse_is_named_once(keys, said):
    [doubt] = find_option_problems(read_options(Container("app", keys.get("command", ())), keys.get("options", ())))
    assert said in ". ".join(doubt)


def test_values_in_a_word_of_their_own_and_a_line_for_a_shell_are_accepted():
    options = ("--user", "1000", "-e", "A=b c", "--oom-score-adj", "-500", "--entrypoint", '["sh", "-c"]', "--init")
    assert not list(find_option_problems(read_options(Container("app", ("ls -l",)), options)))


@pytest.mark.needs("podman")
def test_all_options_of_the_real_podman_are_known():
    told = subprocess.run(["podman", "run", "--help"], capture_output=True, text=True, check=True, timeout=100).stdout
    names = set(re.findall(r"(?m)^ +(?:-\w, )?--([a-z0-9-]+)", told))
    assert names - set(KNOWN_OPTIONS) == {"help"}
    switches = set(re.findall(r"(?m)^ +(?:-\w, )?(--[a-z0-9-]+)  ", told))
    assert switches - {"--help"} == {name for name in SWITCHES if name[2:] in names}
    assert set(re.findall(r"(?m)^ +(-\w), (--[a-z0-9-]+)", told)) <= ALIASES.items()


def test_a_program_that_aborts_on_the_pages_of_a_pi_5_gets_the_fix():
    assert "kernel=kernel8.img" in advise_on_page_size(["<jemalloc>: Unsupported system page size", "Aborted"])[0]
    assert advise_on_page_size(["Aborted"]) == []
