"""Prepares the node's own network for a container's published ports."""

from __future__ import annotations

import os
import socket
import struct
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.processes import run
from picluster.core.system.network.links import Links
from picluster.core.system.network.netlink import Netlink, encode_nested, parse_attributes
from picluster.runtime.places import GATEWAY
from picluster.runtime.rules.ports import UdpPorts
from picluster.runtime.system.notes import read_text, say
from picluster.runtime.system.programs import report_failure
from picluster.runtime.unit_settings import Ports

PORT_WAIT_S = 120
# linux/netfilter/nfnetlink_conntrack.h, nf_conntrack_common.h
NETLINK_NETFILTER = 12
GET_FLOW = 0x101
DELETE_FLOW = 0x102
IPV4_FLOWS = struct.pack("BBH", socket.AF_INET, 0, 0)
CTA_TUPLE_ORIG = 1
CTA_STATUS = 3
CTA_TUPLE_IP = 1
CTA_TUPLE_PROTO = 2
CTA_IP_V4_DST = 2
CTA_PROTO_NUM = 1
CTA_PROTO_DST_PORT = 3
IPS_SRC_NAT = 0x10
IPS_NAT_MASK = 0x30


def await_port(port: int) -> None:
    """Wait while another program has the port at all addresses. The `up` that brings a container with a port of the reverse
    proxy also makes the proxy leave that port, but a little later."""
    for turn in range(PORT_WAIT_S):
        if f" 00000000:{port:04X} 00000000:0000 0A " not in read_text("/proc/net/tcp"):
            break
        if turn == 0:
            say(f"waiting for port {port}, which another program has at all addresses")
        time.sleep(1)


def add_gateway_address(published: Sequence[Ports]) -> None:
    """Podman binds a port at the containers' gateway before it has made their bridge."""
    if any(ports.at == GATEWAY for ports in published):
        with report_failure("the node does not get the gateway's address"):
            run("ip", "address", "replace", f"{GATEWAY}/32", "dev", "lo", "scope", "host")


def allow_hairpins() -> None:
    """Let containers reach their own published ports. With the module br_netfilter, such a packet is translated within the
    bridge, and has to leave it by the port at which it came in (man 8 bridge)."""
    for bridge in Path("/sys/class/net/").glob("podman*"):
        with suppress(OSError):  # it may be no bridge
            for port in os.listdir(f"{bridge}/brif"):
                with suppress(OSError):  # its container may have ended just now
                    if read_text(f"{bridge}/brif/{port}/hairpin_mode").strip() == "0":
                        with Links() as links:
                            links.allow_hairpin(port)


def forget_udp_flows(ports: Sequence[UdpPorts]) -> None:
    """Delete the tracked UDP flows to these ports, as Docker does. A failure is only reported.

    The kernel translates only a flow's first packet, and a device that keeps sending from one port has begun its flow
    before the container.
    """
    if not ports:
        return
    with report_failure("earlier UDP flows may not reach the container"), Netlink(NETLINK_NETFILTER) as netlink:
        flows = (parse_attributes(message.body[len(IPV4_FLOWS) :]) for message in netlink.dump(GET_FLOW, IPV4_FLOWS))
        for flow in [bytes(flow[CTA_TUPLE_ORIG]) for flow in flows if _leads_to(flow, ports)]:
            with suppress(FileNotFoundError):  # it has ended
                netlink.ask(DELETE_FLOW, 0, IPV4_FLOWS + encode_nested(CTA_TUPLE_ORIG, flow))


def _leads_to(flow: dict[int, memoryview], ports: Sequence[UdpPorts]) -> bool:
    """A flow that is only masqueraded is one that a container has begun."""
    ends = parse_attributes(flow[CTA_TUPLE_ORIG])
    protocol = parse_attributes(ends[CTA_TUPLE_PROTO])
    if protocol[CTA_PROTO_NUM][0] != socket.IPPROTO_UDP or int.from_bytes(flow[CTA_STATUS]) & IPS_NAT_MASK == IPS_SRC_NAT:
        return False
    address = socket.inet_ntoa(parse_attributes(ends[CTA_TUPLE_IP])[CTA_IP_V4_DST])
    return any(one.include(address, int.from_bytes(protocol[CTA_PROTO_DST_PORT])) for one in ports)
