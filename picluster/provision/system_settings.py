"""The part `system` of the wanted state: time, locale, package lists, watchdog, and fewer writes to the card (reasons:
docs/reference/provisioning.md).

A guest only gets its clock set and synchronised.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.vitals import SECURITY_UPDATES
from picluster.provision.node_context import COMMAND_LINE, TIME_SERVERS, VENDOR_WATCHDOG, NodeContext, find_watchdog_state
from picluster.provision.remote.steps.system import Run
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.resources import KernelParameters, LineInFile, Resource, build_managed_file
from picluster.provision.restarts import Effect, Service
from picluster.provision.settings import Locale, Sysctl, TimeZone

PART = "system"
TIMESYNCD = "systemd-timesyncd"
WATCHDOG_DROP_IN = "/etc/systemd/system.conf.d/99-picluster.conf"
"""Drop-ins of all directories are sorted by name, and the last one wins (man 5 systemd-system.conf)."""
WATCHDOG_TEXT = "[Manager]\nRuntimeWatchdogSec=1min\nRebootWatchdogSec=2min\n"
"""The values of Raspberry Pi OS. Shorter timeouts have reset slow boards during `systemctl daemon-reload`."""
JOURNAL_DROP_IN = "/etc/systemd/journald.conf.d/99-picluster.conf"
JOURNAL_TEXT = "[Journal]\nStorage=volatile\nRuntimeMaxUse=32M\n"
LOGIN_DROP_IN = "/etc/systemd/logind.conf.d/99-picluster.conf"
LOGIN_TEXT = "[Login]\nUserStopDelaySec=1h\n"
"""Each login waits for systemd's manager of that user, which usually ends ten seconds after the last one (logind.conf(5)).
Its start takes longer than all else of a login."""
SWAP_DROP_IN = "/etc/rpi/swap.conf.d/90-picluster.conf"
SWAP_TEXT = "[Main]\nMechanism=zram\n"
"""The setting that keeps swap in memory. By default, rpi-swap writes idle pages to the card after three hours."""
SWAPPINESS = ("vm.swappiness", "1")
"""dphys-swapfile only uses the card, so it stays as a last resort."""
SWAPPINESS_FILE = "/etc/sysctl.d/90-picluster-card.conf"
MEMORY_WORDS = ("cgroup_enable=memory", "cgroup_memory=1")
"""The device tree passes `cgroup_disable=memory` to a Pi's kernel; cmdline.txt is appended to it, and wins."""
DEBIAN_COMMAND_LINE = "/etc/default/raspi-extra-cmdline"
"""Debian's raspi-firmware writes cmdline.txt from this file with each new kernel."""
APT_DROP_IN = "/etc/apt/apt.conf.d/15picluster"
"""The file with our apt settings. It is read before 20auto-upgrades, so that the owner's choice there wins."""
COUNT_SECURITY_UPDATES = (
    "LC_ALL=C apt-get --simulate --with-new-pkgs upgrade 2>/dev/null | awk '"
    "/^Inst .*[(].*-[Ss]ecurity/ {n++; next} "
    "/^Inst / && $4 ~ /^[(]/ {old = substr($3, 2, length($3) - 2); new = substr($4, 2);"
    " rebuilt = gsub(/[+]rpt[0-9]+/, none, new); gsub(/[+]rpt[0-9]+/, none, old);"
    " n += $2 ~ /^raspberrypi-kernel$/ || (rebuilt && ($2 ~ /^linux-image-/ || (new ~ /deb[0-9]+u/ && new != old)))} "
    "/ upgraded, / {ok=1} END {if (ok) print n+0}'"
)
"""A shell line that counts security updates by the rule of `picluster.power.remote.updates`. It prints nothing if apt
fails. apt's settings allow no double quotes."""


def build_apt_settings(file: str = SECURITY_UPDATES) -> str:
    """Return the apt configuration that refreshes the package lists daily, and writes the number of security updates to
    `file`, which the companion reads.

    An installation can only lower the count, so it is not repeated then if it is 0 (man 5 apt.conf)."""
    write_count = f"(umask 022; {COUNT_SECURITY_UPDATES} >{file}) || true"
    return (
        'APT::Periodic::Update-Package-Lists "1";\n'
        f'APT::Update::Post-Invoke-Success {{ "{write_count}"; }};\n'
        f'DPkg::Post-Invoke {{ "test ! -e {file} || grep -qx 0 {file} || {write_count}"; }};\n'
    )


def resources(context: NodeContext) -> Iterator[Resource]:
    """Yield a node's system settings: time zone, locale, time service and apt, and on a Pi also watchdog, card protection,
    quick logins and memory accounting. A guest keeps its own time zone, locale and apt settings."""
    if not context.is_guest:
        yield from _declare_time_zone_and_locale(context)
    yield Service(PART, _choose_time_service(context), may_idle=True)
    if not context.is_guest:
        yield build_managed_file(PART, APT_DROP_IN, build_apt_settings())
    if context.is_raspberry_pi:
        yield from _declare_watchdog(context)
        yield from _declare_card_protection(context)
        yield from _declare_quick_logins()
        yield from _declare_memory_accounting(context)


def packages(context: NodeContext) -> Iterator[str]:
    """Yield the packages that the system settings need: timesyncd if it is the node's time service, and, except on a guest,
    `tzdata` if a time zone is set and `locales` if the locale has to change."""
    if _choose_time_service(context) == f"{TIMESYNCD}.service":
        yield TIMESYNCD
    settings = context.inventory.system
    if settings.time_zone and not context.is_guest:
        yield "tzdata"
    if settings.locale and settings.locale != context.facts.locale and not context.is_guest:
        yield "locales"


def _declare_time_zone_and_locale(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources for the time zone and the locale, if the inventory sets them."""
    settings = context.inventory.system
    if settings.time_zone:
        yield TimeZone(PART, settings.time_zone)
    if settings.locale:
        yield Locale(PART, settings.locale)


def _choose_time_service(context: NodeContext) -> str:
    """Return the unit of the time service that the user has installed, or else that of systemd-timesyncd."""
    installed_units = (name for package, name in TIME_SERVERS.items() if package in context.facts.packages)
    return next(installed_units, f"{TIMESYNCD}.service")


def _declare_watchdog(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that arm the hardware watchdog, unless another program uses it. Our drop-in itself puts the
    watchdog in use, so a node that has the drop-in keeps it."""
    files = context.facts.files
    is_unused = find_watchdog_state(context.facts) in ("inactive", "unknown") and VENDOR_WATCHDOG not in files
    if is_unused or WATCHDOG_DROP_IN in files:
        drop_in = build_managed_file(PART, WATCHDOG_DROP_IN, WATCHDOG_TEXT)
        reexec_step = Run("systemctl", "daemon-reexec")
        yield drop_in
        yield Effect(PART, "watchdog", "is not armed", "watchdog", (drop_in,), (reexec_step,))


def _declare_card_protection(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that reduce writes to the SD card, by keeping the journal and swap in memory where possible."""
    journal = build_managed_file(PART, JOURNAL_DROP_IN, JOURNAL_TEXT)
    restart_steps = (ChangeUnit("systemd-journald.service", state="restarted"),)
    yield journal
    yield Effect(PART, "journal", "is still using the old files", "systemd-journald.service", (journal,), restart_steps)
    if "rpi-swap" in context.facts.packages:
        yield build_managed_file(PART, SWAP_DROP_IN, SWAP_TEXT)
    elif "dphys-swapfile" in context.facts.packages:
        name, value = SWAPPINESS
        yield build_managed_file(PART, SWAPPINESS_FILE, f"{name} = {value}\n")
        yield Sysctl(PART, name, value)


def _declare_quick_logins() -> Iterator[Resource]:
    """Yield the resources that keep systemd's user manager running for an hour after a login, so that the controller's next
    logins are quicker."""
    drop_in = build_managed_file(PART, LOGIN_DROP_IN, LOGIN_TEXT)
    reload_step = Run(
        "sh", "-c", "systemctl kill --signal=HUP systemd-logind.service || :"
    )  # where it is masked, nothing is due
    yield drop_in
    yield Effect(PART, "logins", "are still using the old files", "systemd-logind.service", (drop_in,), (reload_step,))


def _declare_memory_accounting(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that enable the memory control group on the kernel's command line. A node without the file
    `COMMAND_LINE` gets none."""
    if COMMAND_LINE not in context.facts.files:
        return
    # If the running kernel has the words and still does not count memory, another reboot would not change that.
    in_force = context.has_memory_accounting or set(MEMORY_WORDS) <= set(context.facts.command_line.split())
    yield KernelParameters(PART, COMMAND_LINE, MEMORY_WORDS, in_force=in_force)
    if not context.has_raspberry_pi_os and context.facts.system == "debian":
        yield LineInFile(PART, DEBIAN_COMMAND_LINE, " ".join(MEMORY_WORDS))
