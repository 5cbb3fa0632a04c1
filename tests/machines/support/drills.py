"""Judges a drill. Its exit code 1 stands for an outage over the limit, but also for a service or Pi that is not back."""

import json


def check_survived(desk, said, code=None):
    """Everything about the last drill has to be right, except the length of its outage."""
    entries = map(json.loads, (desk / "home.secrets/history.jsonl").read_text().splitlines())
    *_, drill = (entry for entry in entries if entry["verb"] == "drill")
    assert drill["holder"] not in (None, drill["cut"]), said
    assert drill["outage_ms"] is not None, said
    assert "service" not in drill or drill["service"]["away_ms"] is not None, said
    assert f"{drill['cut']} is back" in said, said
    _, is_heard, ending = said.partition("a majority receives its heartbeats")
    assert is_heard, said
    # Each problem that is left has a line before the verdict.
    assert ending.split(maxsplit=1)[1].startswith(drill["verdict"]), said
    assert code in (None, 0 if drill["verdict"] == "met" else 1), said
