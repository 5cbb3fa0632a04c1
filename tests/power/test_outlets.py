"""Power that is taken and comes back, by outlets that are played: some refuse, some stick, some are slow to understand."""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.core.model.inventory import Node
from picluster.core.model.power import Plug, PlugKind
from picluster.errors import PiclusterError, PowerError
from picluster.power.outlets import (
    Outlet,
    SwitchTiming,
    TemporaryPowerCut,
    cycle_outlet,
    list_nodes_on_same_outlets,
    read_secret,
    run_on_outlets,
    switch_outlet,
)
from tests.controller.shells import inventory_of
from tests.patience import until


class Played:
    """An outlet that writes down what it was told."""

    def __init__(self, *, on: bool = True, device: str = "strip") -> None:
        self.on, self.device = on, device
        self.orders: list[bool] = []
        self.refuses: set[bool] = set()
        """Orders that it does not take."""
        self.loses_answers_to: set[bool] = set()
        """Orders that it obeys without a word."""
        self.sticks = False
        self.deaf_for = 0
        """How many more orders it refuses, whatever they are."""
        self.silent = False

    def turn(self, on: bool) -> None:
        self.orders.append(on)
        if self.deaf_for or on in self.refuses:
            self.deaf_for = max(0, self.deaf_for - 1)
            raise PowerError("the strip is busy")
        if not self.sticks:
            self.on = on
        if on in self.loses_answers_to:
            raise PowerError("no answer")

    def is_on(self) -> bool:
        if self.silent:
            raise PowerError("the strip is not reached")
        return self.on

    def __str__(self) -> str:
        return "outlet 3 of the strip"


class Clock:
    """Time that passes only by waiting, and what was told meanwhile."""

    def __init__(self) -> None:
        self.waited: list[float] = []
        self.told: list[str] = []
        self.interrupts_at: set[int] = set()
        """At which waits somebody presses Ctrl-C."""

    def pause(self, seconds: float) -> None:
        self.waited.append(seconds)
        if len(self.waited) in self.interrupts_at:
            raise KeyboardInterrupt

    def pace(self, insist_s: float = 30.0) -> SwitchTiming:
        return SwitchTiming(self.pause, confirm_s=0.0, insist_s=insist_s)


def test_what_is_so_already_is_left_alone() -> None:
    outlet = Played(on=False)
    assert not switch_outlet(outlet, False, Clock().pace())
    assert outlet.orders == []


def test_it_is_asked_until_it_has_understood() -> None:
    outlet, clock = Played(), Clock()

    def late(_seconds: float) -> None:
        clock.waited.append(_seconds)
        outlet.on = len(clock.waited) < 3

    outlet.sticks = True
    assert switch_outlet(outlet, False, SwitchTiming(late))
    assert (outlet.orders, len(clock.waited)) == ([False], 3)


def test_an_order_without_effect_is_an_error() -> None:
    outlet = Played()
    outlet.sticks = True
    with pytest.raises(
        PowerError, match="outlet 3 of the strip accepted the command to switch off, but still reports on after 0 s"
    ):
        switch_outlet(outlet, False, Clock().pace())


def test_off_and_on_again_with_time_between_for_the_capacitors() -> None:
    outlet, clock = Played(), Clock()
    cycle_outlet(outlet, "pi1", clock.told.append, clock.pace())
    assert (outlet.orders, outlet.on, clock.told) == ([False, True], True, [])
    assert sum(clock.waited) > 4.0


def test_one_that_is_off_is_only_switched_on() -> None:
    outlet, clock = Played(on=False), Clock()
    cycle_outlet(outlet, "pi1", clock.told.append, clock.pace())
    assert outlet.orders == [True]


def test_one_that_is_not_reached_is_told_nothing() -> None:
    outlet, clock = Played(), Clock()
    outlet.silent = True
    with pytest.raises(PowerError, match="not reached"):
        cycle_outlet(outlet, "pi1", clock.told.append, clock.pace())
    assert (outlet.orders, clock.told) == ([], [])


def test_power_that_was_taken_is_insisted_upon() -> None:
    outlet, clock = Played(), Clock()
    with TemporaryPowerCut(outlet, "pi1", clock.told.append, clock.pace()) as darkness:
        darkness.cut_power()
        outlet.deaf_for = 3
    assert (outlet.on, darkness.trouble) == (True, "")
    assert outlet.orders == [False, True, True, True, True]


def test_one_that_does_not_say_how_it_is_is_told_all_the_same() -> None:
    outlet, clock = Played(), Clock()
    clock.interrupts_at = {2, 3}
    with pytest.raises(KeyboardInterrupt):
        silenced(outlet, clock)
    assert outlet.on
    assert "picluster power pi1 on" in clock.told[-1], "nobody knows"


def silenced(outlet: Played, clock: Clock) -> None:
    """From when it has no power it does not say any more how it is."""
    with TemporaryPowerCut(outlet, "pi1", clock.told.append, clock.pace()) as darkness:
        darkness.cut_power()
        outlet.silent = True


def test_where_it_does_not_come_back_everybody_is_told_how() -> None:
    outlet, clock = Played(), Clock()
    outlet.refuses = {True}
    with TemporaryPowerCut(outlet, "pi1", clock.told.append, clock.pace(insist_s=0.0)) as darkness:
        darkness.cut_power()
    how = "Turn it on with picluster power pi1 on, or manually at outlet 3 of the strip"
    assert darkness.trouble == f"pi1 may have no power: the strip is busy. {how}"
    again = Played()
    again.refuses = {True}
    with pytest.raises(PowerError, match="pi1 may have no power"):
        cycle_outlet(again, "pi1", clock.told.append, clock.pace(insist_s=0.0))


def broken_off(outlet: Outlet, clock: Clock, what: type[BaseException]) -> None:
    """Something happens while a node has no power."""
    with TemporaryPowerCut(outlet, "pi1", clock.told.append, clock.pace()) as darkness:
        darkness.cut_power()
        raise what


@pytest.mark.parametrize("what", [KeyboardInterrupt, PowerError, ValueError])
def test_power_comes_back_whatever_happens_meanwhile(what: type[BaseException]) -> None:
    outlet, clock = Played(), Clock()
    with pytest.raises(what):
        broken_off(outlet, clock, what)
    assert outlet.on
    assert clock.told == ["turning pi1 back on …", "pi1 has power"]


def test_an_order_that_failed_may_have_been_obeyed() -> None:
    """So it is told to switch on, which does no harm."""
    outlet, clock = Played(), Clock()
    outlet.loses_answers_to = {False}
    with pytest.raises(PowerError, match="no answer"):
        cycle_outlet(outlet, "pi1", clock.told.append, clock.pace())
    assert outlet.on


def test_before_power_was_taken_there_is_none_to_give_back() -> None:
    outlet, clock = Played(), Clock()
    with pytest.raises(ValueError, match="early"), TemporaryPowerCut(outlet, "pi1", clock.told.append, clock.pace()):
        raise ValueError("early")
    assert (outlet.orders, clock.told) == ([], [])


@pytest.mark.parametrize("at_wait", [1, 2])
def test_who_interrupts_even_that_has_to_wait_for_it(at_wait: int) -> None:
    """While the capacitors empty themselves, and while it is tried again."""
    outlet, clock = Played(), Clock()
    outlet.deaf_for, clock.interrupts_at = at_wait, {at_wait}
    with pytest.raises(KeyboardInterrupt):
        fallen(outlet, clock)
    assert outlet.on
    assert clock.told == ["restoring power to pi1 before exiting …", "pi1 has power"]


def fallen(outlet: Played, clock: Clock) -> None:
    """Nothing happens while it has no power."""
    deaf_for, outlet.deaf_for = outlet.deaf_for, 0
    with TemporaryPowerCut(outlet, "pi1", clock.told.append, clock.pace()) as darkness:
        darkness.cut_power()
        outlet.deaf_for = deaf_for


def test_who_insists_on_interrupting_is_told_what_to_do() -> None:
    outlet, clock = Played(), Clock()
    clock.interrupts_at = {1, 2}
    outlet.refuses = {True}
    with pytest.raises(KeyboardInterrupt):
        broken_off(outlet, clock, KeyboardInterrupt)
    assert "turning it back on was interrupted. Turn it on with picluster power pi1 on" in clock.told[-1]


def test_one_device_is_asked_one_thing_at_a_time_and_others_beside_it() -> None:
    busy: set[str] = set()
    lock = threading.Lock()
    both = threading.Event()

    def task(_name: str, outlet: Outlet) -> str:
        with lock:
            assert outlet.device not in busy, "it serves somebody else"
            busy.add(outlet.device)
            if len(busy) == 2:
                both.set()
        until(both.is_set, "the other device is asked meanwhile")
        with lock:
            busy.remove(outlet.device)
        return outlet.device

    outlets = {"pi1": Played(device="a"), "pi2": Played(device="b"), "pi3": Played(device="a")}
    assert {name: one.value for name, one in run_on_outlets(outlets, task, print).items()} == {
        "pi1": "a",
        "pi2": "b",
        "pi3": "a",
    }


def test_one_that_fails_is_a_result_beside_the_others() -> None:
    outlets = {"pi1": Played(), "pi2": Played()}
    outlets["pi1"].silent = True
    found = run_on_outlets(outlets, lambda _name, one: one.is_on(), print)
    assert (found["pi1"].ok, str(found["pi1"].failure)) == (False, "the strip is not reached")
    assert (found["pi2"].ok, found["pi2"].value) == (True, True)


def test_who_hangs_on_one_outlet_goes_together() -> None:
    def node(name: str, outlet: int | None, host: str = "192.0.2.1") -> Node:
        return Node(name, power=None if outlet is None else Plug(PlugKind.SHELLY, host, outlet))

    nodes = (node("pi1", 0), node("pi2", 1), node("pi3", 0), node("pi4", None), node("pi5", 0, "192.0.2.2"))
    inventory = replace(inventory_of("pi1"), nodes=nodes)

    def lost(*names: str) -> list[str]:
        return [one.name for one in list_nodes_on_same_outlets(inventory, [one for one in nodes if one.name in names])]

    assert lost("pi1") == ["pi1", "pi3"]
    assert lost("pi2", "pi4") == ["pi2", "pi4"]
    assert lost("pi5") == ["pi5"]


# ── secrets ─────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_secret_is_read_from_its_place(tmp_path: Path) -> None:
    (tmp_path / "power").mkdir()
    (tmp_path / "power" / "plugs").write_text("sesame\n")
    (tmp_path / "power" / "plugs").chmod(0o600)
    assert read_secret(tmp_path, "plugs") == "sesame"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_secret_is_read_as_windows_saves_it(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "power").mkdir()
    (tmp_path / "power" / "plugs").touch(mode=0o600)
    (tmp_path / "power" / "plugs").write_text("username=admin\r\npassword=sésame\r\n", encoding=encoding, newline="")
    assert read_secret(tmp_path, "plugs").split() == ["username=admin", "password=sésame"]


def opened_to_others(path: Path) -> None:
    path.write_text("sesame")
    path.chmod(0o640)


def no_text(path: Path) -> None:
    path.write_bytes("Sésame".encode("cp1252"))
    path.chmod(0o600)


@pytest.mark.parametrize(
    ("make", "said"),
    [
        (lambda _path: None, r"which does not exist; create it: \(umask 077; mkdir -p .*; cat >.*plugs\)"),
        (opened_to_others, "other users can read .*plugs; run: chmod 600"),
        (no_text, "plugs:1: this line .* not valid UTF-8.*Save the file again as UTF-8"),
        (lambda path: path.mkdir(mode=0o700), "cannot be read"),
    ],
)
def test_a_secret_that_cannot_be_had_is_told(tmp_path: Path, make: Callable[[Path], None], said: str) -> None:
    (tmp_path / "power").mkdir()
    make(tmp_path / "power" / "plugs")
    with pytest.raises(PiclusterError, match=said):
        read_secret(tmp_path, "plugs")
