"""The real Python for Windows, under Wine, in a clone as Git for Windows makes it. No Pi takes part.

Not covered: Windows' firewall, SSH agent and package manager, `icacls`, and how the dashboard looks there.
"""

import json
import os
import re

import pytest

from tests.machines.support.terminal import typed
from tests.portable import windows
from tests.portable.checks import System, check_cards, check_helps
from tests.portable.windows_clone import clone

pytestmark = [pytest.mark.machine, pytest.mark.xdist_group("wine")]

LOCK = """
import subprocess, sys
from pathlib import Path
from picluster.provision.lock import hold_cluster_lock

with hold_cluster_lock(Path("lock"), "first@desk", "up"):
    subprocess.run([sys.executable, "-c", '''
from pathlib import Path
from picluster.provision.lock import hold_cluster_lock
try:
    with hold_cluster_lock(Path("lock"), "second@desk", "up"): pass
except Exception as error:
    print(error)
'''])
with hold_cluster_lock(Path("lock"), "third@desk", "up"):
    print("free again")
"""
FILES = """
from pathlib import Path
from picluster.cards.system.image_cache import ImageCache
from picluster.core.portable.permissions import is_private
from picluster.core.system.files import create_file, replace_file

for name, mode in (("secret", 0o600), ("plain", 0o666)):
    create_file(Path(name), "one\\n", mode)
    replace_file(Path(name), b"two\\n")
    print(name, is_private(Path(name)), Path(name).read_bytes(), Path(name + ".old").read_bytes())
try:
    create_file(Path("secret"), "three\\n", 0o600)
except FileExistsError:
    print("kept")
for data in (b"a\\n", b"b\\n"):
    with ImageCache(Path("cache")).lock_download("image", "url", print) as part:
        part.append(data)
        if part.size == 4:
            print(part.finish("image").read_bytes())
"""
HOST_KEYS = """
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from picluster.provision.ssh.host_keys import HostKeyVerifier
from picluster.provision.ssh.keys import make_key_pair
from picluster.provision.trust.host_key import HostKey

keys = {f"pi{number}": HostKey.parse(make_key_pair("")[1]) for number in range(20)}
trust = HostKeyVerifier(Path("known_hosts"), keys, lambda node, fingerprint: False)
with ThreadPoolExecutor(10) as pool:
    list(pool.map(trust.verify_key, keys, keys.values()))
print(len(Path("known_hosts").read_text().splitlines()))
"""
CHILDREN = """
import sys, tempfile
from picluster.core.portable.processes import ShellOnSocket
from picluster.core.portable.children import ChildCommand

asks = "from picluster.core.console.dialogue import ask_at_terminal; print(ask_at_terminal('Password: ', secret=True)[::-1])"
print(ChildCommand([], [sys.executable, "-c", asks]).wait(print, lambda question, secret: f"{question}{secret}"))
proxy = ShellOnSocket(f'{sys.executable} -c "print(input().upper())"', tempfile.TemporaryFile())
proxy.socket.sendall(b"through the proxy\\n")
print(proxy.socket.makefile().read())
proxy.close()
"""
KEYS = """
from pathlib import Path
from picluster.core.portable.terminal import Terminal

input("Enter: ")  # Wine reads its terminal only after the first blocking read
keys = []
assert Terminal.usable()
with Terminal() as terminal:
    terminal.write("ready")
    while "!" not in keys:
        keys += terminal.keys(1)
Path("keys").write_text(" ".join(keys))
"""


@pytest.fixture(scope="module")
def wine(tmp_path_factory):
    windows.install()
    with windows.running({**os.environ, "PYTHONPATH": str(clone(tmp_path_factory.mktemp("windows") / "clone"))}) as running:
        yield running


@pytest.fixture
def pc(wine, tmp_path):
    return System("Windows", wine.python, wine.environment, tmp_path)


def test_every_verb_has_a_help(pc):
    check_helps(pc)
    assert "WSL" in pc.picluster("demo", code=2)
    assert "picluster ssh NODE" in pc.picluster("status", "--run-dir", "run", code=2)


def test_the_manual_and_the_recipes_are_found_without_links(pc):
    assert pc.picluster("docs", "hardware").startswith("# ")
    assert "pihole" in pc.picluster("services", "add")


@pytest.mark.needs("mcopy", "mkfs.fat", "mke2fs")
def test_a_card_is_prepared_for_imager(pc):
    check_cards(pc)


def test_secrets_that_others_may_read_are_refused(pc):
    made = json.loads(pc.picluster("new", "home", "--yes", "--no-look", "--json").partition("\n}")[0] + "}")
    assert r"home.secrets\cluster.key" in made["secrets"]
    assert re.search(r'^time_zone = "\S+"', (pc.desk / "home.toml").read_text(), re.MULTILINE)
    (pc.desk / "shared").write_bytes((pc.desk / "home.secrets/cluster.key").read_bytes())
    (pc.desk / "shared").chmod(0o644)
    (pc.desk / "shared").replace(pc.desk / "home.secrets/cluster.key")
    said = pc.picluster("up", "--yes", code=2)
    assert re.search(r"icacls .*cluster.key.* /remove:g \*S-1-1-0", said)


def test_one_controller_at_a_time_has_the_lock(pc):
    assert re.fullmatch(r"first@desk .*picluster up.*\nfree again\n", pc.python("-c", LOCK))


def test_files_keep_their_bytes_and_their_privacy(pc):
    lines = [r"secret True b'two\n' b'one\n'", r"plain False b'two\n' b'one\n'", "kept", r"b'a\nb\n'"]
    assert pc.python("-c", FILES).splitlines() == lines


def test_host_keys_of_many_nodes_are_remembered_at_the_same_time(pc):
    assert pc.python("-c", HOST_KEYS) == "20\n"


def test_other_programs_are_answered_through_pipes(pc):
    assert pc.python("-c", CHILDREN).strip().splitlines() == ["Password: True"[::-1], "0", "THROUGH THE PROXY"]


def test_keys_of_the_console_have_their_names(pc):
    said = typed(
        [*pc.command, "-c", KEYS],
        [("Enter:", "\r"), ("ready", "q\x1b[A\x1b[6~!")],
        directory=pc.desk,
        environment=pc.environment,
        raw=True,
    )
    assert said.code == 0, said.text
    assert "q up page-down !" in (pc.desk / "keys").read_text()
