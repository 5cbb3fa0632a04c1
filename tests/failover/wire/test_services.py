"""How services are told: everything comes through, and what there is no room for goes in the order of its worth."""

import pytest

from picluster.core.model.messages import Services
from picluster.core.model.services import MaintenanceOrder, ServiceOrder, ServiceReport, ServiceState
from picluster.errors import WireError
from picluster.failover.wire import LONGEST_DATAGRAM
from picluster.failover.wire.keys import Keyring
from picluster.failover.wire.seal import Seal
from tests.failover.wire.envelopes import CODEC, KEY, envelope

REPORTS = tuple(ServiceReport(f"service-{state.name.lower()}", state, 7, "why so") for state in ServiceState)
MAINTENANCE = (MaintenanceOrder("", 4, True, 90_000), MaintenanceOrder("pi3", 5, False, 7))
ORDERS = (ServiceOrder("home", 3, True), ServiceOrder("dns", 1 << 31, False))


def test_what_is_told_is_what_is_heard():
    sent = envelope(Services(REPORTS, ("web", "dns"), ORDERS, MAINTENANCE))
    assert CODEC.decode(CODEC.encode(sent)) == sent


def test_orders_go_last_where_there_is_no_room():
    reports = tuple(ServiceReport(f"a-service-with-a-long-name-{number}", ServiceState.RUNNING) for number in range(99))
    datagram = CODEC.encode(envelope(Services(reports, ("web",), ORDERS, MAINTENANCE)))
    assert len(datagram) <= LONGEST_DATAGRAM
    told = CODEC.decode(datagram).message
    assert (told.unable, told.orders, told.maintenance) == (("web",), ORDERS, MAINTENANCE)
    assert 0 < len(told.reports) < 99


def test_an_order_is_written_in_one_way():
    seal = Seal("home", Keyring.parse(KEY))
    body = bytearray(seal.open(CODEC.encode(envelope(Services((), (), ORDERS[:1])))))
    assert body[-7:] == b"\x01\x04home\x00"
    body[-7] = 2
    with pytest.raises(WireError, match="IndexError"):
        CODEC.decode(seal.close(bytes(body)))
