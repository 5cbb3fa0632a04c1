"""All checks in one table, in the order of the report. docs/reference/checks.md lists them too; a test compares them."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.vitals import Rating
from picluster.features import load_feature_parts
from picluster.monitoring.doctor import cluster_checks, network_checks, system_checks
from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import CheckFunction, Finding
from picluster.monitoring.doctor.system_checks import check_companion, check_sensors, make_readings_check


@frozen_dataclass
class Check:
    name: str
    """The name in the report. It never changes, since programs may search for it."""
    group: str
    why: str
    """Why the check matters; shown with each finding."""
    look: CheckFunction
    """The function that turns the evidence into findings."""


@frozen_dataclass
class Checks:
    """The checks that a feature adds."""

    checks: tuple[Check, ...]


GROUPS = ("nodes", "boards", "time", "network", "floating addresses", "services", "cluster")
CHECKS: Sequence[Check] = (
    # ── nodes ───────────────────────────────────────────────────────────────────────────────────────────────────────────
    Check("reached", "nodes", "picluster cannot inspect or change an unreachable node", cluster_checks.check_nodes_reached),
    Check(
        "host key",
        "nodes",
        "a different key means a different machine, or a reflashed card",
        cluster_checks.check_host_keys,
    ),
    Check("agent", "nodes", "a node without an agent neither votes nor takes over", cluster_checks.check_agent),
    Check("versions", "nodes", "agents of the same version are always compatible", cluster_checks.check_versions),
    Check(
        "security updates",
        "nodes",
        "known bugs stay unfixed until their updates are installed",
        system_checks.check_security_updates,
    ),
    # ── boards ──────────────────────────────────────────────────────────────────────────────────────────────────────────
    Check("sensors", "boards", "without readings, heat and low voltage go unnoticed", check_sensors),
    Check("companion", "boards", "it runs the LEDs, the button, sensors and health checks", check_companion),
    Check("power supply", "boards", "under-voltage crashes Pis and damages cards", make_readings_check("voltage", "supply")),
    Check("heat", "boards", "a hot Pi throttles its CPU", make_readings_check("temperature", "throttling", "fan")),
    Check("card", "boards", "cards fail, and most report errors first", make_readings_check("file system", "wear")),
    Check("disk space", "boards", "on a full disk, services and logs stop", make_readings_check("disk")),
    Check(
        "memory", "boards", "a Pi that swaps stalls for seconds", make_readings_check("memory", "memory pressure", "swap")
    ),
    Check(
        "load",
        "boards",
        "programs that wait for a CPU or a disk respond slowly",
        make_readings_check("load", "processor pressure", "disk pressure"),
    ),
    Check("watchdog", "boards", "it restarts a Pi whose kernel hangs", system_checks.check_watchdog),
    Check(
        "memory control groups",
        "boards",
        "containers have no memory limits without them",
        system_checks.check_memory_cgroups,
    ),
    Check(
        "boot on power",
        "boards",
        "a smart plug cannot boot a Pi that is set to wait for its power button",
        system_checks.check_boot_on_power,
    ),
    # ── time ────────────────────────────────────────────────────────────────────────────────────────────────────────────
    Check(
        "time server",
        "time",
        "certificates, logs and backups need the right time; leases do not",
        make_readings_check("time"),
    ),
    Check("clock", "time", "logs from two nodes cannot be compared if their clocks differ", system_checks.check_clock),
    Check(
        "punctuality",
        "time",
        "an agent that wakes up later than its lease allows loses the address",
        make_readings_check("punctuality"),
    ),
    # ── network ─────────────────────────────────────────────────────────────────────────────────────────────────────────
    Check(
        "link",
        "network",
        "10 or 100 Mbit/s, or half duplex, indicates a faulty cable or port",
        make_readings_check("link", "link errors"),
    ),
    Check(
        "Wi-Fi power saving",
        "network",
        "with power saving, a Pi misses multicast packets and responds slowly",
        system_checks.check_wifi_power_saving,
    ),
    Check(
        "one machine for each address",
        "network",
        "if two machines answer, clients reach either of them at random",
        network_checks.check_duplicate_addresses,
    ),
    Check(
        "names",
        "network",
        "Pis are found by name, and a duplicate name or identity usually means a copied card",
        network_checks.check_duplicate_names,
    ),
    Check(
        "neighbours",
        "network",
        "nodes that cannot reach each other cannot vote for each other",
        network_checks.check_client_isolation,
    ),
    Check("own address", "network", "only mDNS finds a node whose address has changed", network_checks.check_own_address),
    Check("losses", "network", "a lease ends if its renewals are lost", network_checks.check_packet_loss),
    Check("mDNS", "network", "agents use it to find nodes without a fixed address", network_checks.check_mdns),
    Check("firewall", "network", "votes, copies and clients all need open ports", network_checks.check_firewall),
    Check("clients", "network", "an app's own check bypasses the firewall", network_checks.check_client_ways),
    Check(
        "NetworkManager", "network", "some of its settings remove floating addresses", system_checks.check_network_manager
    ),
    # ── floating addresses ──────────────────────────────────────────────────────────────────────────────────────────────
    Check("held", "floating addresses", "an address without a holder is unreachable", cluster_checks.check_addresses_held),
    Check(
        "nftables",
        "floating addresses",
        "nftables blocks an address when its lease ends, even if the agent hangs",
        system_checks.check_kernel_gate,
    ),
    Check(
        "DHCP",
        "floating addresses",
        "a floating address in the DHCP range may be given to another machine",
        network_checks.check_dhcp_range,
    ),
    Check(
        "fixed by hand",
        "floating addresses",
        "a node with the floating address in its network configuration conflicts with the holder",
        system_checks.check_fixed_addresses,
    ),
    # ── the cluster ─────────────────────────────────────────────────────────────────────────────────────────────────────
    Check("epoch", "cluster", "agents on different epochs may count different voters", cluster_checks.check_epochs),
    Check("inventory", "cluster", "all nodes have to run with the same inventory", cluster_checks.check_inventory_copy),
    Check("common fate", "cluster", "one failed device must not break quorum", cluster_checks.check_shared_devices),
    Check(
        "secrets closed", "cluster", "anyone with the secrets can control the cluster", cluster_checks.check_secrets_private
    ),
    Check(
        "secrets copied",
        "cluster",
        "if you lose them, you can no longer log in to the nodes",
        cluster_checks.check_secrets_backup,
    ),
)


def all_checks() -> tuple[Check, ...]:
    """Return the built-in checks and those of features, in the order of `GROUPS`."""
    checks = (*CHECKS, *(check for part in load_feature_parts("checks", Checks) for check in part.checks))
    return tuple(sorted(checks, key=lambda check: GROUPS.index(check.group)))


@frozen_dataclass
class Diagnosis:
    check: Check
    findings: tuple[Finding, ...]

    def findings_with(self, *verdicts: Rating) -> tuple[Finding, ...]:
        return tuple(finding for finding in self.findings if finding.verdict in verdicts)


def run_checks(evidence: Evidence) -> tuple[Diagnosis, ...]:
    return tuple(_generate_diagnoses(evidence))


def _generate_diagnoses(evidence: Evidence) -> Iterator[Diagnosis]:
    for check in all_checks():
        if findings := tuple(check.look(evidence)):
            yield Diagnosis(check, findings)
