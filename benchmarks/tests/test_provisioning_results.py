"""Table, verdicts and picture of the provisioning benchmark follow from its results."""

from __future__ import annotations

from collections.abc import Mapping
from xml.etree import ElementTree

from benchmarks.provisioning.chart import chart
from benchmarks.provisioning.goals import GOALS
from benchmarks.provisioning.phases import PHASES, Round, rounds
from benchmarks.provisioning.table import table
from benchmarks.results import Finding, Results
from benchmarks.verdicts import verdicts

SVG = "{http://www.w3.org/2000/svg}"
WALLS = {
    "picluster": {"fresh-10": 20.0, "again-10": 1.0},
    "paramiko": {"fresh-10": 25.0, "again-10": 0.8},
    "pyinfra": {"fresh-10": 44.0, "again-10": 12.0},
    "ansible": {"fresh-10": 128.0, "again-10": 92.0},
}


def made_up(walls: Mapping[str, Mapping[str, float]], *failures: Finding) -> Results:
    findings = [
        Finding(system, scenario, {"wall_s": (wall_s,), "controller_s": (wall_s / 2,)})
        for system, found in walls.items()
        for scenario, wall_s in found.items()
    ]
    return Results("a machine", "2000-01-01", ("pyinfra 3",), [*findings, *failures])


def row(text: str, section: str, title: str) -> list[str]:
    lines = text[text.index(f"{section}\n") :].splitlines()
    return next(line for line in lines if line.startswith(title)).split()


def test_rounds_come_back_from_their_keys_in_order() -> None:
    keys = ["again-10", "fresh-5", "dry-again-10", "dry-run-10"]
    assert [one.key for one in rounds(keys)] == ["fresh-5", "dry-run-10", "again-10", "dry-again-10"]
    assert rounds([]) == []


def test_a_row_holds_both_times_the_ratios_and_the_verdict() -> None:
    text = table(made_up(WALLS))
    ours = row(text, "10 nodes, nothing to do", "picluster")
    assert ours == ["picluster", "1.00", "0.50", "–", "1.25", "0.083", "0.011", "met"]
    assert row(text, "10 nodes, everything to do", "pyinfra") == ["pyinfra", "3", "44.00", "22.00", "–", "1.76", "0.34"]
    assert "4 of 4 goals met; 6 were not measured" in text
    assert "mitogen" not in text
    assert "5 nodes" not in text


def test_what_is_missed_is_told_with_what_was_wanted() -> None:
    text = table(made_up({**WALLS, "picluster": {"fresh-10": 40.0, "again-10": 3.0}}))
    assert " ".join(row(text, "10 nodes, everything to do", "picluster")).endswith("not met: wall")
    assert "everything to do: wall: 1.60, wanted ≤ 1.30 of floor: two scripts, paramiko" in text
    assert "nothing to do: wall: 3.00 s, wanted ≤ 2.00 s" in text
    assert "nothing to do: wall: 0.033, wanted ≤ 0.03 of ansible-core, pipelining" in text


def test_a_contestant_that_fails_keeps_its_row_and_is_nobodys_measure() -> None:
    walls = {system: found for system, found in WALLS.items() if system != "ansible"}
    text = table(made_up(walls, Finding("ansible", "again-10", failure="exit code 2")))
    assert " ".join(row(text, "10 nodes, nothing to do", "ansible")).endswith("fails: exit code 2")
    assert "3 of 3 goals met" in text


def test_goals_are_picluster_s_and_each_phase_has_one() -> None:
    assert {goal.system.key for goal in GOALS} == {"picluster"}
    assert {goal.scenario.key for goal in GOALS} == {Round(phase, 10).key for phase in PHASES}
    assert all(one.value is None for one in verdicts(GOALS, made_up({})))


def test_the_picture_shows_who_did_the_job_and_how_long_it_took() -> None:
    picture = ElementTree.fromstring(chart(made_up(WALLS, Finding("mitogen", "fresh-10", failure="no"))))  # noqa: S314  it is ours
    words = [text.text for text in picture.iter(f"{SVG}text")]
    assert {"20.0 s", "128.0 s", "800 ms", "10 nodes, nothing to do"} <= set(words)
    assert "ansible-core + mitogen" not in words
    bars = [rectangle for rectangle in picture.iter(f"{SVG}rect") if rectangle.get("class") != "back"]
    assert [one.get("class") for one in bars].count("ours") == 2
    ours, slowest = (float(bars[number].get("width", "")) for number in (0, 1))
    assert abs(slowest / ours - 128.0 / 20.0) < 0.05
    assert all(float(one.get("x", "")) + float(one.get("width", "")) < 860 for one in bars)


def test_without_results_there_is_still_a_table_and_a_picture() -> None:
    assert "0 of 0 goals met; 10 were not measured" in table(made_up({}))
    assert ElementTree.fromstring(chart(made_up({}))).tag == f"{SVG}svg"  # noqa: S314  it is ours
