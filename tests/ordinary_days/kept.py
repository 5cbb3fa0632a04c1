"""The twin's outcomes, kept beside its root system. They hold for one profile, list of events and version of the play."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from picluster.lab.booted.hardware import A1_CARD, PROFILES
from tests.ordinary_days.outcome import Outcome, Seen
from tests.ordinary_days.plan import Event

SOURCES = ("apps.py", "outcome.py", "play.py", "twin.py", "witness.py")


def twin_name(like: str, events: Sequence[Event]) -> str:
    parts = [PROFILES[like], A1_CARD, *events, *(Path(__file__).with_name(name).read_text() for name in SOURCES)]
    digest = hashlib.sha256("\n".join(map(str, parts)).encode()).hexdigest()
    return f"twin-{like}-{digest[:12]}"


def write_outcomes(folder: Path, outcomes: Sequence[Outcome]) -> None:
    unfinished = folder / "outcomes.part"
    unfinished.write_text(json.dumps([asdict(outcome) for outcome in outcomes], indent=1))
    unfinished.rename(folder / "outcomes.json")


def read_outcomes(folder: Path) -> list[Outcome] | None:
    """None if no run has got to its end."""
    if not (folder / "outcomes.json").exists():
        return None
    return [
        Outcome({name: Seen(**seen) for name, seen in outcome.pop("containers").items()}, **outcome)
        for outcome in json.loads((folder / "outcomes.json").read_text())
    ]
