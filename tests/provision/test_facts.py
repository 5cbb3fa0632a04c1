"""What a node answers becomes facts; what it leaves out is empty, and what is of the wrong kind has a name."""

from __future__ import annotations

import base64
import dataclasses
import json
from typing import Any

import pytest

from picluster.errors import ProvisionError
from picluster.provision.facts import (
    AgentFact,
    Facts,
    FactsQuery,
    FileFact,
    is_query_covering,
    merge_queries,
    read_facts,
)
from tests.provision.example_nodes import BOOKWORM


def as_json(facts: Facts) -> Any:
    """What the node program sends."""
    fields = dataclasses.asdict(facts)
    for file in fields["files"].values():
        file["content"] = None if file["content"] is None else base64.b64encode(file["content"]).decode()
    fields |= {name: sorted(fields[name]) for name in ("blobs", "damaged", "devices", "build_contexts")}
    return json.loads(json.dumps(fields))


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
    assert read_facts(as_json(facts)) == facts


def test_what_is_missing_is_empty_and_what_is_unknown_is_left_alone() -> None:
    assert read_facts({}) == Facts()
    assert read_facts({"agent": None, "uptime_s": None, "files": None, "colour": "green"}) == Facts()
    assert read_facts({"files": {"/a": {}}, "units": {"b": {}}}).files["/a"] == FileFact("", 0, "")


@pytest.mark.parametrize(
    ("answer", "name"),
    [
        ({"host_name": 7}, "host_name is int, expected text"),
        ({"clock_s": "soon"}, "clock_s is str, expected a number"),
        ({"clock_s": True}, "clock_s is bool, expected a number"),
        ({"free_bytes": 1.5}, "free_bytes is float, expected a whole number"),
        ({"memory_bytes": True}, "memory_bytes is bool, expected a whole number"),
        ({"read_only": 1}, "read_only is int, expected true or false"),
        ({"interfaces": {}}, "interfaces is dict, expected a list"),
        ({"interfaces": [{"name": "eth0"}, {"up": "yes"}]}, "interfaces[1].up is str, expected true or false"),
        ({"interfaces": ["eth0"]}, "interfaces[0] is str, expected an object"),
        ({"agent": "runs"}, "agent is str, expected an object"),
        ({"agent": {"epoch": "3"}}, "agent.epoch is str, expected a whole number"),
        ({"files": []}, "files is list, expected an object"),
        ({"files": {"/etc/a": {"content": "no base64!"}}}, "files./etc/a.content is str, expected base64"),
        ({"files": {"/etc/a": {"content": "ä"}}}, "files./etc/a.content is str, expected base64"),
        ({"packages": {"a": None}}, "packages.a is NoneType, expected text"),
        ({"blobs": "aa"}, "blobs is str, expected a list"),
        ({"groups": {"pi": [1]}}, "groups.pi is int, expected text"),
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
