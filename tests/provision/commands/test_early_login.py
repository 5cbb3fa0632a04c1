"""`up` logs in while it reads the apps. A node is still contacted once, and the user is still asked at the terminal."""

import queue
import threading

import pytest

from picluster.core.system.files import create_file
from picluster.errors import AccessError
from picluster.failover.wire import Keyring
from picluster.inventory import load
from picluster.provision.commands import ssh_session
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.early_login import log_in_early
from picluster.provision.commands.ssh_session import NodeConnector, open_session
from picluster.provision.secrets import make_secrets
from picluster.provision.ssh.keys import make_key_pair
from tests.patience import PATIENCE_S
from tests.support.calls import answer_with, name_called

NODES = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n[addresses.web]\naddress = "10.77.0.100"\n'
APP = '[apps.wiki]\ncompose = "missing.yml"\n'
INVENTORY = load(NODES, "home.toml")


class Login:
    def __init__(self, node):
        self.node, self.requests, self.closed = node, [], threading.Event()

    def talk(self, request, _blobs):
        self.requests.append(name_called(request))
        return answer_with(None)

    def run(self, _command, _emit, **_options):
        return 0

    def close(self):
        self.closed.set()


@pytest.fixture
def path(tmp_path):
    (tmp_path / "home.toml").write_text(NODES + APP)
    make_secrets(tmp_path / "home.toml", [], Keyring.fresh, make_key_pair, create_file)
    return tmp_path / "home.toml"


@pytest.fixture
def logins(monkeypatch):
    made = queue.SimpleQueue()

    def log_in(_connector, node):
        made.put(login := Login(node.name))
        if node.name == "pi3":
            raise AccessError("no answer")
        return login

    monkeypatch.setattr(NodeConnector, "open", log_in)
    return made


def use_nodes(path, connector, watcher=None):
    with open_session(path, INVENTORY, watcher or QuietWatcher(INVENTORY.nodes), connector=connector) as session:
        return session.pool.run_on_each(INVENTORY.nodes, lambda _node, shell: shell, PATIENCE_S)


def test_the_session_gets_the_logins_and_failures_from_before_the_apps_were_read(path, logins):
    with log_in_early(path, ()) as connector:
        early = {login.node: login for login in (logins.get(timeout=PATIENCE_S) for _ in range(3))}
        outcomes = use_nodes(path, connector)
    assert [outcomes[name].value for name in ("pi1", "pi2")] == [early["pi1"], early["pi2"]]
    assert early["pi1"].requests == ["do_nothing"]
    assert str(outcomes["pi3"].failure) == "no answer"
    assert logins.empty()


def test_only_the_chosen_nodes_are_contacted_and_an_unused_login_is_closed(path, logins):
    with log_in_early(path, ("pi2",)):
        login = logins.get(timeout=PATIENCE_S)
    assert (login.node, login.closed.wait(PATIENCE_S), logins.empty()) == ("pi2", True, True)


@pytest.mark.parametrize(
    "text", [NODES, NODES + APP + 'from = "me@old:wiki"\n', "[cluster\n", APP + "[nodes.pi1]\nport = 0\n"]
)
def test_no_node_is_contacted_without_apps_in_a_migration_or_after_an_error(path, logins, text):
    path.write_text(text)
    with log_in_early(path, ()) as connector:
        assert connector is None
    assert logins.empty()


def test_a_question_waits_for_the_terminal_of_the_session(path, monkeypatch):
    class Terminal(QuietWatcher):
        def answer(self, question, *, secret):
            return f"typed for {question}" if secret else ""

    monkeypatch.setattr(NodeConnector, "open", lambda self, node: Login(self.prompts.ask(node.name)))
    with log_in_early(path, ()) as connector:
        assert use_nodes(path, connector, Terminal(INVENTORY.nodes))["pi2"].value.node == "typed for pi2"


def test_a_search_for_a_node_knows_the_floating_addresses(path, monkeypatch):
    monkeypatch.setattr(ssh_session, "find_other_addresses", lambda inventory, _node: inventory.configuration.addresses)
    monkeypatch.setattr(NodeConnector, "open", lambda self, node: Login(self._search(node)))
    with log_in_early(path, ()) as connector:
        assert use_nodes(path, connector)["pi1"].value.node == INVENTORY.configuration.addresses
