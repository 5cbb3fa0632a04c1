"""What people and programs read: the bad last, the same once, quiet where all is well."""

from __future__ import annotations

import json
from dataclasses import replace
from functools import partial

from picluster.core.texts.layout import wrap_text
from picluster.core.vitals import Rating
from picluster.monitoring.doctor.checks import Diagnosis, all_checks, run_checks
from picluster.monitoring.doctor.evidence import Evidence, Unreached
from picluster.monitoring.doctor.findings import warning
from picluster.monitoring.doctor.output import as_json, exit_code, format_diagnoses
from picluster.monitoring.doctor.signs import PowerSaving
from tests.monitoring.doctor.scene import HEALTHY, NOW_S, spoiled

NO_COPY = replace(HEALTHY, keeping=replace(HEALTHY.keeping, copied_s=None))  # type: ignore[type-var]


def told(evidence: Evidence, *, everything: bool = False) -> list[str]:
    return list(format_diagnoses(run_checks(evidence), lambda _verdict, words: words, everything=everything))


def test_where_all_is_well_one_line_says_so() -> None:
    assert told(HEALTHY) == [f"{len(all_checks())} topics examined; nothing to fix"]
    assert exit_code(run_checks(HEALTHY)) == 0


def test_what_a_new_cluster_has_still_to_do_is_no_fault() -> None:
    new = replace(HEALTHY, keeping=replace(HEALTHY.keeping, copied_s=None, changed_s=NOW_S - 10))  # type: ignore[type-var]
    assert told(new)[0] == "→ secrets copied"
    assert "touch home.secrets/backed-up" in told(new)[-2]
    assert told(new)[-1] == f"{len(all_checks())} topics examined; nothing to fix"
    assert exit_code(run_checks(new)) == 0


def test_what_holds_for_many_apps_is_shown_once_and_what_differs_is_kept():
    apps = {f"app{number}": f"app{number}" for number in range(10)}
    findings = [
        warning(f"the backup of {app} is {age} h old", "", f"picluster backup {app}") for age, app in enumerate(apps)
    ]
    diagnoses = [Diagnosis(all_checks()[0], (*findings, warning("the backup of app3 failed", "", "picluster backup app3")))]
    brief, whole = (
        "\n".join(format_diagnoses(diagnoses, lambda _, words: words, apps=apps, everything=flag)) for flag in (False, True)
    )
    assert (brief.count("h old"), whole.count("h old"), brief.count("app3 failed")) == (1, 10, 1)
    assert all(app in brief for app in apps)


def test_everything_is_shown_on_request() -> None:
    shown = told(HEALTHY, everything=True)
    assert all(any(line.startswith(f"✓ {check.name}") for line in shown) for check in all_checks())


def test_what_could_not_be_looked_at_is_said_and_is_no_health() -> None:
    blind = spoiled("pi2", lambda one: replace(one, sensed=False))
    assert told(blind)[0] == "? sensors  pi2"
    assert told(blind)[-1].endswith("nothing to fix; 1 could not be checked")
    assert exit_code(run_checks(blind)) == 0


def test_the_bad_comes_last_and_decides_on_the_exit_code() -> None:
    assert exit_code(run_checks(NO_COPY)) == 1
    worse = replace(NO_COPY, unreached={"pi9": Unreached("no answer")})
    heads = [line for line in told(worse) if line[0] in "✗!?"]
    assert heads == ["! secrets not copied", "✗ not reached  pi9"]
    assert told(worse)[-1] == f"{len(all_checks())} topics examined; 1 bad and 1 to review"
    assert exit_code(run_checks(worse)) == 2


def test_the_same_on_several_nodes_is_told_once_with_one_command() -> None:
    awake = [
        replace(one, signs=replace(one.signs, power_saving=(PowerSaving("wlan0", on=True),))) for one in HEALTHY.patients
    ]
    shown = told(replace(HEALTHY, patients=awake))
    assert shown[0] == "! Wi-Fi power saving  pi1, pi2, pi3"
    assert shown[-2].strip() == "picluster up home.toml --limit pi1,pi2,pi3 --only network"


def test_programs_are_told_everything_node_by_node() -> None:
    words = json.loads(json.dumps(as_json(run_checks(replace(HEALTHY, unreached={"pi9": Unreached("no answer")})))))
    assert words["checks"] == len(all_checks())
    assert words["found"]["bad"] == 1
    [bad] = [one for one in words["findings"] if one["verdict"] == Rating.BAD.value]
    assert (bad["check"], bad["node"], bad["group"]) == ("reached", "pi9", "nodes")
    assert bad["why"]
    assert bad["mend"]


def test_a_long_finding_is_wrapped_between_words_and_paths_stay_whole():
    path, name = "/" + "long" * 30, "a-name-with-hyphens"
    seen = f"could not be checked: {'x' * 75}"
    diagnoses = run_checks(replace(HEALTHY, unreached={"pi9": Unreached(f"{'x' * 75} {name} {path}")}))
    shown = "\n".join(format_diagnoses(diagnoses, lambda _, words: words, wrap=partial(wrap_text, columns=110))).splitlines()
    assert shown[1:4] == [f"    {seen}", f"      {name}", f"      {path}"]
