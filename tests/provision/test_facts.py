"""What a node answers becomes facts; what it leaves out is empty, and what is of the wrong kind has a name."""

from __future__ import annotations

import dataclasses
import json
from typing import Any

import pytest

from picluster.core.model.serialization import to_plain
from picluster.errors import ProvisionError
from picluster.provision.facts import (
    AgentFact,
    Facts,
    FactsQuery,
    FileFact,
    is_query_covering,
    merge_queries,
)
from picluster.provision.nodes.requests import call
from picluster.provision.remote.facts import collect_facts
from tests.provision.example_nodes import BOOKWORM


def read_facts(answer: Any) -> Facts:
    return call(collect_facts, FactsQuery()).read(json.loads(json.dumps(answer)))


def test_all_of_it_arrives() -> None:
    facts = dataclasses.replace(
        BOOKWORM,
        uptime_s=12.5,
        memory_bytes=4_000_000_000,
        read_only=True,
        agent=AgentFact("0.1", "pi1", "home", 3, "ab", ("web",), ("pi1", "pi2"), tie_breaker=True),
        files={
            **BOOKWORM.files,
            "/etc/secret": FileFact("ab", 0o600, "root:root"),
            "/bin/x": FileFact("", 0o755, "a:b", b"\xff"),
        },
        devices=frozenset({"/dev/zigbee"}),
        damaged=frozenset({"/opt/picluster"}),
        sizes={"/a": 3},
        space={"/srv": 4},
        stamps={"ssh.service": ""},
        blobs=frozenset({"aa", "bb"}),
        build_contexts=frozenset({"cc"}),
        links={"/a": "b"},
        groups={"pi": ("gpio", "pi")},
    )
    assert read_facts(to_plain(facts)) == facts


def test_what_is_missing_is_empty_and_what_is_unknown_is_left_alone() -> None:
    assert read_facts({}) == Facts()
    assert read_facts({"agent": None, "colour": "green"}) == Facts()


@pytest.mark.parametrize(
    ("answer", "name"),
    [
        ({"host_name": 7}, "host_name is int, expected str"),
        ({"clock_s": "soon"}, "clock_s is str, expected float"),
        ({"uptime_s": None}, "uptime_s is null, expected float"),
        ({"free_bytes": 1.5}, "free_bytes is float, expected int"),
        ({"read_only": 1}, "read_only is int, expected bool"),
        ({"interfaces": {}}, "interfaces is dict, expected list"),
        ({"interfaces": [{"up": "yes"}]}, "interfaces.up is str, expected bool"),
        ({"interfaces": ["eth0"]}, "interfaces is str, expected InterfaceFact"),
        ({"agent": "runs"}, "agent is str, expected AgentFact"),
        ({"agent": {"epoch": "3"}}, "agent.epoch is str, expected int"),
        ({"files": []}, "files is list, expected dict"),
        ({"files": {"/etc/a": {}}}, "'digest'"),
        ({"files": {"/etc/a": {"content": "no base64!"}}}, "files.content is str, expected base64"),
        ({"files": {"/etc/a": {"content": "ä"}}}, "files.content is str, expected base64"),
        ({"packages": {"a": None}}, "packages is null, expected str"),
        ({"blobs": "aa"}, "blobs is str, expected list"),
        ({"groups": {"pi": [1]}}, "groups is int, expected str"),
    ],
)
def test_what_is_of_the_wrong_kind_has_a_name(answer: dict[str, object], name: str) -> None:
    with pytest.raises(ProvisionError) as raised:
        read_facts(answer)
    assert name in str(raised.value)


def test_the_error_does_not_repeat_what_a_stranger_said() -> None:
    with pytest.raises(ProvisionError) as raised:
        read_facts({"files": {"/etc/a": {"content": "\x1b[2J" * 1000}}})
    assert "\x1b" not in str(raised.value)
    assert len(str(raised.value)) < 300


def test_questions_are_merged_without_repeating_anything() -> None:
    whole = merge_queries(
        [FactsQuery(files=("/a", "/b"), units=("x",)), FactsQuery(files=("/b", "/c"), secrets=("/a", "/d"), units=("x",))]
    )
    assert whole == FactsQuery(files=("/a", "/b", "/c"), secrets=("/d",), units=("x",))
    assert is_query_covering(whole, FactsQuery(files=("/c",), secrets=("/a", "/d")))
    assert not is_query_covering(whole, FactsQuery(files=("/d",)))
    assert not is_query_covering(whole, FactsQuery(units=("y",)))
