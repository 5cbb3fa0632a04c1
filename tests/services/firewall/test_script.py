"""The real script and kernel: a node's rules follow from its inventory and from what it runs, and not from its past."""

import json
import os
import random
import shlex
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.unit_steps import FIREWALL_REQUEST
from picluster.inventory.files import read_inventory
from picluster.provision.node_context import SourceFile
from picluster.services.containers.install import build_unit
from tests.patience import until
from tests.podman import input_of
from tests.support.python import NODE_PYTHON
from tests.support.rulesets import LIST_RULES, read_rules
from tests.support.step_script import StepScript

pytestmark = pytest.mark.needs("root", "nft", "iptables", "ip")

OLD = "192.168.1.11"
CHOICES = {
    "wiki": (True, False),
    "port": ("127.0.0.1:8080:80", "8080:80", "127.0.0.1:8081:80"),
    "floats": (False, True),
    "listed": ("", '8080 = ["192.168.1.0/24"]\n443 = ["203.0.113.0/24"]', '53 = ["everyone"]'),
    "guard": ("", 'allow = ["192.168.1.0/24"]'),
    "link": ("default", "proxy"),
    "vpn": (False, True),
    "mark": ("", "1 given-away wiki pi1"),
    "source": ("", "7 ip saddr 10.88.0.5", "8 ip saddr 10.88.0.6"),
}
VPN = """[addresses.vpn]
address = "192.168.1.70"
[services.vpn]
unit = "wg-quick@picluster.service"
address = "vpn"
run = "everywhere"
ports = ["51820/udp"]
"""
DNS = """[services.dns]
unit = "dnsmasq.service"
address = "web"
run = "everywhere"
files = { "/etc/systemd/system/dnsmasq.service.d/settings.conf" = "unit.conf" }
"""


def write_inventory(folder, more="", **changes):
    state = {name: values[0] for name, values in CHOICES.items()} | changes
    shared = f"networks: [{state['link']}]}}}}\nnetworks: {{proxy: {{external: true}}}}"
    (folder / "wiki.yml").write_text(f"services: {{wiki: {{image: a, ports: ['{state['port']}'], {shared}")
    (folder / "notes.yml").write_text(f"services: {{notes: {{image: a, ports: ['53:53'], {shared}")
    text = '[cluster]\nname = "home"\n[network]\nsubnet = "192.168.1.0/24"\n[addresses.web]\naddress = "192.168.1.60"\n'
    text += f'[nodes.pi1]\naddress = "{"192.168.1.21" if state["floats"] else OLD}"\n[nodes.pi2]\n[nodes.pi3]\n'
    text += f'[addresses.house]\naddress = "{OLD}"\nwas = "pi1"\n' * state["floats"] + VPN * state["vpn"]
    text += f'[old_addresses."{OLD}".ports]\n{state["listed"]}\n' * bool(state["listed"])
    if state["wiki"]:
        for number, app in enumerate(("wiki", "notes"), 61):
            text += f'[apps.{app}]\ncompose = "{app}.yml"\naddress = "192.168.1.{number}"\nold_address = "{OLD}"\n'
        text += f'[sites."wiki.home"]\nservice = "wiki"\nport = {state["port"].split(":")[-2]}\n{state["guard"]}\n'
    (folder / "home.toml").write_text(text + more)
    return read_inventory(folder / "home.toml")


class Node(ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.scripts = StepScript(folder)
        self.invocation = self.scripts.write("run/systemd/units/invocation:container-wiki.service")
        self._network = self.enter_context(NetworkNamespace.create())

    def run(self, line):
        with self._network.enter():
            return subprocess.run(["sh", "-ec", line], check=True, stdout=subprocess.PIPE, text=True).stdout

    def apply(self, inventory, mark="", source="", files=None, **_):
        self.scripts.write("var/lib/picluster-orders/service-orders", f"home\n{mark}\n")
        self.scripts.write("run/picluster-links/wiki.on-node", source)
        self.run(shlex.join(self.scripts.write_rules(inventory, "pi1", files)))

    def restore(self):
        """The decoy's network would need a mount."""
        self.scripts.stand_in("ip", '[ "$1" != -netns ] || cat >/dev/null')
        return self.run(f"{self.scripts.root}/picluster-firewall restore")

    def run_unit(self, inventory, command, invocation="first"):
        """Podman is a stand-in."""
        [wiki] = (service for service in inventory.services if service.name == "wiki")
        unit = self.scripts.redirect(build_unit(wiki, wiki.container, "image").format()).replace("/usr/bin/podman", "podman")
        self.scripts.write("opt/picluster/bin/podman", "#!/bin/sh\n").chmod(0o755)
        settings = self.scripts.write(
            "settings", json.dumps(json.loads(input_of(unit)) | {"layer": None, "filled_folders": [], "pinned": []})
        )
        self.run(f"INVOCATION_ID={invocation} {self.scripts.runtime} {command} wiki <{settings}")

    def observe(self):
        return read_rules(self.run(LIST_RULES)) | {self.run("cat /proc/sys/net/ipv4/ip_local_reserved_ports")}

    def list_private_ports(self):
        return sorted(line.split(" dport ")[1].split()[0] for line in self.observe() if "private" in line and "drop" in line)


@pytest.fixture
def node(tmp_path):
    with Node(tmp_path / "node") as made:
        yield made


@pytest.mark.slow
def test_after_any_history_a_node_has_the_rules_of_a_new_one(tmp_path, node):
    chance = random.Random(int(os.environ.get("PICLUSTER_SEED", "1")))
    state = {}
    edits = [(name, value) for name, values in CHOICES.items() for value in values if name != "wiki"]
    for step, (name, value) in enumerate([*chance.sample(edits, len(edits)), ("wiki", False), ("vpn", False)]):
        state[name] = value
        inventory = write_inventory(tmp_path, **state)
        node.apply(inventory, **state)
        if damage := chance.choice(("", "", "nft flush ruleset", "iptables -F", "nft add table ip picluster_door_wiki")):
            node.run(damage)
            node.restore()
        with Node(tmp_path / str(step)) as new_node:
            new_node.apply(inventory, **state)
            assert node.observe() == new_node.observe(), (step, state, damage)


@pytest.mark.slow
def test_a_private_port_is_closed_while_the_inventory_or_the_running_version_says_so(tmp_path, node):
    private, opened = (write_inventory(tmp_path, port=port) for port in CHOICES["port"][:2])
    node.apply(private)
    node.run_unit(private, "start")
    assert node.list_private_ports() == ["8080"]
    node.apply(opened)
    assert node.list_private_ports() == ["8080"], "the old version still runs"
    node.run_unit(private, "clean-up")
    node.run_unit(opened, "start")
    assert node.list_private_ports() == []
    node.run_unit(private, "start")
    node.run("nft flush ruleset")
    node.restore()
    assert node.list_private_ports() == ["8080"], "the update was undone"


@pytest.mark.slow
def test_a_container_that_was_killed_leaves_no_rules(tmp_path, node):
    private, opened = (write_inventory(tmp_path, port=port, guard=CHOICES["guard"][1]) for port in CHOICES["port"][:2])
    node.apply(opened, source=CHOICES["source"][1])
    node.run_unit(private, "start")
    node.run_unit(opened, "start", "next")
    assert node.list_private_ports() == []
    node.run_unit(private, "start")
    assert any("snat" in line for line in node.observe())
    node.invocation.unlink()
    node.restore()
    assert [line for line in node.observe() if "snat" in line or "private" in line] == []


def test_an_ordinary_start_changes_no_rule(tmp_path, node):
    inventory = write_inventory(tmp_path)
    node.apply(inventory)
    for program in ("nft", "iptables"):
        node.scripts.stand_in(program, "exit 1")
    node.run_unit(inventory, "start")
    node.run_unit(inventory, "clean-up")
    assert node.scripts.take_calls() == []


def test_a_load_imports_little_and_leaves_a_readable_state(tmp_path, node):
    command = shlex.join(node.scripts.write_rules(write_inventory(tmp_path), "pi1"))
    node.run(f"umask 077; {command}")
    state = node.scripts.root / "run/picluster-firewall"
    assert [path.stat().st_mode & 0o777 for path in (state, state / "loaded")] == [0o755, 0o644]
    imported = set(node.run(f"{shlex.quote(NODE_PYTHON)} -IS -Ximporttime {command} 2>&1").split())
    assert "fcntl" in imported
    assert not imported & {"subprocess", "dataclasses", "pathlib", "threading"}


def test_rules_that_nft_refuses_leave_the_earlier_ones(tmp_path, node):
    node.apply(write_inventory(tmp_path))
    before = node.observe()
    note = node.scripts.write("run/picluster-firewall/ports.wiki", "always - add rule ip picluster_private only nonsense\n")
    load = f"{node.scripts.root}/picluster-firewall load 2>&1"
    for _ in range(2):
        assert "only nonsense" in node.run(f"! {load}")
        assert node.observe() == before
    note.write_text('always - add rule ip picluster_private only socket cgroupv2 level 1 "missing" drop\n')
    assert "cgroupv2" in node.run(load)
    assert node.observe() == before


@pytest.mark.slow
def test_what_belongs_to_the_owner_stays(tmp_path, node):
    node.run("nft add table ip own; echo 9000-9010 >/proc/sys/net/ipv4/ip_local_reserved_ports")
    for bridge in ("br-guests", "br-0123456789ab"):
        node.scripts.write(f"sys/class/net/{bridge}")
    node.apply(write_inventory(tmp_path))
    assert [
        line.split('"')[1] for line in node.observe() if "to_docker" in line and '"br-' in line and "accept" in line
    ] == ["br-guests"]
    assert "53,9000-9010\n" in node.observe()
    node.apply(write_inventory(tmp_path, wiki=False))
    assert node.observe() == {"9000-9010\n"}
    assert "table ip own" in node.run("nft list tables")


@pytest.mark.slow
@pytest.mark.parametrize("runs", [True, False])
def test_a_file_that_a_running_service_has_loaded_is_loaded_again(tmp_path, node, runs):
    file = tmp_path / "clients.nft"
    file.write_text("table inet clients\ndelete table inet clients\ntable inet clients {\n}\n")
    unit = SourceFile(f"[Service]\nExecStartPre=/usr/sbin/nft -f {file}\n".encode(), 0o644)
    node.apply(write_inventory(tmp_path, DNS, wiki=False), files={"unit.conf": unit})
    node.scripts.stand_in("systemctl", f"exit {int(not runs)}")
    assert [bool(node.restore()), bool(node.restore())] == [runs, False]
    assert ("table inet clients" in node.run("nft list tables")) == runs


@pytest.mark.slow
@pytest.mark.parametrize(("reload", "reloads", "has_decoy"), [("exit 1", 2, False), ("exit 0", 1, True)])
def test_the_decoy_is_silent_while_podman_fails_to_restore_its_rules(tmp_path, node, reload, reloads, has_decoy):
    """A reload that succeeds without a trace means a kind of firewall that the script cannot read."""
    node.apply(write_inventory(tmp_path))
    node.scripts.write("run/picluster-container.wiki")
    node.scripts.stand_in("podman", f'[ "$1" != network ] || {reload}; echo wiki {os.getpid()} 1 10.88.0.5')
    node.scripts.stand_in("nsenter", "exit 1")
    node.restore()
    node.restore()
    assert node.scripts.take_calls().count("podman network reload wiki") == reloads
    assert any("dport 7652" in line for line in node.observe()) == has_decoy
    node.run_unit(write_inventory(tmp_path), "clean-up")
    assert any("dport 7652" in line for line in node.observe())


DOCKER = "iptables -N DOCKER-USER || :; iptables -I FORWARD -j DOCKER-USER; iptables -P FORWARD DROP"
RELEASE_0_8 = (
    "for way in -i -o; do for chain in DOCKER-USER FORWARD; do iptables -I $chain $way podman+ -j ACCEPT; done; done"
)
OWNER_RULES = {
    "a drop": ["! -s 192.168.1.0/24 -j DROP"],
    "Docker's return": ["! -s 192.168.1.0/24 -j DROP", "-j RETURN"],
    "a list of senders": ["-s 192.168.1.0/24 -j RETURN", "-i eth0 -j DROP", "-j RETURN"],
}


@pytest.mark.slow
@pytest.mark.parametrize("rules", OWNER_RULES)
@pytest.mark.parametrize("history", ["docker owner load", "load docker owner", "docker owner 0.8.0", "docker 0.8.0 owner"])
def test_the_owners_rules_for_docker_come_first(tmp_path, node, history, rules):
    inventory = write_inventory(tmp_path)
    own = [f"-A DOCKER-USER {rule}" for rule in OWNER_RULES[rules]]
    commands = {"docker": DOCKER, "0.8.0": RELEASE_0_8, "owner": "; ".join(f"iptables {rule}" for rule in own)}
    node.run("iptables -N ufw-reject-forward; iptables -A FORWARD -j ufw-reject-forward")
    for step in history.split():
        node.apply(inventory) if step == "load" else node.run(commands[step])
    node.scripts.write_rules(inventory, "pi1")
    for _ in range(2):
        node.restore()
        assert node.run("iptables -S DOCKER-USER").splitlines()[1:] == own
        forward = [line.split()[-1] for line in node.run("iptables -S FORWARD").splitlines()[1:]]
        assert forward == ["DOCKER-USER", "ACCEPT", "ACCEPT", "ufw-reject-forward"]


@pytest.mark.slow
def test_own_rules_come_back_while_podman_hangs(tmp_path, node):
    """systemd starts no second run, so the one that waits has to answer the request."""
    node.apply(write_inventory(tmp_path))
    node.scripts.write("run/picluster-container.wiki")
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    node.scripts.stand_in("podman", f"cat {pipe}")
    with ThreadPoolExecutor() as pool:
        run = pool.submit(node.restore)
        with pipe.open("w"):  # this waits for Podman's call, which then lasts until the pipe is closed
            node.run("nft flush ruleset")
            node.scripts.write(f"run/picluster/{FIREWALL_REQUEST}")
            until(lambda: bool(node.list_private_ports()), "the private port has its rule")
            assert not run.done()
        run.result()


@pytest.mark.slow
@pytest.mark.parametrize(("call", "has_decoy"), [("container", True), ("network", False)])
def test_a_restore_ends_although_podman_hangs(tmp_path, node, call, has_decoy):
    node.apply(write_inventory(tmp_path))
    node.scripts.write("run/picluster-container.wiki")
    node.scripts.stand_in("podman", f'[ "$1" != {call} ] || sleep 600; echo wiki {os.getpid()} 1 10.88.0.5')
    node.scripts.stand_in("nsenter", "exit 1")
    node.scripts.stand_in("timeout", f'shift 2; exec {shutil.which("timeout")} 2 "$@"')
    node.restore()
    assert any("dport 7652" in line for line in node.observe()) == has_decoy


@pytest.mark.slow
def test_files_that_flush_all_rules_are_restored_beside_each_other(tmp_path, node):
    names = ("one", "two")
    for name in names:
        tables = (f"table inet {table} {{\nchain c {{\naccept\n}}\n}}\n" for table in (name, f"{name}_more"))
        (tmp_path / name).write_text(f"flush ruleset\n{''.join(tables)}")
    unit = "".join(f"ExecStartPre=/usr/sbin/nft -f {tmp_path / name}\n" for name in names)
    node.apply(write_inventory(tmp_path, DNS), files={"unit.conf": SourceFile(unit.encode(), 0o644)})
    node.scripts.stand_in("systemctl")
    assert node.restore()
    node.run("nft delete table inet one")
    assert [bool(node.restore()), bool(node.restore())] == [True, False]
    assert node.run("nft list table inet one_more").count("accept") == 1
    assert node.list_private_ports() == ["8080"]
