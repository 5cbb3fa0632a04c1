"""The tests' judge of drills accepts a slow one, and no other failure."""

import json

import pytest

from tests.machines.support.drills import check_survived

ENTRY = {"verb": "drill", "cut": "pi1", "holder": "pi2", "outage_ms": 150.0, "verdict": "met", "service": {"away_ms": 900}}
BACK, HEARD = "9 s  pi1 is back\n", "10 s  a majority receives its heartbeats\n"
MET, SLOW = "✓ met: 150 ms\n", "✗ not met: 250 ms\n"


def judge(desk, code, said, changes):
    (desk / "home.secrets").mkdir()
    (desk / "home.secrets/history.jsonl").write_text(f"{json.dumps(ENTRY)}\n{json.dumps(ENTRY | changes)}\n")
    try:
        check_survived(desk, said, code)
    except AssertionError:
        return False
    return True


@pytest.mark.parametrize(
    ("code", "said", "changes", "survived"),
    [
        pytest.param(0, BACK + HEARD + MET, {}, True, id="in time"),
        pytest.param(1, BACK + HEARD + SLOW, {"verdict": "not met"}, True, id="slow"),
        pytest.param(1, BACK + HEARD + MET, {}, False, id="failed for another reason"),
        pytest.param(1, BACK + HEARD + "✗ one copy\n" + SLOW, {"verdict": "not met"}, False, id="slow and not well"),
        pytest.param(1, BACK + SLOW, {"verdict": "not met"}, False, id="not heard"),
        pytest.param(1, BACK + HEARD + SLOW, {"verdict": "not met", "outage_ms": None}, False, id="no answer"),
        pytest.param(1, BACK + HEARD + SLOW, {"verdict": "not met", "service": {"away_ms": None}}, False, id="no service"),
        pytest.param(0, BACK + HEARD + MET, {"holder": "pi1"}, False, id="no takeover"),
    ],
)
def test_only_the_length_of_the_outage_is_excused(tmp_path, code, said, changes, survived):
    assert judge(tmp_path, code, said, changes) is survived
