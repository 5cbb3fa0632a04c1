"""Other people's firewalls beside the gate: they cannot take it away, or it comes back; and their own rules are no news."""

from __future__ import annotations

import socket
from contextlib import suppress

from picluster.core.interfaces import GateRestored
from picluster.core.system.network.netlink import Netlink, encode_attribute, encode_string
from picluster.core.system.network.nftables import (
    NETLINK_NETFILTER,
    NFPROTO_ARP,
    NFPROTO_INET,
    NFTA_RULE_TABLE,
    NFTA_TABLE_FLAGS,
    delete_table,
    dump_table_rules,
    encode_batch,
    encode_change,
    flush_set,
    new_table,
)
from tests.failover.system.scene import (
    BOTH,
    FLOATING,
    FLOATING6,
    Scene,
    host_route,
    imitate_linux_before_owned_tables,
    tables,
)
from tests.needs import needs_owned_tables
from tests.patience import until
from tests.support.isolation import isolated

CREATE_TABLE, DELETE_TABLE, DELETE_RULE = 0, 2, 8


def rules() -> list[bytes]:
    """The gate's tables and rules in this namespace."""
    with Netlink(NETLINK_NETFILTER) as netlink:
        return dump_table_rules(netlink, (NFPROTO_INET, NFPROTO_ARP), "picluster")


def flush_ruleset() -> None:
    """`nft flush ruleset`, which many a firewall's file begins with."""
    with Netlink(NETLINK_NETFILTER) as netlink:
        netlink.commit(encode_batch(encode_change(DELETE_TABLE, socket.AF_UNSPEC)))


def flush_tables() -> None:
    """`nft flush table inet picluster`, and the same for arp: the rules go, the chains and sets stay."""
    with Netlink(NETLINK_NETFILTER) as netlink:
        for family in (NFPROTO_INET, NFPROTO_ARP):
            netlink.commit(encode_batch(encode_change(DELETE_RULE, family, encode_string(NFTA_RULE_TABLE, "picluster"))))


def delete_arp_table() -> None:
    with Netlink(NETLINK_NETFILTER) as netlink:
        netlink.commit(encode_batch(delete_table(NFPROTO_ARP, "picluster")))


def switch_off_table() -> None:
    """`nft add table inet picluster { flags dormant; }`: the rules stay, and none of them is looked at."""
    with Netlink(NETLINK_NETFILTER) as netlink:
        dormant = encode_attribute(NFTA_TABLE_FLAGS, (1).to_bytes(4, "big"))
        netlink.commit(
            encode_batch(encode_change(CREATE_TABLE, NFPROTO_INET, encode_string(NFTA_RULE_TABLE, "picluster"), dormant))
        )


def empty_sets() -> None:
    with Netlink(NETLINK_NETFILTER) as netlink:
        sets = (FLOATING.name, f"{FLOATING.name}.2")  # renewals take turns in filling them
        netlink.commit(encode_batch(*(flush_set(NFPROTO_INET, "picluster", name) for name in sets)))


@needs_owned_tables
@isolated
def test_no_other_program_changes_the_gate_and_its_own_rules_are_flushed_as_ever() -> None:
    with Scene() as scene, Netlink(NETLINK_NETFILTER) as netlink:
        keeper = scene.keeper()
        scene.take(keeper, FLOATING)
        scene.let_lease_end(keeper, FLOATING6)
        netlink.commit(encode_batch(new_table(NFPROTO_INET, "somebody-elses")))
        flush_ruleset()
        assert sorted(tables()) == [(NFPROTO_INET, "picluster"), (NFPROTO_ARP, "picluster")]
        intact = rules()
        for interfere in (flush_tables, delete_arp_table, switch_off_table, empty_sets):
            with suppress(PermissionError):
                interfere()
            assert rules() == intact
            assert scene.client.reaches(FLOATING.address)
            assert not scene.client.answered(FLOATING6.address)
        scene.take(keeper, FLOATING)
        assert GateRestored() not in keeper.observations()


@isolated
def test_rules_that_somebody_takes_away_are_back_with_the_next_renewal_and_that_is_told() -> None:
    imitate_linux_before_owned_tables()
    with Scene() as scene:
        keeper = scene.keeper()
        assert keeper.hold(FLOATING, scene.lease(60_000))
        assert keeper.hold(FLOATING6, scene.lease(60_000))
        intact = rules()
        for interfere in (flush_ruleset, flush_tables, delete_arp_table, switch_off_table):
            keeper.observations()
            interfere()
            assert rules() != intact
            assert keeper.hold(FLOATING, scene.lease(60_000))
            assert [len(rule) for rule in rules()] == [len(rule) for rule in intact]
            assert GateRestored() in keeper.observations()
            assert GateRestored() not in keeper.observations()
            # Whatever else is held is open again too, without a renewal of its own.
            assert scene.client.reaches(FLOATING6.address)
            intact = rules()
        scene.let_lease_end(keeper, FLOATING)
        assert not scene.client.answered(FLOATING.address)


@isolated
def test_what_was_open_when_the_rules_went_is_opened_again_for_the_rest_of_its_own_lease_only() -> None:
    imitate_linux_before_owned_tables()
    with Scene() as scene:
        keeper = scene.keeper()
        for floating in (FLOATING, FLOATING6):  # adding an address may wait for the kernel for longer than the short lease
            assert keeper.hold(floating, scene.lease(60_000))
        until_ns = scene.hold_shortly(keeper, FLOATING6, 300)
        flush_ruleset()
        scene.take(keeper, FLOATING)
        scene.wait_until(until_ns)
        assert host_route(FLOATING6) in scene.configured()
        assert not scene.client.answered(FLOATING6.address)


@isolated
def test_rules_that_are_gone_when_an_address_is_let_go_are_made_again_and_shut() -> None:
    imitate_linux_before_owned_tables()
    with Scene() as scene:
        keeper = scene.keeper()
        for floating in BOTH:
            assert keeper.hold(floating, scene.lease(60_000))
        flush_ruleset()
        keeper.let_go(FLOATING)
        scene.pi.add_address("eth0", host_route(FLOATING))
        assert not scene.client.answered(FLOATING.address)
        assert scene.client.reaches(FLOATING6.address)
        assert GateRestored() in keeper.observations()


@isolated
def test_other_peoples_rules_are_no_news() -> None:
    with Scene() as scene:
        keeper = scene.keeper()
        with Netlink(NETLINK_NETFILTER) as netlink:
            for _ in range(3):
                netlink.commit(encode_batch(new_table(NFPROTO_INET, "somebody-elses")))
                assert keeper.hold(FLOATING, scene.lease(60_000))
                netlink.commit(encode_batch(delete_table(NFPROTO_INET, "somebody-elses")))
                keeper.let_go(FLOATING)
        assert GateRestored() not in keeper.observations()


@isolated
def test_an_emptied_set_is_filled_by_the_next_renewal() -> None:
    imitate_linux_before_owned_tables()
    with Scene() as scene:
        keeper = scene.keeper()
        assert keeper.hold(FLOATING, scene.lease(60_000))
        empty_sets()
        assert not scene.client.answered(FLOATING.address)
        scene.take(keeper, FLOATING)
        assert GateRestored() not in keeper.observations()


@isolated
def test_an_address_that_floats_no_more_is_guarded_no_more() -> None:
    with Scene() as scene:
        keeper = scene.keeper()
        for floating in BOTH:
            assert keeper.hold(floating, scene.lease(60_000))
        keeper.forget(FLOATING)
        assert host_route(FLOATING) not in scene.configured()
        scene.pi.add_address("eth0", host_route(FLOATING))
        assert scene.client.reaches(FLOATING.address)
        assert scene.client.reaches(FLOATING6.address)
        keeper.forget(FLOATING)
        keeper.forget(FLOATING6)
        assert keeper.observations() == []
        scene.switch.down("pi-eth0")
        until(lambda: not scene.pi.state("eth0").up, "the interface is down")
        assert keeper.observations() == []
