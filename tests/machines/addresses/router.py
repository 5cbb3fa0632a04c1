"""A home router at the lab's switch: a real DHCP server with reservations, and a port forwarding."""

import subprocess
from contextlib import contextmanager

from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace

ADDRESS = "10.77.0.1"
PUBLIC = "203.0.113.1"
VISITOR = "203.0.113.2"
PLAIN_SWITCH = "file=/proc/sys/net/bridge/bridge-nf-call-iptables; [ ! -e $file ] || echo 0 >$file"
"""A router's switch does not track the connections between its ports. A bridge of Linux may."""
PROFILE = "etc/NetworkManager/system-connections/wired.nmconnection"
DHCP_PROFILE = (
    "[connection]\nid=Wired connection 1\nuuid=5a8c1e0e-0c8e-4d4f-9d6b-7069636c7573\ntype=ethernet\ninterface-name=eth0\n"
)


@contextmanager
def serving_dhcp(world, addresses, name_server):
    """`addresses` are the reservations, by Pi."""
    hosts = [f"--dhcp-host={world.stack.pi(name).mac},{address}" for name, address in addresses.items()]
    options = ["--keep-in-foreground", "--conf-file=/dev/null", "--pid-file", "--leasefile-ro", "--port=0", "--user=root"]
    options += ["--interface=switch", "--dhcp-authoritative", "--no-ping", "--dhcp-range=10.77.0.60,10.77.0.90,12h"]
    options += [f"--dhcp-option=option:dns-server,{name_server}", "--dhcp-option=option:domain-name,lan"]
    server = subprocess.Popen(["dnsmasq", *options, *hosts], stdout=subprocess.DEVNULL)
    try:
        yield
    finally:
        server.kill()
        server.wait()


def forward_port(port, address):
    """Return the network of a visitor from the internet."""
    internet = NetworkNamespace.create()
    with Links() as links, Links(internet) as far_links:
        links.add_veth("wan", "eth0", peer_namespace=internet)
        links.add_address("wan", f"{PUBLIC}/24")
        links.up("wan")
        far_links.add_address("eth0", f"{VISITOR}/24")
        far_links.up("eth0")
    chain = f"type nat hook prerouting priority -100; iifname wan tcp dport {port} dnat to {address};"
    script = f"echo 1 >/proc/sys/net/ipv4/ip_forward; nft 'table ip router {{ chain ports {{ {chain} }}; }}'"
    subprocess.run(["sh", "-ec", f"{PLAIN_SWITCH}; {script}"], check=True)
    return internet
