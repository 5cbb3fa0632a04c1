"""Checks of a single node: its sensor readings, and the settings that matter only when something fails.

`picluster.core.vitals` judges the readings; a check combines those that have one cause. Readings without a sensor are left
out, except for a Pi's temperature and voltage. A board without any readings gets one finding, from `check_sensors`.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.conditions.boards import find_heavy_apps
from picluster.core.conditions.reasons import Code
from picluster.core.model.timing import Timing
from picluster.core.texts.amounts import format_duration
from picluster.core.vitals import Rating, Reading, judge, troubles
from picluster.core.vitals.card_usage import describe_card_usage
from picluster.core.vitals.thresholds import DISK, TEMPERATURE
from picluster.core.vitals.verdicts import ESSENTIAL
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import CheckFunction, Finding, bad, for_each_node, good, unknown, warning
from picluster.provision.node_context import (
    VENDOR_WATCHDOG,
    WATCHDOG,
    find_watchdog_state,
    has_memory_accounting,
    is_raspberry_pi,
)
from picluster.provision.settings import MAX_CLOCK_ERROR_S, describe_time_span
from picluster.provision.system_settings import MEMORY_WORDS, WATCHDOG_DROP_IN

DEFAULT_CARRIER_WAIT_MS = 5_000
"""How long NetworkManager waits for a lost carrier by default (man 5 NetworkManager.conf, carrier-wait-timeout)."""
BOARDS_WITH_POWER_BUTTON = ("Raspberry Pi 5", "Raspberry Pi Compute Module 5")
"""Boards that can wait for their power button, by the beginning of their names; includes the Raspberry Pi 500."""
OFF_ON_HALT = ("Raspberry Pi 500", "Raspberry Pi Compute Module 5")
"""Boards that switch their power off when they halt, unless configured otherwise."""
BOOT_ON_POWER = (
    "sh -c 'rpi-eeprom-config | sed s/^WAIT_FOR_POWER_BUTTON=1/WAIT_FOR_POWER_BUTTON=0/ >/run/bootloader "
    "&& rpi-eeprom-config --apply /run/bootloader'"
)
OLD_LISTS_S = 7 * 86_400
"""The age at which a node's package lists count as outdated."""
REPLACED_FILES = ("/etc/netplan/", "/etc/systemd/network/")


def make_readings_check(*names: str) -> CheckFunction:
    """Return a check that judges the sensor readings with these names on each node. It yields a finding for each reading
    that is not good, or else a single good one; nothing if none of them is known or essential."""

    def check_node(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
        """Yield a finding for each bad reading of the node, or one good finding if all are fine."""
        readings = [reading for reading in _judge_readings(examined, evidence) if reading.name in names]
        available_readings = [reading for reading in readings if reading.verdict is not Rating.UNKNOWN]
        expected = ESSENTIAL if examined.sensed and examined.facts.model.startswith("Raspberry Pi") else ()
        missing = [reading for reading in readings if reading.name in expected and reading.verdict is Rating.UNKNOWN]
        yield from (unknown(f"{reading}; the board does not report it") for reading in missing)
        bad_readings = troubles(available_readings)
        yield from (_reading_to_finding(reading, examined) for reading in bad_readings)
        if available_readings and not bad_readings and not missing:
            yield good("; ".join(map(str, available_readings)))

    return for_each_node(check_node)


@for_each_node
def check_sensors(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    if not examined.sensed:
        yield unknown(
            "the companion is not reading them, so heat, voltage and memory could not be checked",
            command=evidence.build_up_command(),
        )
    else:
        yield good("are being read")


@for_each_node
def check_companion(examined: ExaminedNode, _evidence: Evidence) -> Iterator[Finding]:
    """Check that no part of the node's companion has failed, such as its LEDs, its button or a sensor."""
    if examined.own_view is None:
        return
    failures = examined.own_view.failed_parts
    if examined.sensed and not failures:
        yield good("reports no failure")
    fix = "The companion tries again every 30 s. For details, run on the node: journalctl -u picluster-companion"
    yield from (warning(str(failure), fix) for failure in failures)


def _judge_readings(examined: ExaminedNode, evidence: Evidence) -> tuple[Reading, ...]:
    timing = evidence.inventory.configuration.timing if evidence.inventory is not None else Timing()
    return judge(examined.vitals, timing.slack_ms)


def _reading_to_finding(reading: Reading, examined: ExaminedNode) -> Finding:
    """Return the finding for a bad reading. The advice for a full disk names what takes the most space, and that for a busy
    board the app that uses most of it."""
    if examined.snapshot and examined.own_view:
        for app in find_heavy_apps(examined.snapshot, examined.own_view.name, [reading.name]):
            seen = f"{reading}; {reading.reason}; {app.name} uses {app.amount}"
            limit = f"if that is too much for {app.name}, see its log, limit it, or move it to another Pi"
            return Finding(reading.verdict, seen, f"{reading.mend}; {limit}" if reading.name == TEMPERATURE.name else limit)
    users = describe_card_usage(examined.signs.card_users, examined.node) if reading.name == DISK.name else ""
    return Finding(reading.verdict, f"{reading}; {reading.reason}", users or reading.mend)


@for_each_node
def check_clock(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Warn if the node's clock differs from this machine's by more than `MAX_CLOCK_ERROR_S`, else yield a good finding. If
    the node is synchronised, the fix is to set this machine's clock. Yield nothing if the time of the examination is
    unknown."""
    facts = examined.facts
    if examined.asked_s is None:
        return
    error_s = facts.clock_s - examined.asked_s
    side = "ahead of" if error_s > 0 else "behind"
    if abs(error_s) <= MAX_CLOCK_ERROR_S:
        yield good("agrees with this machine's")
    elif facts.synchronised:
        yield warning(
            f"is {describe_time_span(error_s)} {side} this machine's, but is synchronised", "Set this machine's clock"
        )
    else:
        yield warning(
            f"is {describe_time_span(error_s)} {side} this machine's", command=evidence.build_up_command("--only", "system")
        )


@for_each_node
def check_security_updates(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Warn if the node has pending security updates, or package lists older than a week.

    The count is from apt's last refresh of its lists. The first refresh happens within a day of the first `up`.
    """
    updates = examined.signs.security_updates
    inventory_option = f" -i {evidence.place}" if evidence.place else ""
    if updates is None:
        return
    if updates.count:
        observation = "one is pending" if updates.count == 1 else f"{updates.count} are pending"
        yield warning(observation, command=f"picluster system-update{inventory_option}")
    elif updates.age_s > OLD_LISTS_S:
        observation = f"its package lists were last refreshed {format_duration(updates.age_s)} ago"
        yield warning(
            observation,
            "This command refreshes them, or shows why it cannot",
            f"picluster system-update{inventory_option} --dry-run",
        )
    else:
        yield good("none are pending")


@for_each_node
def check_watchdog(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Yield a good finding if the node's hardware watchdog is armed, else a warning. A machine that has
    none and is no Raspberry Pi gets no finding."""
    state = find_watchdog_state(examined.facts)
    is_configured = bool({VENDOR_WATCHDOG, WATCHDOG_DROP_IN}.intersection(examined.facts.files))
    if state == "active":
        yield good("is armed")
    elif state == "unknown":
        yield unknown("on this kernel, only root can tell whether it is armed", "Run doctor with sudo")
    elif state and is_configured and WATCHDOG not in examined.facts.files:
        # Before raspberrypi/linux, pull request 5838, the driver refuses timeouts above 15 s, which reset busy boards.
        yield warning(
            "is not armed, though systemd is configured to arm it: kernels from before 2024 refuse its timeout",
            "Update the kernel and reboot: picluster system-update",
        )
    elif state:
        remark = ", though systemd is configured to arm it: reboot if that was changed since the last boot"
        yield warning(
            "is not armed" + (remark if is_configured else ""), command=evidence.build_up_command("--only", "system")
        )
    elif is_raspberry_pi(examined.facts):
        yield warning("no hardware watchdog was found", "Add dtparam=watchdog=on to /boot/firmware/config.txt and reboot")


@for_each_node
def check_memory_cgroups(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Yield a good finding if the kernel accounts memory by control group, which a Pi's firmware switches off, else a
    warning. Yield nothing for a machine that is no Raspberry Pi."""
    if not is_raspberry_pi(examined.facts):
        return
    if has_memory_accounting(examined.facts):
        yield good("can limit memory")
    elif set(MEMORY_WORDS) <= set(examined.facts.command_line.split()):
        yield warning(
            "cannot limit memory, though enabled on the kernel command line", "Update the kernel: picluster system-update"
        )
    else:
        yield warning("cannot limit memory", command=evidence.build_up_command("--only", "system", "--reboot"))


@for_each_node
def check_boot_on_power(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Check that a Pi with a power button boots by itself when its power comes back. The finding is unknown if its
    bootloader's settings cannot be read; other boards get none.

    Two bootloader settings together keep it off (raspberrypi/documentation, eeprom-bootloader.adoc).
    """
    model = examined.facts.model
    if not model.startswith(BOARDS_WITH_POWER_BUTTON):
        return
    if examined.signs.bootloader is None:
        yield unknown(
            "the firmware does not report its settings",
            "This command shows why",
            evidence.build_root_command("vcgencmd bootloader_config"),
        )
        return
    lines = (line.partition("=") for line in examined.signs.bootloader.splitlines())
    settings = {name.strip(): value.strip() for name, _, value in lines}
    powers_off_on_halt = settings.get("POWER_OFF_ON_HALT", str(int(model.startswith(OFF_ON_HALT)))) == "1"
    if powers_off_on_halt and settings.get("WAIT_FOR_POWER_BUTTON") == "1":
        observation = "WAIT_FOR_POWER_BUTTON=1: when its power returns, it stays off until its button is pressed"
        yield bad(observation, "Change that setting and reboot", evidence.build_root_command(BOOT_ON_POWER))
    else:
        yield good("boots as soon as it has power")


@for_each_node
def check_kernel_gate(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Check that the node's kernel can enforce a lease with nftables.

    The evidence is the agent's report, or a separate test where no agent runs.
    """
    gaps = examined.gaps if examined.snapshot is None else examined.snapshot.list_notices(Code.NO_GATE)
    if gaps is None:
        yield unknown("no agent is running there to test its kernel")
        return
    command = evidence.build_root_command("modprobe -a nf_tables nft_fib_inet")
    yield from (bad(notice, "Load the nftables modules, or install a kernel that has them", command) for notice in gaps)
    if not gaps:
        yield good("can enforce a lease without the agent")


@for_each_node
def check_wifi_power_saving(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each Wi-Fi interface of the node: a warning if it saves power, a good one if not, and an unknown
    one if `iw` is missing."""
    for setting in examined.signs.power_saving:
        if setting.on is None:
            yield unknown(
                f"cannot check power saving on {setting.interface}: iw is not installed",
                command=evidence.build_up_command("--only", "packages"),
            )
        elif setting.on:
            yield warning(f"{setting.interface} has power saving on", command=evidence.build_up_command("--only", "network"))
        else:
            yield good(f"{setting.interface} has power saving off")


@for_each_node
def check_network_manager(examined: ExaminedNode, _evidence: Evidence) -> Iterator[Finding]:
    """Warn about settings that make NetworkManager remove floating addresses: `keep-configuration` switched off, and a
    short `carrier-wait-timeout` (man 5 NetworkManager.conf). Otherwise yield a good finding, or nothing if it is not
    installed."""
    if examined.signs.network_manager is None:
        return  # not installed
    pairs = [line.partition("=") for line in examined.signs.network_manager.splitlines()]
    settings = [(name.strip(), value.strip().lower()) for name, _, value in pairs]
    fix = "Delete that line in /etc/NetworkManager and run: systemctl reload NetworkManager"
    problems = []
    for name, value in settings:
        if name == "keep-configuration" and value in {"no", "false", "0"}:
            problems.append(f"{name}={value}: each restart of NetworkManager removes the floating address")
        if name == "carrier-wait-timeout" and value.isdigit() and int(value) < DEFAULT_CARRIER_WAIT_MS:
            problems.append(f"{name}={value}: unplugging the cable for {int(value) / 1_000:g} s removes all addresses")
    yield from (warning(problem, fix) for problem in problems)
    if not problems:
        yield good("leaves floating addresses alone")


@for_each_node
def check_fixed_addresses(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Report files that give the node a floating address permanently, so that it would answer beside the holder. Otherwise
    yield a good finding; nothing without an inventory that has floating addresses."""
    if evidence.inventory is None or not evidence.inventory.configuration.addresses:
        return
    # The owner's file of a Pi that has given its address up still has that, but one of picluster takes its place.
    given_up = [
        str(floating.address) for floating in evidence.inventory.configuration.addresses if floating.was == examined.node
    ]
    settings = [
        one for one in examined.signs.fixed if one.address not in given_up or not one.file.startswith(REPLACED_FILES)
    ]
    for setting in settings:
        observation = (
            f"{setting.file} gives it the floating address {setting.address} permanently, even when another node holds it"
        )
        yield bad(observation, "Delete the address from that file, and from the interface: ip address del")
    if not settings:
        yield good("no file gives it a floating address")
