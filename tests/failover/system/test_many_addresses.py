"""One node holds as many floating addresses as an inventory may have, with only the privileges of the agent."""

import ctypes
import functools
import ipaddress
import os
import socket
import struct
import subprocess
from pathlib import Path

import pytest

from picluster.core.interfaces import ForeignClaim, GateRestored
from picluster.core.model.inventory import Candidate, FloatingAddress
from picluster.core.system.network.namespaces import run_isolated
from picluster.core.system.network.netlink import Netlink
from picluster.core.system.network.nftables import NETLINK_NETFILTER, NFPROTO_INET, encode_batch, flush_set, new_table
from picluster.errors import InventoryError, KernelError
from picluster.failover.system.address_keeper import KernelAddressKeeper
from picluster.failover.system.gate import Gate
from picluster.inventory import load
from tests.failover.system.scene import (
    FLOATING,
    INTRUDER,
    Scene,
    arrived,
    host_route,
    imitate_linux_before_owned_tables,
    tables,
)
from tests.failover.system.test_nat_rules import OWN, PUBLISH, Conversation, container, voice
from tests.needs import is_linux_at_least, needs_owned_tables
from tests.support.isolation import isolated

pytestmark = pytest.mark.needs("nft")

LIMIT = 200
CAP_NET_ADMIN, CAP_NET_RAW = 12, 13
OPTION_MEMORY = Path("/proc/sys/net/core/optmem_max")
"""10,240 on a 32-bit Pi before Linux 6.8. Since that release, each network namespace has its own."""


def run_as_machines_root(body):
    """In a user namespace, no capability lifts net.core.wmem_max."""

    def run():
        body()
        return 0

    assert run_isolated(run, users=False) == 0


def keep_only(*capabilities):
    """Change the effective capabilities of this process. The programs that it starts have all again."""
    header = ctypes.create_string_buffer(struct.pack("Ii", 0x20080522, 0))
    sets = (ctypes.c_uint32 * 6)()
    assert ctypes.CDLL(None).capget(header, sets) == 0
    sets[0] = sum(1 << capability for capability in capabilities)
    sets[3] = 0
    assert ctypes.CDLL(None).capset(header, sets) == 0


def list_addresses(version):
    """The longest names make the longest rules. The last address has a published port."""
    first = ipaddress.ip_address("10.77.1.1" if version == 4 else "fd77::fe80:1")
    others = [FloatingAddress(f"app{n:029}", first + n, "eth0", (Candidate("pi1"),)) for n in range(LIMIT - 1)]
    return [*others, FLOATING]


def nft(commands):
    subprocess.run(["nft", "--file", "-"], input=commands, text=True, check=True)


def hold_all_through_a_flush_and_a_restart(version, is_owned):
    if not is_owned:
        imitate_linux_before_owned_tables()
    scene = Scene()
    scene.client.links.add_address("eth0", "10.77.1.250/24")
    scene.pi.add_address("eth0", "10.77.1.251/24")
    service = voice(container(scene.pi, 1), 80)
    talk = Conversation(scene.client.namespace, service)
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1", encoding="ascii")
    if os.access(OPTION_MEMORY, os.W_OK) and is_linux_at_least(6, 8):
        OPTION_MEMORY.write_text("10240", encoding="ascii")
    with scene.intruder.namespace.enter():
        intruder = scene.intruder.neighbours()
        intruder.announce("eth0", ipaddress.ip_address("10.77.0.66"))
        intruder.announce("eth0", ipaddress.ip_address("fd77::66"))
    keep_only(CAP_NET_ADMIN, CAP_NET_RAW)
    addresses = list_addresses(version)

    def renew_together(keeper):
        until_ns = scene.lease(120_000)
        keeper.begin_renewals({floating.name: until_ns for floating in addresses})
        assert all(keeper.hold(floating, until_ns) for floating in addresses)
        assert all(scene.client.reaches(floating.address) for floating in addresses)

    def check_published_port(keeper):
        assert talk.is_heard()
        keeper.let_go(FLOATING)
        assert not talk.is_heard()
        assert not talk.is_answered()
        assert keeper.list_missing_protections() == ()

    keeper = KernelAddressKeeper(scene.clock)
    keeper.clear_addresses(addresses[:-3])
    renew_together(keeper)
    nft(PUBLISH)  # as after a boot, containers start later than the agent
    assert scene.client.reaches(ipaddress.ip_address(OWN))
    talk.begin()
    renew_together(keeper)
    check_published_port(keeper)

    for _ in range(2):  # the second time, the filter is replaced
        keeper.probe(addresses[0])
        keeper.let_go(addresses[1])
        keeper.observations()
        assert keeper.hold(addresses[1], scene.lease(60_000))
    intruder.announce("eth0", addresses[-2].address)
    assert ForeignClaim(addresses[-2].name, INTRUDER) in arrived(keeper)

    nft(f"flush ruleset\n{PUBLISH}")
    renew_together(keeper)
    assert (GateRestored() in keeper.observations()) != is_owned
    check_published_port(keeper)

    keeper._gate._netlink.close()  # as when the agent is killed
    restarted = KernelAddressKeeper(scene.clock)
    restarted.clear_addresses(addresses)
    assert not {host_route(floating) for floating in addresses} & set(scene.configured())
    for floating in addresses:
        restarted.prepare(floating)
    assert not any(scene.client.answered(floating.address) for floating in addresses[::40])
    renew_together(restarted)
    check_published_port(restarted)


@pytest.mark.needs("root")
@pytest.mark.parametrize(("version", "is_owned"), [(4, False), (6, False), pytest.param(4, True, marks=needs_owned_tables)])
def test_all_addresses_are_held_and_guarded_through_a_flush_and_a_restart(version, is_owned):
    run_as_machines_root(functools.partial(hold_all_through_a_flush_and_a_restart, version, is_owned))


@pytest.mark.needs("root")
def test_a_transaction_may_exceed_the_systems_largest_send_buffer():
    """That is 212,992 bytes on a Pi, but may be large enough for any gate here."""
    change = new_table(NFPROTO_INET, "t" * 250)
    largest_bytes = 2 * int(Path("/proc/sys/net/core/wmem_max").read_text(encoding="ascii"))

    def commit():
        keep_only(CAP_NET_ADMIN, CAP_NET_RAW)
        Netlink(NETLINK_NETFILTER).commit(encode_batch(*[change] * (largest_bytes // len(change) + 1)))
        assert tables() == [(NFPROTO_INET, "t" * 250)]

    run_as_machines_root(commit)


@isolated
def test_more_errors_than_the_socket_holds_do_not_become_the_answer_to_the_next_transaction():
    with Netlink(NETLINK_NETFILTER) as netlink:
        with pytest.raises(FileNotFoundError):
            netlink.commit(encode_batch(*[flush_set(NFPROTO_INET, "gone", "web")] * 2_000))
        netlink.commit(encode_batch(new_table(NFPROTO_INET, "next")))


class FullKernel(Gate):
    """It rejects all new tables while `is_full`."""

    is_full = False

    def _build_table_changes(self, *arguments):
        return [*super()._build_table_changes(*arguments), *[new_table(NFPROTO_INET, "t" * 300)] * self.is_full]


@isolated
def test_an_address_that_the_kernel_rejected_is_covered_at_the_next_attempt():
    with Scene() as scene:
        gate = FullKernel()
        gate.is_full = True
        with pytest.raises(KernelError):
            gate.cover(FLOATING)
        gate.is_full = False
        gate.cover(FLOATING)
        scene.pi.add_address("eth0", host_route(FLOATING))
        assert not scene.client.answered(FLOATING.address)


@isolated
def test_missing_rules_for_containers_are_reported_until_the_kernel_accepts_them():
    with Scene() as scene:
        gate = FullKernel()
        keeper = KernelAddressKeeper(scene.clock, gate=lambda: gate)
        scene.take(keeper, FLOATING)
        nft(PUBLISH)
        with socket.socket(type=socket.SOCK_DGRAM) as sender:
            sender.sendto(b"tracked", ("10.77.0.9", 9))
        gate.is_full = True
        keeper.look_up(FLOATING)
        [notice] = keeper.list_missing_protections()
        assert "containers" in str(notice)
        scene.take(keeper, FLOATING)
        gate.is_full = False
        keeper.look_up(FLOATING)
        assert keeper.list_missing_protections() == ()
        assert b"requests-through" in subprocess.check_output(["nft", "list", "table", "inet", "picluster"])


def test_an_inventory_with_more_addresses_is_refused():
    def load_addresses(count):
        sections = (f'[addresses.app{n}]\naddress = "10.77.1.{n + 1}"\n' for n in range(count))
        return load('[cluster]\nname = "home"\n[nodes.pi1]\n' + "".join(sections), "home.toml").configuration.addresses

    assert len(load_addresses(LIMIT)) == LIMIT
    with pytest.raises(InventoryError, match=f"at most {LIMIT}"):
        load_addresses(LIMIT + 1)
