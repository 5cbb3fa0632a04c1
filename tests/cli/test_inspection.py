"""What the login may ask as root without a password: the listed questions, and nothing else."""

import subprocess
from dataclasses import replace

import pytest

from picluster.agent.install.sudo_rules import RULES
from picluster.cli.inspection import is_allowed, main
from picluster.inventory import load
from picluster.provision.nodes.privileges import EXIT_NO_PERMISSION, INSPECT
from tests.provision.example_nodes import INVENTORY, TRIXIE, plan


@pytest.mark.parametrize(
    "line",
    [
        "backup --list --here --json",
        "backup photos news/db --list --also --here --json",
        "volumes",
        "layers",
        "previous photos",
    ],
)
def test_questions_that_only_read_are_allowed(line):
    assert is_allowed(line.split())


@pytest.mark.parametrize(
    "words",
    [
        [],
        ["backup", "--here", "--json"],
        ["backup", "--list", "--here", "--json", "--nightly"],
        ["backup", "-i", "other.toml", "--list", "--here", "--json"],
        ["backup", "photos --list", "--here", "--json"],
        ["notifier", "--status", "--run-dir", "/root"],
        ["notifier", "--test", "1"],
        ["volumes", "discard", "photos"],
        ["volumes\n"],
        ["updates", "install"],
        ["previous", "../photos"],
        ["examine", "no-json"],
        ["examine", '{"question":"another","addresses":[],"floating":[],"ranged":[]}'],
        ["examine", '{"question":"","addresses":["-x"],"floating":[],"ranged":[]}'],
        ["edit", "photos"],
    ],
    ids=repr,
)
def test_everything_else_is_refused(words, capsys):
    assert (main(words), capsys.readouterr().out) == (EXIT_NO_PERMISSION, "")


def rules_for(user, **access):
    inventory = load(INVENTORY, "home.toml")
    nodes = tuple(replace(node, access=replace(node.access, user=user, **access)) for node in inventory.nodes)
    changes = plan("pi1", TRIXIE, replace(inventory, nodes=nodes)).changes
    return next((change for change in changes if change.what == RULES), None)


@pytest.mark.slow
@pytest.mark.needs("sudo")
@pytest.mark.parametrize("user", ["pi", "anna.k", "ADMIN"])
@pytest.mark.parametrize(("sudo_password", "command"), [(None, INSPECT), (True, INSPECT), (False, "ALL")])
def test_the_login_is_root_without_a_password_only_if_the_inventory_says_so(user, sudo_password, command):
    change = rules_for(user, sudo_password=sudo_password)
    [write] = change.steps
    assert write.content.decode().splitlines()[-1].endswith(f"NOPASSWD: {command}")
    assert bool(change.meaning) == (command == "ALL")
    subprocess.run(
        ["/usr/sbin/visudo", "--check", "--strict", "--file=-"], input=write.content, check=True, capture_output=True
    )


def test_root_needs_no_rule():
    assert rules_for("root") is None
