"""A rehearsal finds the layers on which an app does not start."""

from dataclasses import replace
from itertools import combinations

import pytest

from picluster.core.texts.app_table import list_calm_apps
from picluster.services.rehearsals.fresh_layers import judge_fresh_start, try_fresh_layers
from picluster.services.rehearsals.results import CopyResult
from picluster.services.rehearsals.system.layer_findings import write_failing_layers
from tests.services.rehearsals.home import FAILS, IS_SKIPPED, PASSES, Home

PARTS = ("db", "cache", "web")
NEEDS_FRESH = judge_fresh_start(PASSES, ["app"], [])
HAS_DATABASE = judge_fresh_start(PASSES, ["app"], [("app", "/app/sesame.db")])


@pytest.mark.parametrize("is_web_first", [False, True])
@pytest.mark.parametrize("broken", [parts for count in (1, 2, 3) for parts in combinations(PARTS, count)])
def test_exactly_the_broken_layers_are_found(broken, is_web_first):
    """`web` needs the others, and may be the first that is seen to fail."""

    def run(fresh):
        failing = [part for part in broken if part not in fresh]
        answered = tuple(part for part in PARTS[:2] if part not in failing)
        return CopyResult("exited", "web" if is_web_first else failing[0], answered=answered) if failing else CopyResult()

    fresh, ending = try_fresh_layers(run(()), PARTS, run)
    assert (sorted(fresh), ending.reason) == (sorted(broken), "")


def test_a_failure_by_chance_blames_no_layer():
    assert try_fresh_layers(CopyResult("exited", "web"), PARTS, lambda _fresh: CopyResult()) == ((), CopyResult())


@pytest.mark.parametrize("with_layer", [PARTS, ()])
def test_a_copy_that_fails_both_ways_keeps_its_first_failure(with_layer):
    failure = CopyResult("exited", "web", answered=PARTS[:2])
    assert try_fresh_layers(failure, with_layer, lambda _fresh: replace(failure, reason="other")) == ((), failure)


def test_a_copy_that_lacks_something_proves_nothing_against_its_layer():
    assert judge_fresh_start(IS_SKIPPED, ["app"], []).fresh_layers == ()


@pytest.mark.parametrize(
    ("result", "proof", "cells"),
    [(NEEDS_FRESH, "tried", ["pi2, tried on a fresh layer"]), (HAS_DATABASE, "failed", [])],
)
def test_the_verdict_needs_no_control_on_the_holder(tmp_path, result, proof, cells):
    home = Home(tmp_path)
    home.pis["pi1"].results, home.pis["pi2"].results = [FAILS], [result]
    assert (home.run(300), home.counts[0], "fresh layer" in home.verdict.text) == (proof, 0, True)
    assert [row.successor for row in list_calm_apps(home.snapshot())] == cells
    assert "sesame" not in repr(home.snapshot())


def test_a_plain_rehearsal_mentions_no_fresh_layer(tmp_path):
    home = Home(tmp_path)
    home.pis["pi2"].results = [PASSES]
    assert home.run(300) == "tried"
    assert [row.successor for row in list_calm_apps(home.snapshot())] == ["pi2, tried"]


def test_a_finding_ends_with_the_next_result_or_with_its_app(tmp_path):
    def write(keys, others):
        write_failing_layers(keys, others, tmp_path / "notes")
        return {file.name: file.read_text() for file in tmp_path.glob("notes/*")}

    assert write({}, ["b"]) == {}
    assert write({"a": "one"}, ["b"]) == {"a": "one"}
    assert write({"b": "two"}, ["a"]) == {"a": "one", "b": "two"}
    assert write({}, ["b"]) == {"b": "two"}
    assert write({}, []) == {}
