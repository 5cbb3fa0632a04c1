"""Sensors of boards that are not here, by their files, and of this machine."""

from __future__ import annotations

import errno
import os
import subprocess
import sys
from pathlib import Path

import pytest

from picluster.agent.companion.part_states import PartStates
from picluster.agent.system.sensors import Calls, Sensors, calls
from picluster.core.model.vitals import JOB_FILES, Vitals
from picluster.core.system.network.links import Links
from tests.agent.system.sensors import boards
from tests.support.isolation import isolated


def test_a_pi_5(tmp_path: Path) -> None:
    vitals = boards.PI_5.sensors(tmp_path, "eth0").read()
    disk_percent = vitals.disk_percent
    assert disk_percent is not None
    assert 0 <= disk_percent <= 100
    assert vitals == Vitals(
        temperature_c=55.2,
        throttled=0x50000,
        clock_mhz=1_500,
        clock_limit_mhz=2_400,
        load_percent=13,
        memory_percent=25,
        swap_percent=5,
        processor_pressure_percent=2,
        memory_pressure_percent=0,
        disk_pressure_percent=12,
        disk_percent=disk_percent,
        disk_read_only=False,
        disk_errors=0,
        link_mbps=1_000,
        link_limit_mbps=1_000,
        link_full_duplex=True,
        link_errors=6,
        clock_synchronised=True,
        uptime_s=86_511,
        fan_rpm=2_914,
        supply_ma=5_000,
    )


@pytest.mark.parametrize(
    ("errors", "failures"),
    [
        ([errno.EACCES] * 2, ["voltage sensor failed: /dev/vcio: Permission denied"]),
        ([errno.EIO, 0, errno.EIO], []),
        ([errno.EACCES, errno.EACCES, 0], []),
        ([errno.ENOENT] * 2, []),
    ],
)
def test_a_sensor_that_exists_and_keeps_failing_is_reported(errors, failures, tmp_path: Path) -> None:
    def ask_firmware(_command):
        if number:
            raise OSError(number, os.strerror(number), "/dev/vcio")
        return "throttled=0x0"

    states = PartStates(lambda: None)
    sensors = Sensors((), tmp_path, Calls(ask_firmware), states)
    for number in errors:
        assert sensors.read().throttled == (None if number else 0)
    assert list(map(str, states.build_status("").failures)) == failures


def test_traffic_is_known_from_the_second_look_on(tmp_path: Path) -> None:
    sensors = boards.PI_5.sensors(tmp_path, "eth0")
    link = tmp_path / "sys/class/net/eth0"
    (link / "ifindex").write_text("2\n")

    def look(received: int, sent: int) -> tuple[int | None, int | None]:
        (link / "statistics/rx_bytes").write_text(f"{received}\n")
        (link / "statistics/tx_bytes").write_text(f"{sent}\n")
        vitals = sensors.read()
        return vitals.received_bytes_per_s, vitals.sent_bytes_per_s

    assert look(5_000_000, 5_000_000) == (None, None)
    received, sent = look(5_000_000, 9_000_000)
    assert received == 0
    assert sent
    assert look(10, 9_000_100) == (None, None), "the counters began anew"


def test_pieces_of_jobs_are_counted_while_their_job_runs(tmp_path: Path) -> None:
    sensors = boards.PI_5.sensors(tmp_path, "eth0")
    assert sensors.read().job_pieces is None
    jobs = tmp_path / JOB_FILES.lstrip("/")
    jobs.parent.mkdir(parents=True)
    for name, pieces in (("1", 3), ("2", 1)):
        jobs.with_name(jobs.name + name).write_bytes(bytes(pieces))
    assert sensors.read().job_pieces == 4
    os.utime(f"{jobs}1", (1_000, 1_000))  # its node lost power, or the controller did
    assert sensors.read().job_pieces == 1


def test_jobs_of_slurm_are_counted_and_not_their_steps(tmp_path: Path) -> None:
    sensors = boards.PI_5.sensors(tmp_path, "eth0")
    steps = tmp_path / "run/slurmd"
    steps.mkdir(parents=True)
    for name in ("cred_state", "job00007", "hwloc_topo_whole.xml"):
        (steps / name).touch()
    assert sensors.read().job_pieces is None
    for name in ("pi-1_7.0", "pi-1_7.4294967291", "pi-1_12.0"):  # the second one is the script of job 7
        (steps / name).touch()
    assert sensors.read().job_pieces == 2


def test_a_pi_3_with_a_kernel_that_cannot_ask_its_firmware(tmp_path: Path) -> None:
    sensors = boards.PI_3.sensors(tmp_path, "eth0")
    vitals = sensors.read()
    assert vitals.throttled == 0x1
    assert (vitals.link_mbps, vitals.link_limit_mbps) == (100, 100)
    assert (vitals.disk_errors, vitals.load_percent, vitals.clock_synchronised) == (2, 50, False)
    assert (vitals.swap_percent, vitals.fan_rpm, vitals.supply_ma, vitals.processor_pressure_percent) == (None,) * 4
    # The alarm is for under-voltage alone: without it nobody knows whether the firmware slows the processor down.
    (tmp_path / "sys/class/hwmon/hwmon1/in0_lcrit_alarm").write_text("0\n")
    assert sensors.read().throttled is None


def test_a_card_that_says_how_worn_it_is(tmp_path: Path) -> None:
    assert boards.COMPUTE_MODULE_4.sensors(tmp_path).read().disk_wear_percent == 40


def test_a_pc_without_a_cable_and_with_a_broken_disk(tmp_path: Path) -> None:
    vitals = boards.PC.sensors(tmp_path, "eth0", "enp0s31f6").read()
    assert vitals.temperature_c == 61.0
    assert vitals.disk_read_only is True
    assert (vitals.throttled, vitals.link_mbps, vitals.link_full_duplex, vitals.link_errors) == (None, None, None, 0)


def test_a_container_knows_little_and_guesses_nothing(tmp_path: Path) -> None:
    vitals = boards.CONTAINER.sensors(tmp_path).read()
    known = {name for name in vitals.__dataclass_fields__ if getattr(vitals, name) is not None}
    assert known == {"load_percent", "disk_percent", "disk_read_only", "clock_synchronised"}


@pytest.mark.parametrize(("interfaces", "speed_mbps"), [((), 1_000), (("br0", "wlan0"), None), (("br0",), 1_000)])
def test_the_way_out_counts_where_no_interface_has_addresses(
    tmp_path: Path, interfaces: tuple[str, ...], speed_mbps: int | None
) -> None:
    board = boards.Board({**boards.PI_5.files, **boards.interface("wlan0", "", "")}, boards.PI_5.links)
    assert board.sensors(tmp_path, *interfaces).read().link_mbps == speed_mbps


def test_this_machine() -> None:
    vitals = Sensors().read()
    assert vitals.memory_percent is not None
    assert 0 < vitals.memory_percent < 100
    assert vitals.uptime_s
    assert vitals.disk_read_only is not None
    assert vitals.clock_synchronised is not None


@isolated
def test_an_interface_is_asked_for_its_speeds() -> None:
    """The kernel knows the question: a cable between network namespaces answers it, and has no speeds to name."""
    with Links() as links:
        links.add_veth("one", "two")
    with pytest.raises(LookupError, match="one reports no link speeds"):
        calls.fastest_mbps("one")
    with pytest.raises(OSError, match="No such device"):
        calls.fastest_mbps("three")


def test_what_the_firmware_is_asked_and_answers() -> None:
    question = calls.pack_firmware_command("get_throttled")
    assert question[:4] == len(question).to_bytes(4, sys.byteorder)
    assert question[24:38] == b"get_throttled\0"
    answered = question[:24] + b"throttled=0x50000\0" + question[42:]
    assert calls.unpack_firmware_answer(answered) == "throttled=0x50000"
    with pytest.raises(LookupError):
        calls.unpack_firmware_answer(question[:20] + b"\1" + question[21:])


def test_the_first_device_that_can_be_had_is_asked(tmp_path: Path) -> None:
    newer, older = (tmp_path / name for name in ("vcio_gencmd", "vcio"))
    devices = [str(newer), str(older)]
    with pytest.raises(FileNotFoundError, match="vcio'"):
        calls.open_first_device(devices)
    for present in (older, newer):
        present.write_text(present.name)
        with os.fdopen(calls.open_first_device(devices)) as device:
            assert device.read() == present.name


@pytest.mark.skipif(not any(Path(device).exists() for device in calls.FIRMWARE), reason="no Raspberry Pi's firmware here")
def test_a_pi_answers_us_as_it_answers_its_own_tool() -> None:
    told = subprocess.run(["vcgencmd", "get_throttled"], capture_output=True, text=True, check=True, timeout=10)
    assert calls.ask_firmware("get_throttled") == told.stdout.strip()
