"""The part `system` of the wanted state: time, locale, package lists, watchdog, and fewer writes to the card (reasons:
docs/reference/provisioning.md).

A guest only gets its clock set and synchronised.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.vitals import SECURITY_UPDATES
from picluster.provision.node_context import COMMAND_LINE, TIME_SERVERS, VENDOR_WATCHDOG, WATCHDOG, NodeContext
from picluster.provision.resources import Line, Resource, Words, ours
from picluster.provision.restarts import Effect, Service
from picluster.provision.settings import Locale, Sysctl, TimeZone
from picluster.provision.steps import ChangeUnit, Run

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
"""By default rpi-swap writes idle pages to the card after three hours."""
SWAPPINESS = ("vm.swappiness", "1")
"""dphys-swapfile only uses the card, so it stays as a last resort."""
SWAPPINESS_FILE = "/etc/sysctl.d/90-picluster-card.conf"
MEMORY_WORDS = ("cgroup_enable=memory", "cgroup_memory=1")
"""The device tree passes `cgroup_disable=memory` to a Pi's kernel; cmdline.txt is appended to it, and wins."""
DEBIAN_COMMAND_LINE = "/etc/default/raspi-extra-cmdline"
"""Debian's raspi-firmware writes cmdline.txt from this file with each new kernel."""
APT_DROP_IN = "/etc/apt/apt.conf.d/15picluster"
"""Before 20auto-upgrades, so that the owner's choice there wins."""
COUNT = (
    "LC_ALL=C apt-get --simulate --with-new-pkgs upgrade 2>/dev/null | awk '"
    "/^Inst .*[(].*-[Ss]ecurity/ {n++; next} "
    "/^Inst / && $4 ~ /^[(]/ {old = substr($3, 2, length($3) - 2); new = substr($4, 2);"
    " rebuilt = gsub(/[+]rpt[0-9]+/, none, new); gsub(/[+]rpt[0-9]+/, none, old);"
    " n += $2 ~ /^raspberrypi-kernel$/ || (rebuilt && ($2 ~ /^linux-image-/ || (new ~ /deb[0-9]+u/ && new != old)))} "
    "/ upgraded, / {ok=1} END {if (ok) print n+0}'"
)
"""As `picluster.provision.remote.updates` decides it. Prints nothing if apt fails. apt's settings allow no double quotes."""


def apt_settings(file: str = SECURITY_UPDATES) -> str:
    """apt's own timer refreshes the package lists daily, and apt then writes the count of security updates to a file, which
    the companion reads.

    An installation can only lower the count, so it is not repeated then if it is 0 (man 5 apt.conf)."""
    write = f"(umask 022; {COUNT} >{file}) || true"
    return (
        'APT::Periodic::Update-Package-Lists "1";\n'
        f'APT::Update::Post-Invoke-Success {{ "{write}"; }};\n'
        f'DPkg::Post-Invoke {{ "test ! -e {file} || grep -qx 0 {file} || {write}"; }};\n'
    )


def resources(context: NodeContext) -> Iterator[Resource]:
    if not context.guest:
        yield from _place(context)
    yield Service(PART, _time_server(context), may_idle=True)
    if not context.guest:
        yield ours(PART, APT_DROP_IN, apt_settings())
    if context.board:
        yield from _watchdog(context)
        yield from _card(context)
        yield from _logins()
        yield from _memory(context)


def packages(context: NodeContext) -> Iterator[str]:
    if _time_server(context) == f"{TIMESYNCD}.service":
        yield TIMESYNCD
    wishes = context.inventory.system
    if wishes.time_zone and not context.guest:
        yield "tzdata"
    if wishes.locale and wishes.locale != context.facts.locale and not context.guest:
        yield "locales"


def _place(context: NodeContext) -> Iterator[Resource]:
    wishes = context.inventory.system
    if wishes.time_zone:
        yield TimeZone(PART, wishes.time_zone)
    if wishes.locale:
        yield Locale(PART, wishes.locale)


def _time_server(context: NodeContext) -> str:
    """The time service that the user installed; by default systemd's."""
    chosen = (name for package, name in TIME_SERVERS.items() if package in context.facts.packages)
    return next(chosen, f"{TIMESYNCD}.service")


def _watchdog(context: NodeContext) -> Iterator[Resource]:
    """Only where no other program uses the watchdog. It is in use once this drop-in works, so the drop-in counts as well."""
    files = context.facts.files
    idle = context.text(WATCHDOG).strip() == "inactive" and VENDOR_WATCHDOG not in files
    if idle or WATCHDOG_DROP_IN in files:
        drop_in = ours(PART, WATCHDOG_DROP_IN, WATCHDOG_TEXT)
        again = Run("systemctl", "daemon-reexec")
        yield drop_in
        yield Effect(PART, "watchdog", "is not armed", "watchdog", (drop_in,), (again,))


def _card(context: NodeContext) -> Iterator[Resource]:
    """Keeps the journal and swap in memory."""
    journal = ours(PART, JOURNAL_DROP_IN, JOURNAL_TEXT)
    again = (ChangeUnit("systemd-journald.service", state="restarted"),)
    yield journal
    yield Effect(PART, "journal", "runs with the old files", "systemd-journald.service", (journal,), again)
    if "rpi-swap" in context.facts.packages:
        yield ours(PART, SWAP_DROP_IN, SWAP_TEXT)
    elif "dphys-swapfile" in context.facts.packages:
        name, value = SWAPPINESS
        yield ours(PART, SWAPPINESS_FILE, f"{name} = {value}\n")
        yield Sysctl(PART, name, value)


def _logins() -> Iterator[Resource]:
    """Makes those of the controller quicker while somebody works on the cluster."""
    drop_in = ours(PART, LOGIN_DROP_IN, LOGIN_TEXT)
    again = Run("sh", "-c", "systemctl kill --signal=HUP systemd-logind.service || :")  # where it is masked, nothing is due
    yield drop_in
    yield Effect(PART, "logins", "run with the old files", "systemd-logind.service", (drop_in,), (again,))


def _memory(context: NodeContext) -> Iterator[Resource]:
    if COMMAND_LINE not in context.facts.files:
        return
    # If the running kernel has the words and still does not count memory, another reboot would not change that.
    in_force = context.counts_memory or set(MEMORY_WORDS) <= set(context.facts.command_line.split())
    yield Words(PART, COMMAND_LINE, MEMORY_WORDS, in_force=in_force)
    if not context.raspberry_pi_os and context.facts.system == "debian":
        yield Line(PART, DEBIAN_COMMAND_LINE, " ".join(MEMORY_WORDS))
