"""Reports of any length arrive whole, with their codes."""

from dataclasses import replace
from random import Random

import pytest

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.model.messages import DataReport, DataReports, Fragment, Services
from picluster.core.model.services import ServiceOrder, ServiceReport, ServiceState
from picluster.errors import WireError
from picluster.failover.wire import LONGEST_DATAGRAM
from picluster.failover.wire.fragments import Reassembly, split_into_fragments
from tests.agent.support.workbench import Bench
from tests.failover.wire.envelopes import CODEC, envelope

NAMES = [Random(number).randbytes(16).hex() for number in range(45)]
"""The longest names, and they do not compress."""
MANY = Services(
    tuple(
        ServiceReport(name, ServiceState.RUNNING, 7, reasons=(Reason(Code.ONE_COPY), make_reason(Code.VOLUME_LOW, name, 85)))
        for name in NAMES
    ),
    tuple(NAMES),
    tuple(ServiceOrder(name, 3, False) for name in NAMES),
)


def datagrams(message, first=1):
    return [replace(envelope(piece), sequence=first + piece.number) for piece in split_into_fragments(message)]


def received(envelopes):
    reassembly = Reassembly()
    return list(filter(None, (reassembly.add(sent, sent.message) for sent in envelopes)))


def heard_from_a_peer(report):
    """What pi1 knows of pi2."""
    bench = Bench().ready()
    sender = bench.puppets["pi2"].messenger
    (sender.send_services if isinstance(report, Services) else sender.send_data_reports)(bench.clock.ns, report)
    bench.run(10)
    return bench.agent.messenger.links["pi2"]


def test_nothing_is_dropped_with_45_services():
    assert len(split_into_fragments(MANY)) > 1
    assert heard_from_a_peer(MANY).services == MANY
    data = DataReports(tuple(DataReport(name, 42, 3, True, 900, memory_mb=77) for name in NAMES), free_memory_mb=800)
    assert heard_from_a_peer(data).data == data


def test_fragments_fit_with_the_longest_names():
    for sent in datagrams(MANY):
        long = replace(sent, sender="a" * 32, receiver="b" * 32)
        assert len(CODEC.encode(long)) <= LONGEST_DATAGRAM
        assert CODEC.decode(CODEC.encode(long)) == long


def test_a_gap_costs_one_report_and_a_late_one_does_not_replace_a_newer():
    short = Services(unable=("web",))
    assert received(reversed(datagrams(MANY))) == [MANY]
    assert received([*datagrams(MANY)[1:], *datagrams(MANY, 20)]) == [MANY]
    assert received([*datagrams(short, 20), *datagrams(MANY, 10)]) == [short]
    assert received([*datagrams(short, 5_000), *datagrams(MANY, 1)]) == [short, MANY], "its sender counts anew"


def test_what_a_program_wrote_cannot_control_a_terminal():
    report = ServiceReport(
        "home", ServiceState.UNHEALTHY, reasons=(make_reason(Code.CHECK_FAILED, "a\x1b[2J\udc80" + "b" * 999),)
    )
    [heard] = received(datagrams(Services((report,))))[0].reports
    assert (heard.note[:7], len(heard.note)) == ("a [2J b", 300)


def test_other_bytes_are_malformed():
    with pytest.raises(WireError):
        received([envelope(Fragment(0, 1, b"no zlib"))])
