"""Which commands a node gets, what is removed, and when the rules of others count as lost."""

import pytest

from picluster.runtime.rules.rule_selection import Circumstances, have_settings_changed, list_removals, select_commands
from picluster.services.firewall.lost_rules import confine_flush, lacks_table, needs_reload, parse_containers

PLAIN = Circumstances(marks=[], sources={}, interfaces=[], is_cut_off=False)
INTERFACES = ["br-0123456789ab", "br-0123456789abc", "br-guests", 'br-a"b', "br-", "eth0"]


@pytest.mark.parametrize(
    ("lines", "changes", "commands"),
    [
        (["always - a  b", "", "start 1f", "always - c", "present wiki a  b"], {}, ["a  b", "c"]),
        (["always -"], {}, ["always -"]),
        (["connected - a"], {}, ["a"]),
        (["connected - a"], {"is_cut_off": True}, []),
        (["linked wiki @SOURCE@ accept"], {"sources": {"wiki": "", "notes": "7 x"}}, []),
        (["linked wiki @SOURCE@ a", "linked wiki b"], {"sources": {"wiki": "7 ip x"}}, ["# wiki 7 ip x", "ip x a", "b"]),
        (["bridges - to @BRIDGE@"], {"interfaces": INTERFACES}, ["to br-0123456789abc", "to br-guests"]),
    ],
)
def test_conditions(lines, changes, commands):
    assert select_commands(lines, PLAIN._replace(**changes)) == commands


@pytest.mark.parametrize(
    ("states", "commands"),
    [
        ("", ["p"]),
        ("here", ["a", "p"]),
        ("unproved-here", ["a", "p"]),
        ("given-away here", ["a", "p"]),
        *((state, []) for state in ("awaited", "leaving", "unproved-there", "given-away")),
    ],
)
def test_marks(states, commands):
    marks = ["home", "1 here notes pi1", *(f"1 {state} wiki pi1" for state in states.split())]
    assert select_commands(["arrived wiki a", "present wiki p"], PLAIN._replace(marks=marks)) == commands


@pytest.mark.parametrize(
    ("table", "removals"),
    [
        ("ip own", []),
        ("ip picluster_moved_notes", ["delete table ip picluster_moved_notes"]),
        ("inet picluster_a", ["delete table inet picluster_a"]),
        ("ip picluster_a", ["flush table ip picluster_a", "delete chain ip picluster_a old"]),
    ],
)
def test_removals(table, removals):
    commands = ["add table ip picluster_a", "add chain ip picluster_a kept { type filter hook input priority 0; }"]
    chains = f"table {table} {{\n\tchain kept {{\n\t\ttype filter;\n\t}}\n\tchain old {{\n\t}}\n}}\n"
    expected = [line for removal in removals for line in (f"add {removal.partition(' ')[2]}", removal)]
    assert list(list_removals(commands, chains)) == expected


@pytest.mark.parametrize(
    ("added", "has_changed"), [("# forward: wg0", True), ("# reserve: 53", True), ("# wiki 7 x", False)]
)
def test_settings(added, has_changed):
    assert have_settings_changed(["# forward: podman+"], ["# forward: podman+", added]) == has_changed


NFT = "ip saddr 10.88.0.0/16 jump nv_2f259bab\njump NETAVARK-HOSTPORT-DNAT\ndnat ip to 10.88.0.5:80\n"
IPTABLES = "-A PREROUTING -j CNI-HOSTPORT-DNAT\n-A POSTROUTING -s 10.88.0.5/32 -j CNI-1\n--to-destination 10.88.0.5:80\n"


@pytest.mark.parametrize(
    ("fields", "note", "rules", "is_needed"),
    [
        ("1 10.88.0.5", "", NFT, False),
        ("1 10.88.0.5", "", IPTABLES, False),
        ("1 10.88.0.5", "", NFT.replace("jump NETAVARK", ""), True),
        ("1 10.88.0.6", "", NFT, True),
        ("0 10.88.0.6", "", NFT, False),
        ("0 10.88.0.6", "", "", True),
        ("1 10.89.0.5", "", "", False),
        ("1 ", "", "", False),
        ("1 ", "7 failed", NFT, True),
        ("1 10.88.0.5", "6 failed", NFT, False),
        ("1 10.88.0.5", "7 unknown", "", False),
        ("1 10.88.0.5", "6 unknown", "", True),
    ],
)
def test_reloads(fields, note, rules, is_needed):
    [container] = parse_containers(f"\nwiki 7 {fields}\n\n")
    assert needs_reload(container, note, rules) == is_needed


def test_files_of_services():
    text = "table inet a {\n}\ntable ip b{\n}\n"
    assert [lacks_table(text, tables) for tables in ("", "table inet a\n", "table ip b\ntable inet a\n")] == [1, 1, 0]
    assert not lacks_table("", "")
    assert confine_flush(f"# flush ruleset\n{text}") is None
    removals = "add table inet a\ndelete table inet a\nadd table ip b\ndelete table ip b\n"
    assert confine_flush(f"\n  flush ruleset inet\n{text}") == f"{removals}\n\n{text}"
