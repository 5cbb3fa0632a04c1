"""The boot record in real files."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from picluster.core.model.services import MaintenanceOrder, ServiceOrder
from picluster.core.model.timing import LONGEST_LEASE_MS
from picluster.core.system.clock import BootClock
from picluster.failover.system.boot_state import FileBootRecord

LONGEST_US = LONGEST_LEASE_MS * 1_000


def record(run_dir: Path, boot_id: str = "this-boot") -> FileBootRecord:
    return FileBootRecord(run_dir, BootClock(), boot_id)


def test_an_agent_that_restarts_finds_the_longest_term_of_this_boot(tmp_path: Path) -> None:
    first = record(tmp_path)
    assert first.longest_term_us() is None
    for term_us in (150_000, 2_000_000, 32_000):
        first.remember_term(term_us)
    assert first.longest_term_us() == 2_000_000
    assert record(tmp_path).longest_term_us() == 2_000_000


def test_another_boot_has_granted_nothing(tmp_path: Path) -> None:
    record(tmp_path).remember_term(150_000)
    rebooted = record(tmp_path, "next-boot")
    assert rebooted.longest_term_us() is None
    rebooted.remember_term(32_000)
    assert record(tmp_path, "next-boot").longest_term_us() == 32_000


def test_a_standby_ends_with_the_boot_or_when_it_is_said(tmp_path: Path) -> None:
    assert not record(tmp_path).standby()
    record(tmp_path).remember_standby(True)
    assert record(tmp_path).standby()
    assert not record(tmp_path, "next-boot").standby()
    record(tmp_path).remember_standby(False)
    assert not record(tmp_path).standby()
    (tmp_path / "standby").write_bytes(b"\xff")
    assert not record(tmp_path).standby()


DAMAGES = [
    b"",
    b"this-boot",
    b"this-boot many\n",
    b"\xff\xfe\x00",
    b"this-boot -5",
    b"this-boot 99999999\n",
    b"this-boot " + b"9" * 5_000,
    b"\x00" * 44,
]


@pytest.mark.parametrize("damage", DAMAGES, ids=lambda damage: repr(damage[:20]))
def test_a_damaged_file_counts_as_the_longest_term_there_is(tmp_path: Path, damage: bytes) -> None:
    record(tmp_path).remember_term(150_000)
    (file,) = tmp_path.iterdir()
    file.write_bytes(damage)
    assert record(tmp_path).longest_term_us() == LONGEST_US


def test_what_cannot_be_written_must_not_be_granted(tmp_path: Path) -> None:
    gone = record(tmp_path / "gone")
    with pytest.raises(OSError, match="No such file"):
        gone.remember_term(150_000)
    assert gone.longest_term_us() is None


def test_the_kernel_names_the_boot(tmp_path: Path) -> None:
    if not Path("/proc/sys/kernel/random/boot_id").exists():
        pytest.skip("this system has no /proc/sys/kernel/random/boot_id")
    FileBootRecord(tmp_path, BootClock()).remember_term(150_000)
    assert FileBootRecord(tmp_path, BootClock()).longest_term_us() == 150_000
    assert record(tmp_path).longest_term_us() is None


def test_the_uptime_is_the_boot_clocks(tmp_path: Path) -> None:
    clock = BootClock()
    before = clock.now_ns()
    assert before <= record(tmp_path).uptime_ns() <= clock.now_ns()
    assert time.monotonic_ns() <= clock.now_ns()


def test_a_longer_term_of_one_address_is_that_of_no_other(tmp_path):
    first = record(tmp_path)
    first.remember_term(160_000)
    first.remember_term(4_000_000, "home")
    first.remember_term(100_000, "web")  # no longer than what holds for all
    assert record(tmp_path).terms_us() == {"": 160_000, "home": 4_000_000}
    assert record(tmp_path).longest_term_us() == 4_000_000
    assert record(tmp_path, "next-boot").terms_us() == {}


def test_an_agent_of_0_1_0_reads_the_longest_term_of_all_and_what_it_writes_counts(tmp_path):
    first = record(tmp_path)
    first.remember_term(160_000)
    first.remember_term(4_000_000, "home")
    assert (tmp_path / "longest-term").read_text(encoding="ascii") == "this-boot 4000000\n"
    (tmp_path / "longest-term").write_text("this-boot 5000000\n", encoding="ascii")
    assert record(tmp_path).terms_us() == {"": 5_000_000}


def test_a_damaged_list_of_terms_makes_all_wait(tmp_path):
    record(tmp_path).remember_term(4_000_000, "home")
    (tmp_path / "terms").write_bytes(b"this-boot\nmany home\n")
    assert record(tmp_path).terms_us() == {"": 4_000_000}


ORDERS = (ServiceOrder("home", 3, True), ServiceOrder("dns", 1, False))


def test_orders_to_services_last_for_a_boot(tmp_path: Path) -> None:
    assert record(tmp_path).service_orders() == ()
    record(tmp_path).remember_service_orders(ORDERS)
    assert record(tmp_path).service_orders() == ORDERS
    assert record(tmp_path, "another boot").service_orders() == ()


@pytest.mark.parametrize("text", ["", "this-boot\nthree stopped home\n", "this-boot\n3 stopped\n", "\xff"])
def test_a_damaged_list_of_orders_says_nothing(tmp_path: Path, text: str) -> None:
    (tmp_path / "service-orders").write_text(text, encoding="latin-1")
    assert record(tmp_path).service_orders() == ()


MAINTENANCE = (MaintenanceOrder("", 3, True, 90_000), MaintenanceOrder("pi 3", 4, False, 7))


class Standing:
    ns = 5_000_000_000

    def now_ns(self):
        return self.ns


def test_maintenance_lasts_for_a_boot_and_goes_on_since_when_it_began(tmp_path):
    clock = Standing()
    assert FileBootRecord(tmp_path, clock, "this-boot").maintenance() == ()
    FileBootRecord(tmp_path, clock, "this-boot").remember_maintenance(MAINTENANCE)
    assert FileBootRecord(tmp_path, clock, "this-boot").maintenance() == MAINTENANCE
    clock.ns += 60_000_000_000
    assert [one.for_s for one in FileBootRecord(tmp_path, clock, "this-boot").maintenance()] == [90_060, 67]
    assert record(tmp_path, "another boot").maintenance() == ()


@pytest.mark.parametrize("text", ["", "this-boot\nthree on 4 pi1\n", "this-boot\n3 on\n", "\xff"])
def test_a_damaged_list_of_maintenances_says_nothing(tmp_path, text):
    (tmp_path / "maintenance").write_text(text, encoding="latin-1")
    assert record(tmp_path).maintenance() == ()
