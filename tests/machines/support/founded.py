"""Plays that begin with a cluster, on Pis that have just booted: for tests of what comes after `picluster up`.

    @founded("pi1", "pi2", "pi3")
    def test_a_node_is_steered_replaced_and_removed(stage: FreshStage) -> None: ...

`up` on fresh Pis takes long, and ends alike each time. So the first play that needs a certain cluster has it made, as a user
would, and what came of it is kept: the controller's desk, and what is different on each card. All plays go on from there as
after a power cut, that first one too. It is kept in files without a name, which are gone with the process that runs the
tests, however that ends. So plays with clusters of one size go to the same worker.
"""

from __future__ import annotations

import json
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import IO

import pytest

from picluster.inventory.editing import set_failover_timers
from picluster.lab.booted.fresh_pis import FreshWorld
from picluster.lab.booted.hardware import DEFAULT_HARDWARE, Hardware
from picluster.lab.booted.machine import Machine
from picluster.lab.booted.machines import run_world
from picluster.lab.booted.stock_system import Card
from picluster.lab.cluster_files import Stack
from tests.machines.support.fresh import WHOLE_S, Body, FreshStage, as_test, card_of, holding, new, play, put_cards_in
from tests.scenarios.stage import Setting

LEASE_MS = 1_000
"""Virtual machines pause for longer than the default lease, which would move the address in the midst of a test."""
ATTRIBUTES = ("--xattrs", "--xattrs-include=*", "--numeric-owner")
"""All of them: by some an overlay knows what was deleted."""
CONTROLLER = ("desk", "program")
"""What a stage has in the directory of its world."""


@dataclass(frozen=True)
class Cluster:
    """What is equal where one may stand in for another."""

    names: tuple[str, ...]
    words: tuple[str, ...]
    """For `picluster new`."""
    releases: tuple[int, ...]


class Kept:
    """What came of a cluster that was made, once one was."""

    def __init__(self, names: Sequence[str]) -> None:
        self._controller = _nameless_file()
        self._cards = {name: _nameless_file() for name in names}
        self._seal = _nameless_file()
        """Written last: the play that keeps it may end in the midst of that."""

    @property
    def is_whole(self) -> bool:
        return self._seal.seek(0, 2) > 0

    def keep(self, world: FreshWorld) -> None:
        """Its Pis have no power."""
        _pack(self._controller, world.directory, CONTROLLER)
        for name, file in self._cards.items():
            _pack(file, world.card_layer_of(name).parent, ["disk", "containers"])
        self._seal.write(b"whole")

    def lay_out(self, world: FreshWorld) -> None:
        """The controller's part."""
        _unpack(self._controller, world.directory)
        record = world.directory / "desk/home.secrets/applied.json"
        fields = json.loads(record.read_text())
        record.write_text(json.dumps({**fields, "folder": []}))  # it is the same desk, and no second copy

    def write_card(self, name: str, home: Path) -> None:
        _unpack(self._cards[name], home)


@cache
def kept(cluster: Cluster) -> Kept:
    return Kept(cluster.names)


class FoundedWorld(FreshWorld):
    """Pis may get cards that were in use."""

    def __init__(self, stack: Stack, directory: Path, hardware: Hardware, cards: Mapping[str, Card]) -> None:
        self._used: dict[str, Kept] = {}
        super().__init__(stack, directory, hardware, cards)

    def insert(self, name: str, card: Card, found: Kept) -> None:
        """Put in what became of this card. The Pi has no power afterwards."""
        self.flash(name, card)
        self._used[name] = found

    def _assemble_machine(self, name: str, home: Path) -> Machine:
        if name in self._used:
            self._used[name].write_card(name, home)
        return super()._assemble_machine(name, home)

    def _write_card_files(self, name: str, root: Path) -> None:
        # Whatever is put in next is a fresh card again.
        if self._used.pop(name, None) is None:
            super()._write_card_files(name, root)


def founded(
    *names: str,
    others: Mapping[str, Card] | None = None,
    words: Sequence[str] = (),
    hardware: Hardware = DEFAULT_HARDWARE,
    most_s: float = WHOLE_S,
) -> Callable[[Body], Callable[[], None]]:
    """Decorates a test that begins with a cluster of these nodes, whose floating address is answered. `others`: Pis with
    fresh cards that are there too; `words`: for `picluster new`; `most_s`: how long it may take."""
    cluster, cards = (
        Cluster(names, tuple(words), tuple(hardware.releases.get(name, hardware.debian) for name in names)),
        others or {},
    )

    def decorate(body: Body) -> Callable[[], None]:
        def act(world: FoundedWorld) -> None:
            stage = FreshStage(world)
            _begin(stage, world, cluster)
            body(stage)

        def run(inside: Callable[[FoundedWorld], int]) -> int:
            kept(cluster)  # in this process, which sees the next play too
            stack = Setting(len(names) + len(cards))
            return run_world(lambda place, prepared: FoundedWorld(stack, place, prepared, cards), inside, print, hardware)

        test = as_test(body, lambda: play(run, act, most_s), most_s, hardware)
        return pytest.mark.xdist_group(f"founded-{len(names)}")(test)

    return decorate


def _begin(stage: FreshStage, world: FoundedWorld, cluster: Cluster) -> None:
    found = kept(cluster)
    if found.is_whole:
        found.lay_out(world)
        for name in cluster.names:
            world.insert(name, card_of(stage, name), found)
    else:
        new(stage, *cluster.words, names=cluster.names)
        inventory = stage.desk / "home.toml"
        inventory.write_text(set_failover_timers(inventory.read_text(), inventory.name, {"lease_ms": LEASE_MS}))
        put_cards_in(stage, *cluster.names)
        stage.picluster("up", "--yes")
        for name in cluster.names:
            world.cut(name)
            # Whether the events of the founding have been written depends on how long it took.
            (world.pi(name).root / "var/lib/picluster-history/history.jsonl").unlink(missing_ok=True)
        found.keep(world)
    world.boot_all()
    stage.settled(nodes=cluster.names)
    holding(stage)
    world.set_client_running(going=False)


def _nameless_file() -> IO[bytes]:
    return tempfile.TemporaryFile(buffering=0)


def _pack(file: IO[bytes], directory: Path, names: Sequence[str]) -> None:
    file.seek(0)
    file.truncate()
    subprocess.run(["tar", "--create", *ATTRIBUTES, f"--directory={directory}", *names], stdout=file, check=True)


def _unpack(file: IO[bytes], directory: Path) -> None:
    file.seek(0)
    subprocess.run(["tar", "--extract", *ATTRIBUTES, f"--directory={directory}"], stdin=file, check=True)
