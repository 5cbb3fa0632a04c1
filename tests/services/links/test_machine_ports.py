"""Containers find the published ports of their old machine at localhost and at Docker's gateway, and nobody else does."""

import json
import subprocess
import sys
from itertools import permutations

import pytest

from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from picluster.inventory.loader import list_inventory_warnings
from picluster.runtime.rules.rule_selection import Circumstances, select_commands
from picluster.services.links.calls import form_groups
from picluster.services.links.install import format_links
from picluster.services.links.machine_ports import list_gateway_ports, list_localhost_ports
from picluster.services.links.packet_rules import list_link_rules
from tests.apps.compose.folder import HOME
from tests.services.links.homes import OLD, find_service, write_home

AGENT = "agent: {image: a, network_mode: host}"
HUB = "hub: {image: a, ports: ['8090:80', '514:514/udp', '127.0.0.1:5432:5432']}"
ASKS = 'calls = ["localhost"]\n'
OTHER_MACHINE = 'old_address = "192.168.1.21"\n'


def list_reached(list_ports, inventory, name):
    caller = find_service(inventory, name)
    return {port.number: port.service.app for port in list_ports(inventory, caller) if port.is_open_to(caller)}


@pytest.mark.parametrize(
    ("hub_keys", "agent_keys", "numbers"),
    [
        (OLD, OLD, {8090, 514}),
        ("", ASKS, {8090, 514}),
        ("", f'address = "hub"\n{ASKS}', {8090, 514, 5432}),
        ("", "", set()),  # as picluster 0.8.0 has added them
        (OLD, OTHER_MACHINE, set()),
        (OLD, ASKS, set()),
    ],
)
def test_localhost_has_the_ports_of_the_same_machine(tmp_path, hub_keys, agent_keys, numbers):
    inventory = write_home(tmp_path, hub=(HUB, hub_keys), agent=(AGENT, agent_keys))
    assert list_reached(list_localhost_ports, inventory, "agent") == dict.fromkeys(numbers, "hub")
    assert bool(list(list_link_rules(inventory, [find_service(inventory, "agent")]))) is bool(numbers or hub_keys)


@pytest.mark.parametrize(("hub_keys", "keys", "is_reached"), [(OLD, OLD, True), ("", "", True), (OLD, "", False)])
@pytest.mark.parametrize("place", ["", 'address = "hub"\n'])
def test_the_gateway_has_them_too_but_none_of_the_loopback(tmp_path, place, hub_keys, keys, is_reached):
    inventory = write_home(tmp_path, hub=(HUB, hub_keys), notes=("notes: {image: a}", place + keys))
    links = format_links(inventory, [find_service(inventory, "notes")])
    assert ("10.88.0.1,172.17.0.1 192.168.1.61 tcp dport 8090" in links) is is_reached
    assert ("peer 10.88.0.1 - host.docker.internal" in links) is is_reached
    assert "5432" not in links


def test_an_internal_network_has_no_gateway(tmp_path):
    write_home(tmp_path, hub=HUB, notes="notes: {image: a}")
    (tmp_path / "notes/compose.yml").write_text("services: {notes: {image: a}}\nnetworks: {default: {internal: true}}")
    inventory = read_inventory(tmp_path / "home.toml")
    assert format_links(inventory, [find_service(inventory, "notes")]) == ""


def test_a_port_that_several_apps_have_belongs_to_the_nearest(tmp_path):
    web = "web: {image: a, ports: ['81:80', '82:80']}"
    inventory = write_home(
        tmp_path,
        first=web,
        second=web,
        near="web: {image: a, ports: ['82:80']}",
        agent=(AGENT, f'address = "near"\n{ASKS}'),
    )
    assert list_reached(list_localhost_ports, inventory, "agent") == {81: "first", 82: "near"}
    assert set(list_reached(list_gateway_ports, inventory, "second-web").values()) == {"second"}


def test_a_port_of_a_service_on_the_node_is_not_forwarded_to_an_app(tmp_path):
    clock = '[services.clock]\nunit = "clock.service"\naddress = "clock"\nports = ["8090"]\n'
    clock += '[addresses.clock]\naddress = "192.168.1.9"\ncandidates = ["pi3"]\n'
    inventory = write_home(tmp_path, agent=(AGENT, ASKS), hub=(HUB, f'nodes = ["pi1", "pi2"]\n{clock}'))
    assert list_reached(list_localhost_ports, inventory, "agent") == {514: "hub"}


def test_a_port_that_only_a_site_may_use_is_private(tmp_path):
    site = '[addresses.web]\naddress = "192.168.1.9"\n[sites."hub.home"]\nservice = "hub"\nport = 5432'
    beside = (AGENT, f'address = "hub"\n{ASKS}')
    inventory = write_home(tmp_path, far=(AGENT, ASKS), near=beside, notes="notes: {image: a}", hub=(HUB, site))
    assert 5432 in list_reached(list_localhost_ports, inventory, "near-agent")
    assert 5432 not in list_reached(list_localhost_ports, inventory, "far-agent")
    assert 5432 not in list_reached(list_gateway_ports, inventory, "notes")


def test_a_named_call_moves_both_apps_together_or_is_warned_of(tmp_path):
    inventory = write_home(tmp_path, hub=(HUB, OLD), agent=(AGENT, f'{OLD}calls = ["localhost:8090", "127.0.0.1:5432"]'))
    assert form_groups(inventory, ["agent", "hub"]) == [("hub", "agent")]
    path = tmp_path / "home.toml"
    [warning] = list_inventory_warnings(path.read_text(), str(path))
    assert "cannot reach 127.0.0.1:5432" in warning.wrong


@pytest.mark.slow
@pytest.mark.parametrize("names", [*permutations(("agent", "hub", "store")), (".",)], ids="-".join)
def test_added_apps_keep_their_localhost_in_any_order(tmp_path, monkeypatch, capsys, names):
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "home.toml").write_text(HOME)
    services = {
        "agent": {"network_mode": "host"},
        "hub": {"ports": ["8090:80"]},
        "store": {"ports": ["127.0.0.1:5432:5432"]},
    }
    for name, keys in services.items():
        (tmp_path / name).mkdir()
        (tmp_path / name / "compose.yml").write_text(json.dumps({"services": {name: {"image": name, **keys}}}))
    for name in names:
        assert main(["services", "add", f"./{name}", "--yes"]) == 0
    inventory = read_inventory(tmp_path / "home.toml")
    assert list_reached(list_localhost_ports, inventory, "agent") == {8090: "hub", 5432: "store"}
    assert find_service(inventory, "hub").address == "hub"
    assert find_service(inventory, "store").ports == ()
    assert "8090 of hub" in capsys.readouterr().out


SERVER = """import socket, socketserver, sys, threading
class Stream(socketserver.StreamRequestHandler):
    def handle(self): self.wfile.write(self.rfile.read() + sys.argv[1].encode())
class Datagram(socketserver.BaseRequestHandler):
    def handle(self): self.request[1].sendto(self.request[0] + sys.argv[1].encode(), self.client_address)
threading.Thread(target=socketserver.UDPServer((sys.argv[2], 514), Datagram).serve_forever).start()
server = socketserver.ThreadingTCPServer((sys.argv[2], int(sys.argv[3])), Stream)
open(sys.argv[1], "w").close()
server.serve_forever()
"""
CLIENT = """import os, socket, sys
mark, kind, address, port = sys.argv[1:]
with socket.socket(type=socket.SOCK_STREAM if kind == "tcp" else socket.SOCK_DGRAM) as client:
    client.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, int(mark))
    client.settimeout(20 if int(mark) else 0.5)
    question = os.urandom(1_000_000 if kind == "tcp" else 3_000)
    try:
        client.connect((address, int(port)))
        client.sendall(question)
        if kind == "tcp":
            client.shutdown(socket.SHUT_WR)
        answer = client.makefile("rb").read() if kind == "tcp" else client.recv(9_000)
        print(answer.removeprefix(question).decode())
    except OSError:
        print("nothing")
"""
STORY = """
mount -t tmpfs none /run
within() { place=$1; shift; nsenter --net="/run/netns/$place" "$@"; }
run() { place=$1; shift; printf '%s\\n' "$@" | within "$place" ip -batch -; }
serve() { place=$1; shift; within "$place" "$PYTHON" -S server.py "$@" & until [ -e "$1" ]; do sleep 0.05; done; }
ask() { place=$1; shift; within "$place" "$PYTHON" -S client.py "$@"; }
ask_both() { ask pi1 1 tcp 127.0.0.1 8090; ask pi1 1 udp 127.0.0.1 514; }
for name in pi1 pi2 hub; do ip netns add $name; run $name "link set lo up"; done
ip link add lan netns pi1 type veth peer lan netns pi2
run pi1 "link set lan up" "address add 192.168.1.1/24 dev lan" "address add 192.168.1.62/32 dev lan"
run pi2 "link set lan up" "address add 192.168.1.2/24 dev lan" "address add 192.168.1.61/32 dev lan"
within pi1 nft -f rules
serve pi2 far 192.168.1.61 8090
echo on another node: $(ask_both)
echo for another program: $(ask pi1 0 tcp 127.0.0.1 8090)

serve pi1 private 127.0.0.1 5432
within pi2 sysctl -qw net.ipv4.conf.all.route_localnet=1
run pi2 "address flush dev lo" "route add 127.0.0.1 via 192.168.1.1"
echo for the network: $(ask pi2 0 tcp 127.0.0.1 5432) $(ask pi2 0 tcp 192.168.1.62 5432) $(ask pi2 0 tcp 192.168.1.62 8090)

run pi2 "address delete 192.168.1.61/32 dev lan"
run pi1 "address add 192.168.1.61/32 dev lan"
serve pi1 near 192.168.1.61 8090
echo on its own node: $(ask_both)

run pi1 "link add podman0 type veth peer eth0 netns hub" "link set podman0 up" "address add 10.88.0.1/16 dev podman0"
run hub "link set eth0 up" "address add 10.88.0.2/16 dev eth0" "route add default via 10.88.0.1"
within pi1 nft 'table ip podman { chain output { type nat hook output priority -100
    ip daddr 192.168.1.61 tcp dport 8090 dnat to 10.88.0.2:80; ip daddr 192.168.1.61 udp dport 514 dnat to 10.88.0.2; }; }'
serve hub container 0.0.0.0 80
echo in a container there: $(ask_both)
"""


@pytest.mark.slow
@pytest.mark.needs("root", "unshare", "nft", "ip")
def test_the_kernel_leads_localhost_to_the_app_wherever_it_runs(tmp_path):
    """A mark of the socket stands in for the container's control group."""
    inventory = write_home(tmp_path, hub=(HUB, OLD), agent=(AGENT, OLD))
    rules = list_link_rules(inventory, [find_service(inventory, "agent")])
    commands = select_commands(rules, Circumstances((), {"agent": "1 meta mark 1"}, (), is_cut_off=False))
    for name, text in {"rules": "\n".join(commands), "server.py": SERVER, "client.py": CLIENT}.items():
        (tmp_path / name).write_text(text + "\n")
    command = [
        "env",
        f"PYTHON={sys.executable}",
        "unshare",
        "--net",
        "--pid",
        "--kill-child",
        "--mount-proc",
        "sh",
        "-ec",
        STORY,
    ]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=300, check=False)
    assert done.stdout.splitlines() == [
        "on another node: far far",
        "for another program: nothing",
        "for the network: nothing nothing nothing",
        "on its own node: near near",
        "in a container there: container container",
    ], done.stderr
