"""The key of the nightly run, its shells, and how it notices the owner."""

import subprocess
import sys
import threading
import tomllib

import pytest

from picluster.controller.cluster.commands.node_set_up import forget_host_key, make_host_key
from picluster.core.model.nightly import Nightly
from picluster.core.system.files import create_file
from picluster.errors import AccessError
from picluster.failover.wire import Keyring
from picluster.inventory import load
from picluster.inventory.loader import list_inventory_warnings
from picluster.nightly.commands.login_key import prepare_login
from picluster.nightly.commands.nightly import edit_section
from picluster.nightly.remote.sessions import list_command_users
from picluster.nightly.system.openssh_shell import OpenSshShell
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import call
from picluster.provision.remote.node import Node
from picluster.provision.secrets import make_secrets
from picluster.provision.ssh.keys import make_key_pair

HOME = '[cluster]\nname = "home"  # ours\n[nodes.pi1]\nrole = "witness"\n[nodes.pi2]\n[nodes.pi3]\n'
CONTROLLER_LIBRARIES = ("bcrypt", "cryptography", "fabric", "packaging", "paramiko", "pip", "segno", "yaml")


@pytest.fixture
def path(tmp_path):
    make_secrets(tmp_path / "home.toml", [], Keyring.fresh, make_key_pair, create_file)
    return tmp_path / "home.toml"


def derive(path, keys=""):
    return prepare_login(str(path), load(f"{HOME}[nightly]\n{keys}", "home.toml"))


@pytest.mark.needs("ssh-keygen")
def test_openssh_reads_the_key(path):
    login = derive(path)
    create_file(path.with_name("key"), login.private_key.decode(), 0o600)
    shown = subprocess.run(["ssh-keygen", "-y", "-f", path.with_name("key")], capture_output=True, text=True, check=True)
    assert shown.stdout.strip() == login.public_key


def test_the_key_is_replaced_with_the_node_in_charge_and_with_each_key_of_the_cluster(path):
    assert prepare_login(str(path), load(HOME, "home.toml")) is None
    assert derive(path).private_key == derive(path, 'at = "01:00"').private_key
    keys = {derive(path).public_key, derive(path, 'node = "pi3"').public_key}
    for name in ("cluster.key", "controller"):
        (path.with_suffix(".secrets") / name).unlink()
        make_secrets(path, [], Keyring.fresh, make_key_pair, create_file)
        keys.add(derive(path).public_key)
    assert len(keys) == 4


def test_the_old_card_of_a_replaced_node_loses_its_login(path):
    keys = []
    for replaced in ("pi2", "pi3", "pi2"):
        forget_host_key(path, replaced)
        make_host_key(path, replaced)
        keys.append(derive(path).public_key)
    assert keys[0] == keys[1] != keys[2]


def test_a_name_that_has_left_the_inventory_is_only_a_warning():
    text = f'{HOME}[nightly]\nnode = "pi4"\napps = ["wiki"]\nmay_pause = ["wiki"]\n'
    assert load(text, "home.toml").setting(Nightly) == Nightly("pi2")
    assert [warning.key for warning in list_inventory_warnings(text, "home.toml")] == [
        f"nightly.{key}" for key in ("node", "apps", "may_pause")
    ]


def test_turning_it_on_and_off_leaves_the_inventory_as_it_was():
    text = edit_section(edit_section(HOME, {"at": "04:30", "apps": ["wiki"]}), {"apps": ["wiki", "photos"]})
    assert tomllib.loads(text)["nightly"] == {"at": "04:30", "apps": ["wiki", "photos"]}
    assert edit_section(text, None).rstrip() == HOME.rstrip()
    assert edit_section(HOME, None) == HOME


def test_only_logins_without_a_terminal_count_as_commands(tmp_path):
    titles = (
        "sshd: pi@notty",
        "sshd-session: anna@notty\0\0",
        "sshd: bert@pts/0",
        "sshd: pi [priv]",
        "grep sshd: eve@notty",
    )
    for number, title in enumerate(titles, 100):
        (tmp_path / f"proc/{number}").mkdir(parents=True)
        (tmp_path / f"proc/{number}/cmdline").write_text(title)
    assert list_command_users(Node(str(tmp_path))) == ["anna", "pi"]


def test_the_run_needs_no_library_of_the_controller():
    hidden = f"import sys; sys.modules.update(dict.fromkeys({CONTROLLER_LIBRARIES}))"
    subprocess.run([sys.executable, "-c", f"{hidden}; import picluster.nightly.commands.night"], check=True, timeout=120)


@pytest.fixture
def shell():
    """As with sshd, a shell joins the words, and runs them."""
    shell = OpenSshShell(["sh", "-c", 'eval "exec $*"', "ssh", "sh", "-c"])
    yield shell
    shell.close()


def test_a_command_gives_its_lines_and_its_code(shell):
    lines = []
    assert shell.run('echo "it\'s"; echo two >&2; cat; exit 3', lines.append) == 3
    assert shell.feed("wc -c", [b"ab", b"c"], lines.append) == 0
    assert [line.strip() for line in lines] == ["it's", "two", "3"]


def test_a_relay_stays_for_the_next_line(shell):
    lines = []
    relay = """while read line; do n=$((n + 1)); echo "{\\"n\\": $n}"; done"""
    assert [shell.exchange(relay, "x", lines.append, timeout_s=60) for _ in range(2)] == [0, 0]
    assert lines == ['{"n": 1}', '{"n": 2}']


def test_the_node_program_answers_again_after_a_failure(shell):
    request = call(list_command_users)
    assert isinstance(send(shell, request), list)
    assert [answer["kind"] for answer in shell.talk({"do": "nothing"})] == ["failed"]
    assert isinstance(send(shell, request), list)


def test_a_lost_connection_a_timeout_and_a_close_raise(shell):
    with pytest.raises(AccessError, match="Connection reset"):
        shell.run("echo Connection reset >&2; exit 255", print)
    with pytest.raises(AccessError, match="timed out"):
        shell.run("exec sleep 600", print, timeout_s=0.1)
    with pytest.raises(AccessError, match="closed"):
        shell.run("echo; exec sleep 600", lambda _line: threading.Thread(target=shell.close).start())
    with pytest.raises(AccessError, match="closed"):
        shell.run("true", print)


def test_a_refused_login_names_its_reason():
    with pytest.raises(AccessError, match="Permission denied"):
        OpenSshShell(["sh", "-c", "echo Permission denied >&2; exit 255"]).log_in()
