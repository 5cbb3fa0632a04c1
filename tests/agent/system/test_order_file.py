"""The orders on the card, in real files."""

import errno
import os
import threading
from contextlib import closing

import pytest

from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.agent.system.order_file import OrderFile
from picluster.core.model.services import ServiceOrder
from picluster.failover.system.boot_state import FileBootRecord
from tests.agent.support.workbench import Clock, inventory
from tests.patience import until

ORDERS = {ServiceOrder("home", 3, stopped=True, lasting=True), ServiceOrder("wiki", 2, stopped=False)}


def read(path, cluster="house"):
    with closing(OrderFile(path, cluster)) as card:
        return card.stored


def test_the_orders_of_0_5_0_reach_the_card_and_count_only_in_their_cluster(tmp_path):
    (tmp_path / "service-orders").write_text("boot\n3 stopped home\n2 started wiki\n")
    with closing(OrderFile(tmp_path / "card", "house")) as card:
        KeptOrders(FileBootRecord(tmp_path, Clock(), "boot"), card, "pi1", inventory())
        until(lambda: card.stored == ORDERS, "they are stored")
    assert read(tmp_path / "card") == ORDERS
    assert not read(tmp_path / "card", "another")


def test_a_restart_of_the_agent_makes_no_stop_lasting(tmp_path):
    orders = (*ORDERS, ServiceOrder("restored", 1, stopped=True))
    FileBootRecord(tmp_path, Clock(), "boot").remember_service_orders(orders)
    assert FileBootRecord(tmp_path, Clock(), "boot").service_orders() == orders


def test_a_full_card_is_reported_and_tried_again(tmp_path, monkeypatch):
    def refuse(_descriptor):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "fsync", refuse)
    with closing(OrderFile(tmp_path / "card", "house", retry_s=0.01)) as card:
        card.store(ORDERS)
        until(lambda: card.problem == "No space left on device", "the write fails")
        assert not card.stored
        monkeypatch.undo()
        until(lambda: card.stored == ORDERS and not card.problem, "they are stored")


def test_a_card_that_hangs_holds_up_no_caller(tmp_path, monkeypatch):
    answers = threading.Event()
    monkeypatch.setattr(os, "fsync", lambda _descriptor: answers.wait())
    with closing(OrderFile(tmp_path / "card", "house")) as card:
        card.store(ORDERS)
    assert not card.stored
    answers.set()
    until((tmp_path / "card").exists, "the write ends")
    assert "3 stopped home" in (tmp_path / "card").read_text()


@pytest.mark.parametrize(
    "content", [b"", b"\xff", b"house\n3 stop", b"house\n-1 stopped home", b"house\n99999999999 stopped a"]
)
def test_a_damaged_file_is_reported(tmp_path, content, caplog):
    (tmp_path / "card").write_bytes(content)
    assert not read(tmp_path / "card")
    assert "cannot be read" in caplog.text
