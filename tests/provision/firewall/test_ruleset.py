"""The listing of a node's packet rules, with a stand-in for nft that shows which control groups it could search."""

import os
from pathlib import Path

import pytest

from picluster.provision.firewall.remote.state import list_ruleset
from picluster.provision.remote.commands import Commands
from picluster.provision.remote.node import Node

GROUPS = Path("/sys/fs/cgroup")


def make_node(folder, **programs):
    for name, line in programs.items():
        (folder / name).write_text(f"#!/bin/sh\n{line}\n")
        (folder / name).chmod(0o755)
    return Node("/", Commands(f"{folder}:{os.environ['PATH']}"))


@pytest.mark.needs("root")
def test_nft_sees_no_control_groups_and_all_others_still_do(tmp_path):
    groups = set(GROUPS.iterdir())
    assert list_ruleset(make_node(tmp_path, nft='echo "$@" $(ls /sys/fs/cgroup)')) == "--terse list ruleset\n"
    assert set(GROUPS.iterdir()) == groups


def test_a_node_that_forbids_namespaces_lists_its_rules_too(tmp_path):
    assert list_ruleset(make_node(tmp_path, nft="echo table ip owner", unshare="exit 1")) == "table ip owner\n"
