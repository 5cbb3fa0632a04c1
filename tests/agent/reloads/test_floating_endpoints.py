"""A floating address leads to whichever node holds it, so it is never taken for the address of one node."""

from dataclasses import replace
from ipaddress import ip_address

import pytest

from picluster.core.model.endpoint import Endpoint
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import DiscoveredAgent
from tests.agent.support.real import RealBench
from tests.agent.support.workbench import HOMES, SECOND, Bench, inventory
from tests.patience import until
from tests.support.isolation import isolated

HOUSE = '[addresses.house]\naddress = "10.77.0.50"\n'
FLOATING = Endpoint("10.77.0.50", 7654)
LINK_LOCAL = Endpoint("fe80::2%eth0", 7654)


def announce(bench, *endpoints):
    """As an agent of 0.7.0 does that holds an address which came by a reload."""
    bench.beacon.waiting.append(DiscoveredAgent("pi2", "bench", Role.MEMBER, "0.7.0", endpoints, 2000))
    bench.agent.turn()


def hear_from(bench, source):
    puppet = bench.puppets["pi2"]
    puppet.say(replace(puppet.state, challenge=puppet.messenger.links["pi1"].challenge))
    bench.datagrams.waiting = [(source, puppet.datagrams.sent.pop()[1])]
    bench.agent.turn()


def public_endpoint(bench):
    return next(node.endpoint for node in bench.agent.build_snapshot("").nodes if node.name == "pi2")


def searched(bench):
    return bench.agent.messenger.links["pi2"].choose_endpoints(bench.clock.ns + 10 * SECOND, search=True)


@pytest.mark.parametrize("floats_from_the_start", [True, False])
@pytest.mark.parametrize("source", [LINK_LOCAL, FLOATING])
def test_a_floating_address_is_no_endpoint_of_a_peer(floats_from_the_start, source):
    bench = Bench(HOUSE * floats_from_the_start).ready()
    announce(bench, FLOATING, HOMES["pi2"], LINK_LOCAL)
    hear_from(bench, source)
    bench.agent.reconfigure(bench.settings_with(inventory(more=HOUSE)))
    assert public_endpoint(bench) != str(FLOATING)
    assert FLOATING not in searched(bench)
    bench.run(200)
    assert public_endpoint(bench) == str(HOMES["pi2"])


def test_a_peer_that_sends_from_a_floating_address_gets_heartbeats_at_its_others():
    bench = Bench(HOUSE).ready()
    hear_from(bench, FLOATING)
    assert bench.agent.messenger.links["pi2"].choose_endpoints(bench.clock.ns, search=True) == (HOMES["pi2"],)


def test_an_address_that_stops_floating_is_an_endpoint_without_a_new_announcement():
    bench = Bench(HOUSE).ready()
    announce(bench, FLOATING, LINK_LOCAL)
    hear_from(bench, LINK_LOCAL)
    assert public_endpoint(bench) == str(LINK_LOCAL)
    bench.agent.reconfigure(bench.settings_with(inventory()))
    assert public_endpoint(bench) == str(FLOATING)
    assert bench.beacon.left_out == {ip_address("10.77.0.100")}


@pytest.mark.scenario
@isolated
def test_a_reload_changes_what_real_agents_announce():
    with RealBench() as bench:
        bench.start()
        bench.write_inventory(more=f'{HOUSE}candidates = ["pi2"]\n')
        bench.reload()
        until(lambda: "10.77.0.50/32" in bench.pis["pi2"].configured(), "pi2 holds the new address")
        with bench.pis["pi2"].links() as links:
            links.add_address("eth0", "10.77.0.62/24")
        until(lambda: "10.77.0.62" in bench.announced().get("pi2", ()), "pi2 announces its addresses again")
        assert "10.77.0.50" not in bench.announced()["pi2"]

        bench.write_inventory()
        bench.reload()
        with bench.pis["pi1"].links() as links:
            links.add_address("eth0", "10.77.0.50/24")
        until(lambda: "10.77.0.50" in bench.announced().get("pi1", ()), "pi1 announces what is its own now")
