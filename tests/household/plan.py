"""Which faults a soak plays, from its seed or from the command line.

A round is a few steps that overlap. It is written as `--faults` takes it, so that a round that failed can be played alone:

    stop-volumes:postgres:successor+move:postgres

A step is KIND[:SERVICE[:ROLE]]. It aims at the node that has this role for the service when the round begins.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from random import Random

SERVICES = ("folder", "home-assistant", "mosquitto", "postgres")
APPS = ("home-assistant", "postgres")
"""The services that run in containers."""
ROLES = ("holder", "successor", "third")
OUTAGES = ("power", "power-all", "cable", "freeze", "kill-agent", "stop-agent", "kill-executor", "stop-executor")
BROKEN_UPDATES = ("broken-image", "hanging-image", "rewriting-image")
COMMANDS = ("move", "standby", "reboot", "system-update", "change", *BROKEN_UPDATES, "backup")
BURDENS = (
    *("burst", "slow-link", "refuse-copies", "full-volume", "full-card"),
    *("kill-volumes", "stop-volumes", "kill-companion", "stop-companion"),
)
WEAR = ("rot", "hung-disk")
"""Each has a round of its own, with the folder's volume."""
MIGRATIONS = (
    *("crashing-migration", "wrong-migration", "hidden-migration"),
    *("slow-migration", "interrupted-migration", "rollback"),
)
"""Versions of the app on the database; each has a round of its own."""
KINDS = (*OUTAGES, *COMMANDS, *BURDENS, *WEAR, *MIGRATIONS)
WEIGHTS = {"power": 3, "move": 3, "burst": 3}
"""Of the kinds that are played more often than the others."""


@dataclass(frozen=True)
class Step:
    kind: str
    service: str
    role: str

    def __str__(self) -> str:
        return f"{self.kind}:{self.service}:{self.role}"


Round = tuple[Step, ...]


def seeded_rounds(seed: int) -> Iterator[Round]:
    """Without end. The first round pulls the cable of an app's holder, which pauses the app while another Pi takes over.

    A later round has up to two burdens, and then an outage, a command of the owner, or both. Now and then a card wears out
    instead, or the app gets a new version."""
    yield (Step("cable", Random(f"{seed} cable").choice(APPS), "holder"),)
    random, wear, app = Random(seed), Random(f"{seed} wear"), Random(f"{seed} app")
    while True:
        if app.random() < 0.15:
            yield (Step(app.choice(MIGRATIONS), "postgres", "holder"),)
        if wear.random() < 0.15:
            yield (Step(wear.choice(WEAR), "folder", wear.choice(ROLES[:2])),)
        service = random.choice(SERVICES)
        kinds = list(dict.fromkeys(_choose(random, BURDENS) for _ in range(random.randint(0, 2))))
        kinds += [_choose(random, group) for group in random.choice([[OUTAGES], [COMMANDS]] * 2 + [[COMMANDS, OUTAGES]])]
        yield tuple(Step(kind, service, random.choices(ROLES, (5, 3, 1))[0]) for kind in kinds)


def _choose(random: Random, kinds: tuple[str, ...]) -> str:
    return random.choices(kinds, [WEIGHTS.get(kind, 1) for kind in kinds])[0]


def parse_rounds(text: str) -> list[Round]:
    """Rounds with commas between them. Raises ValueError."""
    return [tuple(map(_parse_step, part.split("+"))) for part in text.split(",")]


def _parse_step(text: str) -> Step:
    words = text.strip().split(":", 2)
    words += ("", SERVICES[0], ROLES[0])[len(words) :]
    for word, what, known in zip(words, ("fault", "service", "role"), (KINDS, SERVICES, ROLES), strict=True):
        if word not in known:
            raise ValueError(f"there is no {what} {word!r}. Choose from {', '.join(known)}")
    return Step(*words)


def format_round(steps: Round) -> str:
    return "+".join(map(str, steps))
