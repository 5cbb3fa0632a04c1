"""A program that only listens hears at once that the change of its Pi's address has ended its connection."""

import pytest

from tests.services.old_addresses import test_later_edits
from tests.services.old_addresses.test_later_edits import FLOAT, run_on_pi

pytestmark = [*test_later_edits.pytestmark, pytest.mark.needs("nft")]

HOUSE = """
ip netns add app; ip -n house address add 192.168.1.2/24 dev router
ip link add bridge0 up type veth peer eth0 netns app; ip address add 10.88.0.1/16 dev bridge0
ip -n app link set eth0 up; ip -n app link set lo up; ip -n app address add 10.88.0.2/16 dev eth0
ip -n app route add default via 10.88.0.1; ip link set lo up
echo 1 >/proc/sys/net/ipv4/ip_forward
nft 'table ip nat { chain out { type nat hook postrouting priority 100; oifname eth0 ip saddr 10.88.0.0/16 masquerade; }; }'
ip netns exec app nft 'table ip link { chain out { type nat hook output priority -100
    ip daddr 10.9.9.9 dnat to 192.168.1.2; }; }'
SERVE='import signal, socket; server = socket.create_server(("", 1883)); open("/run/serves", "a").write("."); signal.pause()'
LISTEN='import socket, sys
client = socket.create_connection((sys.argv[2], 1883))
print(sys.argv[1], file=open("/run/connected", "a"))
try:
    client.recv(1)
except ConnectionError:
    print(sys.argv[1], file=open("/run/reset", "a"))'
await() { for turn in $(seq 200); do [ "$(cat /run/$1 2>/dev/null | wc -$2)" -lt $3 ] || return 0; sleep 0.05; done; }
ip netns exec house "$0" -c "$SERVE" & "$0" -c "$SERVE" & await serves c 2
ip netns exec app "$0" -c "$LISTEN" container 192.168.1.2 &
ip netns exec app "$0" -c "$LISTEN" linked 10.9.9.9 &
ip netns exec app "$0" -c "$LISTEN" beside 10.88.0.1 &
"$0" -c "$LISTEN" host 192.168.1.2 &
"$0" -c "$LISTEN" loopback 127.0.0.1 &
await connected l 5
"""


def test_the_broken_ones_are_reset_and_the_others_stay():
    said = run_on_pi(HOUSE, FLOAT, "await reset l 3; sort /run/reset")
    assert said.split() == ["container", "host", "linked"]
