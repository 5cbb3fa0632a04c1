"""An empty network that stands in for a container, behind the same rules. Its kernel answers each probe with a reset."""

from __future__ import annotations

import time
from pathlib import Path

from picluster.core.portable.processes import run, try_program
from picluster.runtime.rules.rule_file import DECOY_ADDRESS
from picluster.runtime.system.firewall.files import write_text

NAMESPACE = "picluster-decoy"
INTERFACE = Path("/sys/class/net/podman-decoy")
MAC = "02:70:0a:58:7f:fe"
INNER_COMMANDS = f"""link set eth0 arp off up
address replace {DECOY_ADDRESS}/32 dev eth0
route replace default dev eth0
"""


def make_decoy() -> None:
    name = INTERFACE.name
    if not INTERFACE.exists():
        # Docker closes the ways through its machine only if it is the one that turns forwarding on.
        while " start " in try_program("systemctl", "list-jobs", "--no-legend", "docker.service").output:
            time.sleep(1)
        try_program("ip", "netns", "delete", NAMESPACE)
        run("ip", "netns", "add", NAMESPACE)
        peer = ("peer", "eth0", "address", MAC, "netns", NAMESPACE)
        run("ip", "link", "add", name, "address", MAC, "arp", "off", "type", "veth", *peer)
    try_program("ip", "link", "set", name, "addrgenmode", "none")  # the kernel may lack IPv6
    run("ip", "link", "set", name, "up")
    run("ip", "route", "replace", DECOY_ADDRESS, "dev", name)
    run("ip", "-netns", NAMESPACE, "-batch", "-", text=INNER_COMMANDS)
    write_text("/proc/sys/net/ipv4/ip_forward", "1\n")


def remove_decoy() -> None:
    if INTERFACE.exists():
        run("ip", "link", "delete", INTERFACE.name)
        try_program("ip", "netns", "delete", NAMESPACE)
