"""What a node has and announces, as lines that two moments can be compared by."""

import re
import time

from zeroconf import IPVersion, ServiceBrowser, Zeroconf

from picluster.agent.system.control import fetch_local_status
from picluster.discovery.records import SERVICE_TYPE
from tests.support.rulesets import LIST_RULES, read_rules

COMMANDS = {
    "table": "nft list tables",
    "address": "ip -4 -oneline address | awk '{print $2, $4}'",
    "interface": "ls /sys/class/net | grep -v '^veth'",
    "route": "ip -4 route show table all | grep -v -e '^broadcast' -e '^local'",
    "setting": "cd /proc/sys/net/ipv4; grep . ip_forward ip_local_reserved_ports",
    "unit": "systemctl list-unit-files --no-legend 'picluster*' 'container-*' haproxy.service | awk '{print $1, $2}'",
    "running": "systemctl list-units --no-legend --plain --state=running,waiting,failed 'picluster*' 'container-*' "
    "haproxy.service | awk '{print $1, $4}'",
    "file": "find /etc/picluster /etc/systemd/system /etc/haproxy /etc/containers /usr/local/libexec "
    "/var/lib/picluster/packet-rules /var/lib/picluster/links -type f -exec md5sum {} + 2>/dev/null",
}
BROWSE_S = 3.0


def observe_node(stage, name):
    def run(line):
        return stage.pi(name).run("sh", "-c", line, check=False)

    lines = {f"{kind} {line.strip()}" for kind, command in COMMANDS.items() for line in run(command).splitlines()}
    lines |= {f"rule {line}" for line in read_rules(run(LIST_RULES))}
    nodes = fetch_local_status(stage.world.run_dir(name)).cluster.nodes
    # A peer is reached at any of its own addresses.
    own = {other: stage.pi(other).run("ip", "-oneline", "address", "show", "dev", "eth0") for other in stage.names}
    for view in (view for view in nodes if view.name != name):
        host = re.sub(r"[][]|%\w+", "", view.endpoint.rpartition(":")[0])
        lines.add(f"peer {view.name} at {'its own address' if re.search(f' {host}/(24|64) ', own[view.name]) else host}")
    return lines


def observe_announcements(stage):
    """Return the IPv4 addresses that each agent announces by mDNS."""
    names = set()
    with stage.world.controller.enter(), Zeroconf(ip_version=IPVersion.V4Only) as zeroconf:
        ServiceBrowser(zeroconf, SERVICE_TYPE, handlers=[lambda name, **_: names.add(name)])
        time.sleep(BROWSE_S)
        records = {name: zeroconf.get_service_info(SERVICE_TYPE, name) for name in list(names)}
    return {
        f"mDNS {name.partition('-')[0]} {sorted(record.parsed_addresses(IPVersion.V4Only))}"
        for name, record in records.items()
        if record and name.startswith(stage.names)
    }
