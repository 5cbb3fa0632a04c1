"""Another firewall that flushes the ruleset between two steps of the gate's."""

from __future__ import annotations

from picluster.core.system.network.netlink import Netlink
from picluster.core.system.network.nftables import NETLINK_NETFILTER, delete_table, encode_batch
from picluster.failover.system.gate import Gate, Moment
from picluster.failover.system.gate_rules import FAMILIES, TABLE
from tests.failover.system.scene import FLOATING, Scene, imitate_linux_before_owned_tables, tables
from tests.support.isolation import isolated


class OvertakenGate(Gate):
    """Somebody takes its tables away as soon as they are made, so many times."""

    times = 1

    def _remember_rules(self, rule_count: int) -> None:
        if self.times:
            self.times -= 1
            with Netlink(NETLINK_NETFILTER) as somebody:
                somebody.commit(encode_batch(*(delete_table(family, TABLE) for family in FAMILIES)))
        super()._remember_rules(rule_count)


@isolated
def test_rules_that_are_gone_before_they_can_be_read_are_made_again() -> None:
    imitate_linux_before_owned_tables()
    with Scene() as scene:
        gate = OvertakenGate()
        gate.cover(FLOATING)
        assert tables() == []
        gate.open(FLOATING, Moment.now(), scene.lease(60_000))
        assert len(tables()) == len(FAMILIES)
        assert gate.take_restored_flag()
        gate.close()
