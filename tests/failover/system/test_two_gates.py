"""The gates of addresses and of services change one ruleset."""

import json
import re
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from picluster.agent.system.executor_socket import AgentEnd
from picluster.agent.system.service_gate import ServiceGate
from picluster.core.model.executor_messages import Hold, Task
from picluster.core.system.network import nftables
from picluster.core.system.network.netlink import Netlink
from picluster.core.system.network.nftables import (
    NETLINK_NETFILTER,
    NFPROTO_INET,
    delete_table,
    encode_batch,
    new_table,
    read_generation,
)
from picluster.failover.system.gate import Gate, KnownGeneration, Moment
from picluster.failover.system.gate_rules import TABLE
from tests.failover.system.scene import BOTH, FLOATING, MS, Scene, imitate_linux_before_owned_tables, tables
from tests.needs import needs_owned_tables
from tests.support.isolation import isolated


@pytest.mark.needs("root")
@isolated
def test_renewals_of_services_are_no_foreign_change_and_hide_none() -> None:
    imitate_linux_before_owned_tables()
    with Scene(), Netlink(NETLINK_NETFILTER) as netlink:
        known = KnownGeneration()
        addresses = Gate(known=known)
        services = ServiceGate(known)
        groups = {"home": (Path("/"), 1)}
        until_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME) + 600_000 * MS
        services.open(groups, {"home": until_ns})
        for _ in range(3):
            addresses.open(FLOATING, Moment.now(), until_ns)
            services.open(groups, {"home": until_ns})
            assert known.number == read_generation(netlink)
        assert not addresses.take_restored_flag()
        for service_until_ns in (until_ns, 0, 0):  # the last one changes nothing
            netlink.commit(encode_batch(delete_table(NFPROTO_INET, TABLE)))
            services.open(groups, {"home": service_until_ns})
            addresses.open(FLOATING, Moment.now(), until_ns)
            assert addresses.take_restored_flag()


@pytest.mark.needs("root")
@isolated
def test_each_further_service_takes_one_transaction() -> None:
    with Netlink(NETLINK_NETFILTER) as netlink:
        services = ServiceGate()
        services.open({"first": (Path("/"), 1)}, {"first": 0})
        before = read_generation(netlink)
        for name in ("home", "diary", "wiki"):
            services.open({name: (Path("/"), 1)}, {name: 0})
        assert read_generation(netlink) - before == 3


@needs_owned_tables
@pytest.mark.needs("root", "nft")
@pytest.mark.parametrize("is_owned_before", [False, True], ids=["after 0.9.0", "after this release"])
def test_both_gates_outlast_a_flush_and_their_agent_and_the_next_agent_takes_them_over(is_owned_before) -> None:
    @isolated
    def play():
        persist = nftables.NFT_TABLE_F_PERSIST
        if not is_owned_before:
            imitate_linux_before_owned_tables()
        for is_owned in (is_owned_before, True, True):
            addresses, services = Gate(), ServiceGate()
            addresses.cover(FLOATING)
            services.open({"home": (Path("/"), 1)}, {"home": 0})
            if is_owned:
                subprocess.run(["nft", "flush", "ruleset"], check=True)
            addresses._netlink.close()  # as when the agent is killed
            services.close()
            assert subprocess.check_output(["nft", "list", "ruleset"]).count(b" drop\n") == 4
            nftables.NFT_TABLE_F_PERSIST = persist
        Gate().close()
        ServiceGate().remove()
        assert tables() == []

    play()


@pytest.mark.needs("root", "nft")
@isolated
def test_a_renewal_restores_the_rules_of_all_services_after_a_flush() -> None:
    imitate_linux_before_owned_tables()
    services = ServiceGate()
    until_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME) + 600_000 * MS
    for name in ("home", "diary"):
        services.open({name: (Path("/"), 1)}, {name: until_ns})
    before = subprocess.check_output(["nft", "--terse", "list", "ruleset"])
    subprocess.run(["nft", "flush", "ruleset"], check=True)
    services.open({"home": (Path("/"), 1)}, {"home": until_ns})
    assert subprocess.check_output(["nft", "--terse", "list", "ruleset"]) == before != b""


@pytest.mark.needs("root", "nft")
@isolated
def test_a_gate_without_a_lease_is_restored_too() -> None:
    imitate_linux_before_owned_tables()
    gate = Gate()
    gate.cover(FLOATING)
    before = subprocess.check_output(["nft", "list", "ruleset"])
    subprocess.run(["nft", "add", "table", "inet", "other"], check=True)
    gate.restore()
    assert not gate.take_restored_flag()
    subprocess.run(["nft", "flush", "ruleset"], check=True)
    gate.restore()
    assert gate.take_restored_flag()
    assert subprocess.check_output(["nft", "list", "ruleset"]) == before != b""


@pytest.mark.needs("root", "nft")
@isolated
def test_the_kernel_gets_the_timeout_of_a_services_lease() -> None:
    services = ServiceGate()
    for lease_s in (1_000, 5_000):
        services.open({"home": (Path("/"), 1)}, {"home": time.clock_gettime_ns(time.CLOCK_BOOTTIME) + lease_s * 1_000 * MS})
        listing = subprocess.check_output(["nft", "--json", "list", "set", "inet", "picluster-services", "home"])
        [element] = json.loads(listing)["nftables"][1]["set"]["elem"]
        assert lease_s - 100 < element["elem"]["timeout"] <= lease_s


@pytest.mark.needs("root", "nft")
@isolated
def test_leases_that_are_renewed_together_take_one_transaction_and_end_as_if_alone() -> None:
    imitate_linux_before_owned_tables()

    def renew(gate, turn, *, is_joint):
        now = Moment(2_000_000_000 * 1_000 * MS, 0)
        leases = {floating.name: (turn + number) * 3_600_000 * MS for number, floating in enumerate(BOTH)}
        if is_joint:
            gate.extend_together(now, leases)
        for floating in BOTH:
            gate.open(floating, now, leases[floating.name])

    def play(*, is_joint):
        gate, rulesets, transactions = Gate(), [], []
        gate.cover(*BOTH)
        for turn in (1, 2, 3, 2, 4, 5):
            if turn == 4:
                subprocess.run(["nft", "flush", "ruleset"], check=True)
            before = read_generation(netlink)
            renew(gate, turn, is_joint=is_joint)
            transactions.append(read_generation(netlink) - before)
            rulesets.append(re.sub(rb"expires \w+", b"", subprocess.check_output(["nft", "list", "ruleset"])))
        gate.close()
        return rulesets, transactions

    with Netlink(NETLINK_NETFILTER) as netlink:
        alone, _ = play(is_joint=False)
        joint, transactions = play(is_joint=True)
    assert joint[:4] == alone[:4]
    assert joint[5] == alone[5]
    assert [transactions[number] for number in (1, 2, 3, 5)] == [1, 1, 2, 1]


@pytest.mark.needs("root", "nft")
@isolated
def test_after_the_wall_clock_was_set_back_a_joint_renewal_leaves_no_later_end_behind() -> None:
    def play(*, is_joint):
        gate = Gate()
        gate.cover(*BOTH)
        for wall_hours, lease_hours in ((500_000, 1), (499_990, 2)):
            now, until_ns = Moment(wall_hours * 3_600_000 * MS, 0), lease_hours * 3_600_000 * MS
            if is_joint:
                gate.extend_together(now, {floating.name: until_ns for floating in BOTH})
            for floating in BOTH:
                gate.open(floating, now, until_ns)
        ruleset = re.sub(rb"expires \w+", b"", subprocess.check_output(["nft", "list", "ruleset"]))
        gate.close()
        return ruleset

    assert play(is_joint=True) == play(is_joint=False)


class UnreliableGate(ServiceGate):
    """The kernel rejects its transactions while `is_failing`. All services are in one control group."""

    is_failing = False

    def open(self, _groups, until_ns):
        super().open(dict.fromkeys(until_ns, (Path("/"), 1)), until_ns)

    def _build_lease_messages(self, names, now):
        return [*super()._build_lease_messages(names, now), *[new_table(NFPROTO_INET, "t" * 300)] * self.is_failing]


@pytest.mark.needs("root", "nft")
@isolated
def test_one_error_neither_silences_the_services_for_good_nor_frees_them() -> None:
    def hold(name, lease_s):
        until_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME) + lease_s * 1_000 * MS
        agent.ask(Hold(name, until_ns, (Task(name, f"{name}.service"),)))

    def read_timeout_s(name):
        listing = subprocess.check_output(["nft", "--json", "list", "set", "inet", "picluster-services", name])
        return json.loads(listing)["nftables"][1]["set"]["elem"][0]["elem"]["timeout"]

    gate = UnreliableGate()
    with tempfile.TemporaryDirectory() as folder:
        agent = AgentEnd(Path(folder), Path(folder, "none"), lambda: gate)
        hold("diary", 1_000)
        hold("home", 1_000)
        gate.is_failing = True
        hold("home", 2_000)
        gate.is_failing = False
        hold("home", 5_000)
        assert read_timeout_s("home") > 4_000
        assert 0 < read_timeout_s("diary") <= 1_000


@pytest.mark.needs("root", "nft")
@isolated
def test_the_rules_of_a_hundred_apps_with_three_containers_each_are_restored() -> None:
    imitate_linux_before_owned_tables()
    names = [f"app{number:029}" for number in range(300)]
    until_ns = dict.fromkeys(names, time.clock_gettime_ns(time.CLOCK_BOOTTIME) + 600_000 * MS)
    services = ServiceGate()
    for _ in range(2):
        subprocess.run(["nft", "flush", "ruleset"], check=True)
        services.open(dict.fromkeys(names, (Path("/"), 1)), until_ns)
        assert subprocess.check_output(["nft", "list", "ruleset"]).count(b" drop\n") == len(names)
