"""When `up` asks about ufw, and what it changes. One node, whose ufw is played."""

import io
import shlex

import pytest

from picluster.core.portable.console import ANSWERS_BY_PIPE
from picluster.inventory import load
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import Session
from picluster.provision.facts import Facts, InterfaceFact
from picluster.provision.firewall.commands.offer import FirewallOffer
from picluster.provision.firewall.remote.state import FirewallState, UfwSettings
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.prompts import Prompts
from tests.provision.firewall.test_verdict import INVENTORY
from tests.support.calls import answer_with, name_called

FACTS = {"pi3": Facts(interfaces=(InterfaceFact("eth0", "", ("192.168.1.23/24",), wireless=False, up=True),))}
QUESTION = "Add these rules to ufw on pi3? [y/N]"


class NodeWithUfw:
    def __init__(self):
        self.rules = []

    def talk(self, request, _blobs=()):
        state = FirewallState(filters=True, ufw=UfwSettings(tuple(self.rules)))
        return answer_with({"read_firewall": state, "listen_for_probes": None}.get(name_called(request), ()))

    def run(self, command, _emit, *, root, **_):
        assert root
        for words in map(shlex.split, command.partition("; ")[2].split(" && ")):
            self.rules.append(f"{words[1]} {words[3]} {words[9]} 0.0.0.0/0 any {words[5]} in")
        return 0

    def close(self):
        pass


@pytest.fixture
def up(tmp_path, monkeypatch, capsys):
    inventory = load(INVENTORY.replace("[nodes.pi1]", '[nodes.pi1]\naddress = "192.168.1.21"'), "home.toml")
    node = NodeWithUfw()
    monkeypatch.setenv(ANSWERS_BY_PIPE, "1")

    def run(answer, *, may_ask=True):
        monkeypatch.setattr("sys.stdin", io.StringIO(answer))
        watcher = QuietWatcher(inventory.nodes)
        with NodePool(lambda _: node, Prompts(watcher)) as pool:
            offer = FirewallOffer(Session(tmp_path / "my home.toml", inventory, None, pool, watcher), may_ask=may_ask)
            for _ in range(2):  # as when it plans again
                offer.check(inventory, FACTS, inventory.node_names)
        return capsys.readouterr().err, offer.troubles, node.rules

    return run


def test_the_owner_is_asked_once(up):
    said, troubles, rules = up("y\n")
    assert said.count(QUESTION) == 1
    assert "sudo ufw allow proto tcp from 192.168.1.0/24 to any port 80,443,7651,7654,7655,7656 comment picluster" in said
    assert (troubles, len(rules)) == ([], 2)
    assert up("")[0] == ""


def test_a_refusal_changes_nothing_and_leaves_a_problem(up):
    said, [trouble], rules = up("n\n")
    assert (said.count(QUESTION), rules) == (1, [])
    assert "7655/tcp" in trouble


def test_without_a_question_commands_are_printed(up, tmp_path):
    said, troubles, rules = up("y\n", may_ask=False)
    assert (len(troubles), rules) == (1, [])
    commands = [shlex.split(line) for line in said.splitlines() if "picluster run" in line]
    assert [words[3:9] for words in commands] == [[str(tmp_path / "my home.toml"), "-l", "pi3", "--root", "--", "ufw"]] * 2
