"""Two Pis and something that breaks the tie; and two addresses at once."""

from __future__ import annotations

import socket
import time

from tests.patience import PATIENCE_S
from tests.scenarios.stage import Setting, Stage, both_ways, scenario

WITNESS = Setting(3, nodes={"pi3": 'role = "witness"'})
GATEWAY = Setting(2, quorum='voters = ["pi1", "pi2"]\ntwo_node = "gateway"')
ROUTER = ("router", "02:00:00:00:00:fe", ("10.77.0.254/24",))
DB = "10.77.0.101"


@scenario(WITNESS)
def test_the_witness_is_lost_and_returns(stage: Stage) -> None:
    stage.play("the witness is lost", lambda: stage.world.cut("pi3"), moves=False)
    stage.play("it returns", lambda: stage.world.plug("pi3"), moves=False)
    stage.all_well()
    held = stage.awaited_holder()
    stage.play("two Pis and a witness: power cut of the holder", lambda: stage.world.cut(held), moves=True)
    assert stage.holder != "pi3"
    stage.goes_dark("and of the witness: nobody is left to vote", lambda: stage.world.cut("pi3"))
    stage.world.plug("pi3")
    stage.world.plug(held)


def with_router(stage: Stage) -> str:
    """The stack begins, beside a router that answers ARP; who holds."""
    stage.world.connect_guest(*ROUTER)
    stage.director.start()
    return stage.awaited_holder()


@scenario(GATEWAY, begins=False)
def test_the_gateway_breaks_the_tie(stage: Stage) -> None:
    held = with_router(stage)
    stage.play("two Pis and a gateway: power cut of the holder", lambda: stage.world.cut(held), moves=True)
    stage.play("it returns", lambda: stage.world.plug(held), moves=False)
    stage.all_well()
    stage.play("the gateway is lost", lambda: stage.world.disconnect_guest(ROUTER[0]), moves=False)
    held = stage.awaited_holder()
    stage.goes_dark("and the holder: nobody breaks the tie", lambda: stage.world.cut(held))
    stage.world.plug(held)


@scenario(GATEWAY, begins=False)
def test_a_holder_that_is_cut_off_from_the_gateway_too_lets_go(stage: Stage) -> None:
    held = with_router(stage)
    stage.play("the holder is cut off from everybody", lambda: stage.world.set_carrier(held, up=False), moves=True)
    stage.play("its cable is back", lambda: stage.world.set_carrier(held, up=True), moves=False)


@scenario(GATEWAY, begins=False, covered=False)
def test_what_the_gateway_does_not_cover(stage: Stage) -> None:
    """Both reach the gateway and not each other: it says yes to both. docs/concepts/failover.md names this; should it ever
    be repaired, this fails, and that page is to be changed."""
    with_router(stage)
    stage.world.block(both_ways(["pi1"], ["pi2"]))
    stage.until(lambda: stage.ledger.double_ms > 100, "both answer, as the documentation says")
    stage.world.heal()
    stage.go_on(1.0)
    double_ms = stage.ledger.double_ms
    stage.play("not covered: both reached the gateway, and both answered; healed", lambda: None, moves=False)
    assert stage.ledger.double_ms == double_ms


@scenario(Setting(3, also={"db": DB}))
def test_two_addresses_live_apart_and_meet_on_the_last_that_is_fit(stage: Stage) -> None:
    """The client asks `web`; a socket beside it asks `db`."""
    web, db = stage.awaited_holder(), answerer(stage, DB)
    if web == db:  # who is ready first may take both: docs/concepts/failover.md
        db = next(name for name in ("pi1", "pi2", "pi3") if name != web)
        stage.request(web, do="move", address="db", to=db)
        stage.until(lambda: answerer(stage, DB) == db, f"{db} answers for db")
    stage.play("two addresses: the other one's holder is cut", lambda: stage.world.cut(db), moves=False)
    assert answerer(stage, DB) not in ("", db)
    stage.play("it returns, and both stay", lambda: stage.world.plug(db), moves=False)
    stage.all_well()
    held = stage.awaited_holder()
    stage.play("two addresses: the holder of web is cut", lambda: stage.world.cut(held), moves=True)
    assert answerer(stage, DB) not in ("", held)
    stage.world.plug(held)


def answerer(stage: Stage, address: str, most_s: float = PATIENCE_S) -> str:
    """Who answers a client of this address; waits until somebody does."""
    with stage.world.machine("client").enter():
        asking = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with asking:
        asking.settimeout(0.02)
        deadline = time.monotonic() + most_s
        while time.monotonic() < deadline:
            asking.sendto(bytes(8), (address, 7777))
            try:
                return asking.recv(64)[8:].decode()
            except TimeoutError:
                stage.go_on(0.01)
    return ""
