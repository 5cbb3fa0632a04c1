"""Three Pis that are well in every respect, and ways to spoil them."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from picluster import __version__
from picluster.apps.evidence import OldSide, OwnFiles
from picluster.core.model.backup import BACKUP_RECORDS_PATH
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import Echo, MdnsReception
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import (
    ClusterSnapshot,
    FloatingView,
    NodeState,
    NodeView,
    QuorumView,
    ServiceNodeView,
    ServiceView,
)
from picluster.core.model.vitals import Vitals
from picluster.discovery.scan.hosts import merge_into_hosts
from picluster.inventory import load
from picluster.monitoring.doctor.evidence import (
    AGENT,
    AGENT_CONFIGURATION_FILES,
    Evidence,
    ExaminedNode,
    Network,
    SecretsState,
)
from picluster.monitoring.doctor.signs import ArpProbe, ArpReply, DhcpProbe, PowerSaving, SecurityUpdates, Signs
from picluster.provision.facts import AgentFact, Facts, FileFact, InterfaceFact, UnitFact
from picluster.provision.node_context import COMMAND_LINE, CONTROLLERS, WATCHDOG
from picluster.services.evidence import NodeLayers
from picluster.sites.certificates.renewal import Certificate, CertificateSnapshot, Origin, RootCertificate
from picluster.sites.dns_records import ResolvedSiteNames
from tests.discovery.scan.scene import agent

NOW_S = 1_700_000_000.0
FLOATING = "192.168.1.200"
STRANGER = "52:54:00:00:00:66"
NAMES = ("pi1", "pi2", "pi3")
INVENTORY = load(
    """
    [cluster]
    name = "home"
    epoch = 4
    [addresses.web]
    address = "192.168.1.200"
    [services.dns]
    unit = "dnsmasq.service"
    address = "web"
    run = "everywhere"
    ports = ["53", "53/udp"]
    [services.files]
    unit = "smbd.service"
    run = "everywhere"
    ports = ["445"]
    volumes = ["files"]
    [volumes.files]
    nodes = ["pi2"]
    [services.notes]
    unit = "notes.service"
    address = "web"
    volumes = ["notes"]
    [volumes.notes]
    nodes = ["pi1", "pi2"]
    keep = "every write"
    [backup]
    to = "pi3"
    also = "rest:https://nas.lan/home"
    [nodes.pi1]
    address = "192.168.1.11"
    switch = "prompts"
    power_strip = "left"
    [nodes.pi2]
    address = "192.168.1.12"
    switch = "shelf"
    power_strip = "right"
    [nodes.pi3]
    address = "192.168.1.13"
    """,
    "home.toml",
)
HOME = ServiceView(
    "home",
    "home.service",
    RunMode.ONCE,
    "web",
    tuple(ServiceNodeView(name, ServiceState.RUNNING if name == "pi1" else ServiceState.STOPPED, 60) for name in NAMES),
)


def address(node: str) -> str:
    return f"192.168.1.1{node[-1]}"


def mac(node: str) -> str:
    return f"dc:a6:32:00:00:0{node[-1]}"


def file(text: str) -> FileFact:
    return FileFact(hashlib.sha256(text.encode()).hexdigest(), 0o644, "root:root", text.encode())


RECORD = {"backed_up_s": NOW_S - 3_600, "rehearsed_s": NOW_S - 86_400, "rehearsed_well": True}
BACKED_UP = {"files": RECORD, "notes": RECORD}
LIVED = {path: file(path) for path in AGENT_CONFIGURATION_FILES}
DIGEST = hashlib.sha256("".join(one.digest for one in LIVED.values()).encode()).hexdigest()
VITALS = Vitals(
    temperature_c=48.0,
    throttled=0,
    load_percent=5,
    memory_percent=30,
    disk_percent=20,
    disk_read_only=False,
    link_mbps=1_000,
    link_full_duplex=True,
    clock_synchronised=True,
    uptime_s=86_400,
    lateness_ms=0.4,
)


def patient(name: str) -> ExaminedNode:
    facts = Facts(
        host_name=name,
        model="Raspberry Pi 5 Model B Rev 1.0",
        boot_id=f"boot of {name}",
        clock_s=NOW_S,
        uptime_s=86_400,
        synchronised=True,
        interfaces=(
            InterfaceFact("eth0", mac(name), (f"{address(name)}/24",), wireless=False, up=True),
            InterfaceFact("wlan0", f"e4:5f:01:00:00:0{name[-1]}", (), wireless=True, up=True),
        ),
        agent=AgentFact(__version__, name, "home", 4, DIGEST),
        files={
            BACKUP_RECORDS_PATH: file(json.dumps(BACKED_UP)),
            COMMAND_LINE: file(""),
            CONTROLLERS: file("cpu memory"),
            WATCHDOG: file("active"),
            **LIVED,
        },
        units={AGENT: UnitFact("loaded", "enabled", "active")},
    )
    asked = (*map(address, NAMES), FLOATING)
    heard = [ArpReply(address(other), mac(other)) for other in NAMES if other != name]
    heard += [ArpReply(FLOATING, mac("pi1"))] if name != "pi1" else []
    signs = Signs(
        answers=(ArpProbe("eth0", asked, tuple(heard)),),
        wishes=(DhcpProbe(FLOATING, ("192.168.1.199", "192.168.1.201"), ("192.168.1.50", "")),) if name == "pi1" else (),
        power_saving=(PowerSaving("wlan0", on=False),),
        bootloader="[all]\nBOOT_UART=0\nPOWER_OFF_ON_HALT=1\n",
        network_manager="[main]\nplugins=keyfile\n",
        resolver="nameserver 192.168.1.1\n",
        dns_by_ipv6="",
        card_written_bytes=2_000_000_000,
        security_updates=SecurityUpdates(0, 3_600.0),
        dns_devices="elements = { 52:54:00:00:00:66 timeout 1d expires 23h }",
    )
    states = {other: NodeState.HOLDER if other == "pi1" else NodeState.READY for other in NAMES}
    nodes = tuple(
        NodeView(other, Role.MEMBER, voter=True, state=state, loss_to_percent=1, vitals=VITALS)
        for other, state in states.items()
    )
    held = FloatingView("web", FLOATING, NAMES, holder="pi1", successors=NAMES[1:])
    snapshot = ClusterSnapshot("home", "12:00:00", nodes, (held,), QuorumView(NAMES, NAMES, 2), services=(HOME,))
    return ExaminedNode(
        name, facts, signs, snapshot, NOW_S, VITALS, sensed=True, gathered=(OldSide(), NodeLayers({"web": ()}))
    )


ROOT = RootCertificate("picluster home (*.home)", NOW_S + 7000 * 86_400, "AB:CD")
CERTIFICATE = Certificate(("photos.home",), NOW_S, NOW_S + 730 * 86_400, ROOT.name, Origin.HOUSE)
HEALTHY = Evidence(
    patients=tuple(map(patient, NAMES)),
    inventory=INVENTORY,
    digest=LIVED[AGENT_CONFIGURATION_FILES[1]].digest,
    place="home.toml",
    network=Network(
        hosts=merge_into_hosts([agent("home", name, address(name)) for name in NAMES], ()),
        ears=(MdnsReception("eth0", Echo.HEARD),),
    ),
    keeping=SecretsState(
        "home.secrets", newest="cluster.key", changed_s=NOW_S - 30 * 86_400, copied_s=NOW_S, looked_s=NOW_S
    ),
    gathered=(
        OwnFiles(()),
        CertificateSnapshot(NOW_S, "home.secrets", {"home": ROOT}, {"photos.home": CERTIFICATE}, ("photos.home",)),
        ResolvedSiteNames("192.168.1.50", {"photos.home": ("192.168.1.50",)}),
    ),
)


def spoiled(node: str, spoil: Callable[[ExaminedNode], ExaminedNode]) -> Evidence:
    """All as it should be but for one thing on one node."""
    return replace(HEALTHY, patients=[spoil(one) if one.node == node else one for one in HEALTHY.patients])


def with_file(one: ExaminedNode, path: str, text: str | None) -> ExaminedNode:
    """That file says something else; None: it is not there."""
    files: dict[str, Any] = {name: found for name, found in one.facts.files.items() if name != path}
    return replace(one, facts=replace(one.facts, files=files if text is None else {**files, path: file(text)}))
