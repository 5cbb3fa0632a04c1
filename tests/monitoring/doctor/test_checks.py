"""Each check reports the fault that it is there for, and nothing on a healthy cluster."""

from __future__ import annotations

from dataclasses import dataclass, replace

import pytest

from picluster.apps.checks import PART as APP_CHECKS
from picluster.apps.evidence import OldSide, OwnFiles
from picluster.apps.links.tasks import OwnFile
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.containers import Container, Links, Network, Port
from picluster.core.model.local_network import Echo, MdnsReception
from picluster.core.model.services import RunMode, Service, ServiceState
from picluster.core.model.snapshot import ServiceNodeView
from picluster.core.model.vitals import PartFailure
from picluster.core.vitals import Rating
from picluster.discovery.scan.hosts import merge_into_hosts
from picluster.monitoring.doctor.checks import CHECKS, all_checks, run_checks
from picluster.monitoring.doctor.evidence import AGENT, COPY, UFW, Evidence, ExaminedNode, Unreached
from picluster.monitoring.doctor.signs import ArpReply, DhcpProbe, FixedAddress, PowerSaving, SecurityUpdates
from picluster.provision.facts import UnitFact
from picluster.provision.node_context import CONTROLLERS, WATCHDOG
from picluster.services.checks import PART as SERVICE_CHECKS
from tests.discovery.scan.scene import agent
from tests.monitoring.doctor.faults import (
    BAD,
    FREE,
    KEEPING,
    NETWORK,
    NO_AGENT,
    UNKNOWN,
    WARNING,
    agent_of,
    deaf,
    facts,
    findings,
    heard,
    maintained,
    serving,
    signs,
    snapshot,
    vitals,
    with_layer,
)
from tests.monitoring.doctor.scene import (
    FLOATING,
    HEALTHY,
    HOME,
    INVENTORY,
    NOW_S,
    STRANGER,
    address,
    mac,
    spoiled,
    with_file,
)
from tests.support.notes import reasons_in


@dataclass(frozen=True)
class Case:
    """Something that is wrong, and what is to be said of it."""

    check: str
    verdict: Rating
    words: str
    evidence: Evidence
    about: str = ""
    command: str = ""
    """What has to stand in it."""


def losing(one: ExaminedNode) -> ExaminedNode:
    """Much of what is sent to it gets lost."""
    assert one.snapshot is not None
    return snapshot(nodes=tuple(replace(node, loss_to_percent=12) for node in one.snapshot.nodes))(one)


PI1, PI3 = ArpReply(address("pi1"), mac("pi1")), ArpReply(address("pi3"), mac("pi3"))
WEB = ArpReply(FLOATING, mac("pi1"))
NEW = replace(KEEPING, copied_s=None, changed_s=NOW_S - 10)
ONE_SWITCH = replace(INVENTORY, nodes=tuple(replace(node, switch="desk") for node in INVENTORY.nodes))
ONE_STRIP = replace(INVENTORY, nodes=tuple(replace(node, power_strip="desk") for node in INVENTORY.nodes[:2]))

ASKS = "cgroup_enable=memory cgroup_memory=1"
BLOCKED = ServiceNodeView("pi2", ServiceState.MISSING, reasons=(make_reason(Code.UNREACHABLE, "containers"),))
WITHOUT_STICK = ServiceNodeView("pi2", ServiceState.MISSING, reasons=reasons_in("no /dev/ttyUSB0"))
UNHEALTHY = ServiceNodeView("pi3", ServiceState.UNHEALTHY, 5, "no answer")


def nobody_asks() -> Evidence:
    return replace(HEALTHY, patients=[replace(one, signs=replace(one.signs, dns_devices="")) for one in HEALTHY.patients])


def without_executor(state: str) -> Evidence:
    report = ServiceNodeView("pi2", ServiceState.MISSING, reasons=(make_reason(Code.NO_EXECUTOR),))
    units = {"picluster-executor.service": UnitFact("loaded", "enabled", state)} if state else {}
    return spoiled(
        "pi2",
        lambda one: snapshot(services=(replace(HOME, nodes=(report,)),))(
            replace(one, facts=replace(one.facts, units=units))
        ),
    )


def after_a_move(held_for_s: float, other_mac: str) -> Evidence:
    """Two machines have answered for the floating address."""
    evidence = heard(PI1, PI3, WEB, ArpReply(FLOATING, other_mac))
    moved = snapshot(addresses=(replace(FREE, holder="pi3", held_for_s=held_for_s),))
    return replace(evidence, patients=[*evidence.patients[:2], moved(evidence.patients[2])])


def with_old_side(**facts) -> Evidence:
    return replace(HEALTHY, patients=[replace(HEALTHY.patients[0], gathered=(OldSide(**facts),)), *HEALTHY.patients[1:]])


def with_moved_dns(evidence, *files):
    """The DNS server has come from pi1, whose address does not float."""
    container = Container("dnsmasq", network=Network(links=Links(old_address=address("pi1"))))
    server = Service("dns", "dns.service", RunMode.ONCE, "web", ports=(Port(53, 53),), container=container)
    return replace(evidence, inventory=replace(INVENTORY, services=(server,)), gathered=(OwnFiles(files),))


def renumber(one):
    link = replace(one.facts.interfaces[0], addresses=("192.168.1.77/24", f"{FLOATING}/32", "fe80::1/64"))
    return replace(one, facts=replace(one.facts, interfaces=(link,)))


def with_taken_pin(one):
    failures = (PartFailure("LEDs", "GPIO 17 is in use by spi0"),)
    return snapshot(nodes=tuple(replace(node, failed_parts=failures) for node in one.snapshot.nodes))(one)


CASES = [
    Case("companion", WARNING, "LEDs failed: GPIO 17 is in use by spi0", spoiled("pi2", with_taken_pin), "pi2"),
    Case("power supply", UNKNOWN, "voltage: unknown", vitals(throttled=None), "pi2"),
    Case("heat", UNKNOWN, "temperature: unknown", vitals(temperature_c=None), "pi2"),
    Case(
        *("old address", WARNING, "192.168.1.40 at port 53 used it"),
        with_moved_dns(with_old_side(clients=("192.168.1.40 at port 53",))),
        command="picluster float 192.168.1.11",
    ),
    Case(
        *("old address", WARNING, "dns/dnsmasq.conf contains it"),
        with_moved_dns(HEALTHY, OwnFile("dns", "dns/dnsmasq.conf", frozenset({"192.168.1.11"}))),
    ),
    Case("own address", WARNING, "it now has 192.168.1.77", spoiled("pi2", renumber), "pi2"),
    Case("old Docker", BAD, "web is also running under Docker", with_old_side(running=("web",)), "pi1", "docker stop web"),
    Case("old Docker", WARNING, "can still start web", with_old_side(startable=("web",)), "pi1", "network connect"),
    Case("old Docker", WARNING, "would start", with_old_side(lines=(("line 1 would start it", "Comment it out"),)), "pi1"),
    Case("DNS devices", Rating.GOOD, "no device has queried", nobody_asks()),
    Case("DNS by IPv6", WARNING, "your router announces itself", signs(dns_by_ipv6="IP6.DNS[1]:fe80::1")),
    Case("DNS of the nodes", WARNING, "it only queries", signs(resolver=f"nameserver {FLOATING}"), about="pi2"),
    Case("shared databases", WARNING, "shared folder: app/library.db", signs(databases=("app/library.db",)), "pi2"),
    Case("maintenance", Rating.GOOD, "in maintenance for 2 h", maintained(7_300), command="picluster maintenance off"),
    Case("maintenance", WARNING, "for 3 d (forgotten?)", maintained(3 * 86_400), command="picluster maintenance off"),
    Case(
        *("running", BAD, "home runs nowhere: pi2 has no /dev/ttyUSB0", serving(replace(HOME, nodes=(WITHOUT_STICK,)))),
        command="picluster services logs home -i home.toml",
    ),
    Case(
        "running",
        WARNING,
        "unhealthy on pi3",
        serving(replace(HOME, run=RunMode.EVERYWHERE, nodes=(HOME.nodes[0], UNHEALTHY))),
    ),
    Case(
        "second node",
        WARNING,
        "if pi1 failed: pi2 has no /dev/ttyUSB0",
        serving(replace(HOME, nodes=(HOME.nodes[0], WITHOUT_STICK))),
    ),
    Case(
        *("volume space", WARNING, "volume home is 85 % full"),
        serving(
            replace(
                HOME, nodes=(replace(HOME.nodes[0], reasons=reasons_in("one copy of its data; volume home is 85 % full")),)
            )
        ),
    ),
    Case("container files", WARNING, "2.0 GB outside its mounts, most of it in /cache", with_layer(2_000_000_000), "pi2"),
    Case("card wear", WARNING, "the card of pi2 gets 30.0 GB a day", signs(card_written_bytes=30_000_000_000)),
    Case("kernel modules", BAD, "the kernel of pi2 has no module drbd", facts(missing_modules=("drbd", "btrfs"))),
    Case("reached", BAD, "no answer", replace(HEALTHY, unreached={"pi9": Unreached("no answer on port 22")}), "pi9"),
    Case(
        *("host key", BAD, "another key", replace(HEALTHY, unreached={"pi9": Unreached("another key", distrusted=True)})),
        *("pi9", "picluster forget-host pi9 -i home.toml"),
    ),
    Case(
        "agent",
        BAD,
        "failed",
        facts(agent=None, units={AGENT: UnitFact("loaded", "enabled", "failed")}),
        "pi2",
        "journalctl",
    ),
    Case("agent", BAD, "no agent is installed", facts(agent=None, units={}), "pi2", "picluster up home.toml --limit pi2"),
    Case(
        "agent", BAD, "its executor is inactive", without_executor("inactive"), "pi2", "systemctl start picluster-executor"
    ),
    Case("agent", BAD, "its executor is activating", without_executor("activating"), "pi2", "-u picluster-executor"),
    Case("agent", BAD, "its executor is not installed", without_executor(""), "pi2", "picluster up home.toml --limit pi2"),
    Case("versions", WARNING, "0.0.1 on pi2", agent_of(version="0.0.1"), command="picluster upgrade home.toml"),
    Case("versions", WARNING, "99.0 on pi2", agent_of(version="99.0")),
    Case("sensors", UNKNOWN, "the companion is not reading", spoiled("pi2", lambda one: replace(one, sensed=False)), "pi2"),
    Case("power supply", BAD, "too low now", vitals(throttled=0x50005), "pi2"),
    Case("power supply", WARNING, "was too low", vitals(throttled=0x50000), "pi2"),
    Case("heat", BAD, "86.0 °C", vitals(temperature_c=86.0), "pi2"),
    Case("heat", WARNING, "slowed down", vitals(throttled=0x4), "pi2"),
    Case("card", BAD, "read-only", vitals(disk_read_only=True), "pi2"),
    Case("card", BAD, "3 errors", vitals(disk_errors=3), "pi2"),
    Case("card", WARNING, "90 %", vitals(disk_wear_percent=90), "pi2"),
    Case("disk space", BAD, "99 % full", vitals(disk_percent=99), "pi2"),
    Case("memory", BAD, "memory pressure: 70 %", vitals(memory_pressure_percent=70, swap_percent=95), "pi2"),
    Case("load", WARNING, "load: 400 %", vitals(load_percent=400), "pi2"),
    Case(
        "watchdog",
        WARNING,
        "is not armed",
        spoiled("pi2", lambda one: with_file(one, WATCHDOG, "inactive")),
        "pi2",
        "--only system",
    ),
    Case("watchdog", WARNING, "no hardware watchdog", spoiled("pi2", lambda one: with_file(one, WATCHDOG, None)), "pi2"),
    Case(
        *("memory control groups", WARNING, "cannot limit", spoiled("pi2", lambda one: with_file(one, CONTROLLERS, "cpu"))),
        *("pi2", "--reboot"),
    ),
    Case(
        *("memory control groups", WARNING, "though enabled on the kernel command line"),
        spoiled("pi2", lambda one: with_file(replace(one, facts=replace(one.facts, command_line=ASKS)), CONTROLLERS, "cpu")),
        "pi2",
    ),
    Case(
        *("boot on power", BAD, "stays off", signs(bootloader="[all]\nWAIT_FOR_POWER_BUTTON=1\nPOWER_OFF_ON_HALT=1\n")),
        *("pi2", "rpi-eeprom-config --apply"),
    ),
    Case("boot on power", UNKNOWN, "does not report", signs(bootloader=None), "pi2"),
    Case(
        "security updates",
        WARNING,
        "3 are pending",
        signs(security_updates=SecurityUpdates(3, 60.0)),
        "pi2",
        "system-update",
    ),
    Case("security updates", WARNING, "one is pending", signs(security_updates=SecurityUpdates(1, 60.0)), "pi2"),
    Case("security updates", WARNING, "refreshed 11 d ago", signs(security_updates=SecurityUpdates(0, 1e6)), "pi2"),
    Case("time server", WARNING, "not synchronised", vitals(clock_synchronised=False), "pi2"),
    Case("clock", WARNING, "3 hours behind", facts(clock_s=NOW_S - 3 * 3_600, synchronised=False), "pi2", "--only system"),
    Case("clock", WARNING, "but is synchronised", facts(clock_s=NOW_S + 3 * 3_600), "pi2"),
    Case("punctuality", BAD, "110 ms late", vitals(lateness_ms=110.0), "pi2"),
    Case("link", WARNING, "100 Mbit/s", vitals(link_mbps=100, link_limit_mbps=1_000), "pi2"),
    Case("link", BAD, "half duplex", vitals(link_full_duplex=False), "pi2"),
    Case(
        "Wi-Fi power saving",
        WARNING,
        "has power saving on",
        signs(power_saving=(PowerSaving("wlan0", on=True),)),
        "pi2",
        "network",
    ),
    Case("Wi-Fi power saving", UNKNOWN, "iw", signs(power_saving=(PowerSaving("wlan0", on=None),)), "pi2", "packages"),
    Case("one machine for each address", BAD, STRANGER, heard(PI1, PI3, WEB, ArpReply(address("pi2"), STRANGER))),
    Case("one machine for each address", BAD, "pi1 and pi3 answer", heard(PI1, PI3, WEB, ArpReply(FLOATING, mac("pi3")))),
    Case("one machine for each address", UNKNOWN, "has just moved", after_a_move(2.0, mac("pi3"))),
    Case("one machine for each address", BAD, f"pi3 answer for {FLOATING}", after_a_move(60.0, mac("pi3"))),
    Case("one machine for each address", BAD, f"{STRANGER} answer for {FLOATING}", after_a_move(2.0, STRANGER)),
    Case(
        *("one machine for each address", WARNING, "two interfaces of pi1"),
        *(heard(PI1, PI3, WEB, ArpReply(address("pi1"), "e4:5f:01:00:00:01")), "", "--limit pi1 --only network"),
    ),
    Case(
        "one machine for each address",
        UNKNOWN,
        "not permitted to send ARP",
        replace(HEALTHY, patients=[signs(answers=None).patients[1]]),
    ),
    Case("names", BAD, "pi1 and pi2 point to the same machine", facts(boot_id="boot of pi1")),
    Case("names", WARNING, "are both called pi1", facts(host_name="pi1"), command="--limit pi1,pi2"),
    Case(
        *("names", WARNING, "two machines use it"),
        replace(HEALTHY, network=replace(NETWORK, hosts=(*NETWORK.hosts, replace(NETWORK.hosts[0], serial="77")))),
    ),
    Case("neighbours", BAD, "pi2 gets no answer from pi3", heard(PI1, WEB)),
    Case(
        "mDNS",
        WARNING,
        "blocked on this machine",
        replace(HEALTHY, network=replace(NETWORK, ears=(MdnsReception("eth0", Echo.LOST),))),
    ),
    Case("losses", WARNING, "12 %", spoiled("pi2", losing), "pi2"),
    Case(
        *("mDNS", WARNING, "agents on pi3 are running, but mDNS does not find them"),
        replace(
            HEALTHY,
            network=replace(
                NETWORK,
                hosts=merge_into_hosts([agent("home", "pi1", address("pi1")), agent("home", "pi2", address("pi2"))], ()),
            ),
        ),
    ),
    Case("mDNS", UNKNOWN, "no socket", replace(HEALTHY, network=replace(NETWORK, failure=("no socket",)))),
    Case("firewall", BAD, "receives nothing from pi1 and pi3", spoiled("pi2", deaf), "pi2", "nft list ruleset"),
    Case(
        *("firewall", BAD, "receives nothing from", spoiled("pi2", lambda one: with_file(deaf(one), UFW, "ENABLED=yes\n"))),
        *("pi2", "ufw allow 7654/udp"),
    ),
    Case(
        *("firewall", BAD, "nftables.service has failed"),
        facts(units={**HEALTHY.patients[1].facts.units, "nftables.service": UnitFact("loaded", "enabled", "failed")}),
        *("pi2", "systemctl restart nftables.service"),
    ),
    Case("clients", BAD, "unable to reach home on pi2", serving(replace(HOME, nodes=(BLOCKED,))), "pi2", "nft list ruleset"),
    Case("NetworkManager", WARNING, "each restart", signs(network_manager="[device]\nkeep-configuration=no\n"), "pi2"),
    Case(
        "NetworkManager",
        WARNING,
        "unplugging the cable for 1 s",
        signs(network_manager="[device]\ncarrier-wait-timeout=1000\n"),
        "pi2",
    ),
    Case("held", BAD, "has no holder", replace(HEALTHY, patients=[snapshot(addresses=(FREE,))(HEALTHY.patients[0])])),
    Case(
        *("nftables", BAD, "the kernel continues to answer"),
        spoiled("pi2", snapshot(notice_reasons=(make_reason(Code.NO_GATE, "nf_tables is missing"),))),
        "pi2",
    ),
    Case(
        "nftables",
        BAD,
        "refuses",
        replace(HEALTHY, patients=[replace(NO_AGENT, gaps=("nftables: the kernel refuses it",))]),
        "pi2",
    ),
    Case("nftables", UNKNOWN, "no agent is running", replace(HEALTHY, patients=[NO_AGENT]), "pi2"),
    Case("DHCP", WARNING, "in the DHCP range", signs(wishes=(DhcpProbe(FLOATING, (FLOATING,), (FLOATING,)),))),
    Case("DHCP", UNKNOWN, "not permitted to query", replace(HEALTHY, patients=[signs(wishes=None).patients[1]])),
    Case("fixed by hand", BAD, "permanently", signs(fixed=(FixedAddress("/etc/dhcpcd.conf", FLOATING),)), "pi2"),
    Case("epoch", BAD, "an older copy", agent_of(epoch=5)),
    Case("epoch", BAD, "pi2 run with epoch 3", agent_of(epoch=3), command="--limit pi2"),
    Case(
        "inventory",
        WARNING,
        "differs from this one",
        spoiled("pi2", lambda one: with_file(one, COPY, "older")),
        "pi2",
        "picluster up",
    ),
    Case("inventory", WARNING, "runs with outdated files", agent_of(configuration="other"), "pi2", "picluster reload"),
    Case("common fate", WARNING, "the switch desk", replace(HEALTHY, inventory=ONE_SWITCH)),
    Case("common fate", WARNING, "the power strip desk", replace(HEALTHY, inventory=ONE_STRIP)),
    Case("secrets closed", BAD, "others may read", replace(HEALTHY, keeping=replace(KEEPING, problem="others may read it"))),
    Case(
        "secrets copied",
        WARNING,
        "no backup",
        replace(HEALTHY, keeping=replace(KEEPING, copied_s=None)),
        command="touch home.secrets",
    ),
    Case("secrets copied", Rating.GOOD, "the cluster is new", replace(HEALTHY, keeping=NEW), command="touch home.secrets"),
    Case("secrets copied", WARNING, "cluster.key has changed", replace(HEALTHY, keeping=replace(KEEPING, copied_s=1.0))),
]


def test_a_healthy_cluster_gives_every_check_something_to_look_at_and_nothing_to_say() -> None:
    diagnoses = run_checks(HEALTHY)
    assert [one.check.name for one in diagnoses] == [check.name for check in all_checks()]
    unhealthy = [finding for one in diagnoses for finding in one.findings if finding.verdict is not Rating.GOOD]
    assert unhealthy == []


def test_every_check_has_a_case_in_which_it_fires() -> None:
    assert {case.check for case in CASES if case.verdict is not UNKNOWN or case.check == "sensors"} == {
        check.name for check in (*CHECKS, *SERVICE_CHECKS.checks, *APP_CHECKS.checks)
    }


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.check}: {case.words}")
def test_what_is_wrong_is_found(case: Case) -> None:
    found = findings(case.evidence, case.check)
    fitting = [one for one in found if one.verdict is case.verdict and case.words in one.seen]
    assert fitting, found
    assert fitting[0].about == case.about
    assert case.command in fitting[0].command.replace("{nodes}", "pi2")
    assert len(fitting) == 1


ONE_BY_ONE = ("DHCP", "card wear", "kernel modules")
"""These name an address or a node in each finding."""


@pytest.mark.parametrize(
    "case",
    [case for case in CASES if case.verdict is not Rating.GOOD and case.check not in ONE_BY_ONE],
    ids=lambda case: f"{case.check}: {case.words}",
)
def test_what_is_wrong_is_not_also_called_good(case):
    assert (Rating.GOOD, case.about) not in [(one.verdict, one.about) for one in findings(case.evidence, case.check)]
