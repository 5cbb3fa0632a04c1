"""A holder that falls silent is told to whoever can switch it off, and its address is taken once that is done."""

from picluster.core.model.events import EventKind
from picluster.core.model.messages import Claim, Dead, Unheard
from tests.agent.support.workbench import SECOND, Bench

HOME = """
[addresses.home]
address = "10.77.0.101"
candidates = ["pi1", "pi2"]
fence = true
[services.home]
unit = "home.service"
address = "home"
[nodes.pi1.power]
kind = "shelly"
host = "10.77.0.200"
[nodes.pi2.power]
kind = "shelly"
host = "10.77.0.201"
"""
TERM_US = 4_000_000


def held_by_pi2():
    """pi2 has renewed its lease just now, and loses its power."""
    bench = Bench(HOME).ready()
    bench.puppets["pi2"].say(Claim("home", 1, TERM_US, 1))
    bench.run(300)
    bench.puppets["pi2"].say(Claim("home", 2, TERM_US, 1))
    bench.step()
    del bench.puppets["pi2"]
    bench.forget()
    return bench, bench.clock.ns


def test_a_silent_holder_is_switched_off_when_a_majority_does_not_hear_it():
    bench, cut_ns = held_by_pi2()
    bench.run(1_500)
    assert not bench.told(EventKind.FENCING), "pi3 has not said that it does not hear it either"
    bench.puppets["pi3"].say(Unheard("pi2"))
    bench.run(10)
    [event] = bench.told(EventKind.FENCING)
    assert event.node == "pi2"
    assert not bench.told(EventKind.TOOK)
    bench.run(1_000)
    bench.agent.handle_fencing_result("pi2", "")
    bench.run(100)
    assert bench.puppets["pi3"].heard_of(Dead)
    assert [event.address for event in bench.told(EventKind.TOOK)] == ["home"]
    assert bench.clock.ns - cut_ns < TERM_US * 1_000


def test_what_could_not_be_switched_off_holds_it_until_its_lease_ends():
    bench, _ = held_by_pi2()
    bench.run(1_000)
    bench.puppets["pi3"].say(Unheard("pi2"))
    bench.run(10)
    bench.agent.handle_fencing_result("pi2", "the plug does not answer")
    [event] = bench.told(EventKind.FENCED)
    assert event.text == "pi2 could not be powered off: the plug does not answer"
    bench.run(2_500)
    assert not bench.told(EventKind.TOOK)
    bench.run(2_000)
    assert bench.told(EventKind.TOOK)


def test_nobody_is_called_silent_where_no_address_asks_for_it():
    bench = Bench(HOME.replace("fence = true\n", "")).ready()
    bench.puppets["pi2"].say(Claim("home", 1, TERM_US, 1))
    bench.step()
    del bench.puppets["pi2"]
    bench.run(2_000)
    assert not bench.puppets["pi3"].heard_of(Unheard)
    assert bench.agent.deadline_ns < bench.clock.ns + SECOND


def test_who_is_in_maintenance_keeps_its_power():
    bench, _ = held_by_pi2()
    bench.agent.services.orders.set_maintenance(bench.clock.ns, ["pi2"], on=True)
    bench.run(1_000)
    bench.puppets["pi3"].say(Unheard("pi2"))
    bench.run(500)
    assert not bench.told(EventKind.FENCING)
    assert not bench.puppets["pi3"].heard_of(Unheard)
