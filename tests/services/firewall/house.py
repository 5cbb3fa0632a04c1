"""Two Pis with the real script and kernel. Their containers, their VPN devices and the home's devices are networks.

A service in a Pi's own network is a socket in a control group of the test's.
"""

import os
import shlex
import socket
import subprocess
import tempfile
import threading
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from picluster.core.model.services import slice_of
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.inventory.files import read_inventory
from picluster.runtime.rules.rule_file import NODE_ADDRESSES
from tests.machines.addresses.router import PLAIN_SWITCH
from tests.support.step_script import StepScript

TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
HOSTS = {"pi1": 11, "pi2": 12, "laptop": 50, "phone": 51}
PIS = ("pi1", "pi2")
REFUSED = "refused"
UNFIXED = "10.88.0.5"
CLUSTER = """[cluster]
name = "home"
[network]
subnet = "192.168.1.0/24"
[nodes.pi1]
address = "192.168.1.11"
[nodes.pi2]
[nodes.pi3]
"""
PODMAN = """table ip podman {
    chain published { }
    chain arriving { type nat hook prerouting priority -100; fib daddr type local jump published; }
    chain leaving { type nat hook output priority -100; fib daddr type local jump published; }
    chain out { type nat hook postrouting priority 100; ip saddr { 10.88.0.0/16, 172.17.0.0/16 } masquerade; }
}"""


class House(ExitStack):
    """Each server answers with its name."""

    def __init__(self, folder):
        super().__init__()
        self._folder = folder
        mounts = (Path("/sys/fs/cgroup"), Path("/sys/fs/cgroup/unified"))
        self._mount = next((mount for mount in mounts if (mount / "cgroup.controllers").exists()), None)
        if self._mount is None or not os.access(self._mount, os.W_OK):
            pytest.skip("needs control groups of version 2")
        own = next(line[4:] for line in Path("/proc/self/cgroup").read_text().splitlines() if line.startswith("0::/"))
        self._own_group = self._mount / own
        self._groups = Path(tempfile.mkdtemp(prefix="house-", dir=self._own_group))
        self.callback(lambda: [Path(path).rmdir() for path, _, _ in os.walk(self._groups, topdown=False)])
        inner = (f"{kind} {pi}" for pi in PIS for kind in ("podman", "docker", "vpn"))
        self.places = {name: self.enter_context(NetworkNamespace.create()) for name in ("switch", *HOSTS, *inner)}
        self.scripts = {pi: StepScript(folder / pi) for pi in PIS}
        self._wire()

    def run(self, place, script):
        with self.places[place].enter():
            return subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.PIPE, text=True).stdout

    def _cable(self, place, name, other, address, gateway=""):
        with Links(self.places[place]) as links:
            links.add_veth(name, "eth0", peer_namespace=self.places[other])
            links.up(name)
        route = f"; ip route add default via {gateway}" if gateway else ""
        self.run(other, f"ip link set lo up; ip link set eth0 up; ip address add {address} dev eth0{route}")

    def _wire(self):
        self.run("switch", f"ip link add lan up type bridge mcast_snooping 0; {PLAIN_SWITCH}")
        for name, number in HOSTS.items():
            self._cable("switch", f"to-{name}", name, f"192.168.1.{number}/24")
            self.run("switch", f"ip link set dev to-{name} master lan")
            self.run(name, f"ip address add 2001:db8::{number}/64 dev eth0 nodad")
        for pi in PIS:
            for kind, link, network in (
                ("podman", "podman0", "10.88"),
                ("docker", "docker0", "172.17"),
                ("vpn", "picluster", "10.213"),
            ):
                self._cable(pi, link, f"{kind} {pi}", f"{network}.0.5/16", f"{network}.0.1")
                self.run(pi, f"ip address add {network}.0.1/16 dev {link}")
            self.run(pi, f"echo 1 >/proc/sys/net/ipv4/ip_forward; nft '{PODMAN}'")
            top = (self._groups / pi).relative_to(self._mount)
            self.scripts[pi].write("proc/1/cgroup", f"0::/{top}/init.scope\n")
            self.scripts[pi].stand_in("iptables")
            self.scripts[pi].stand_in("ip", '[ "$1" != -netns ] || cat >/dev/null')  # the decoy would need a mount
            make_slices = (
                f'[ "$1" != start ] || {{ shift 3; for s; do mkdir -p {self._groups / pi}/picluster.slice/$s; done; }}'
            )
            self.scripts[pi].stand_in("systemctl", make_slices)

    def install(self, text, heard=("192.168.1.11", "192.168.1.12"), marks="", **apps):
        """Each of the `apps` is the keys of its only container."""
        for name, keys in apps.items():
            compose = f"services: {{{name}: {{image: a, {keys}}}}}\nnetworks: {{shared: {{external: true}}}}"
            (self._folder / f"{name}.yml").write_text(compose)
        (self._folder / "home.toml").write_text(CLUSTER + text)
        self.inventory = read_inventory(self._folder / "home.toml")
        for pi, scripts in self.scripts.items():
            scripts.write("var/lib/picluster-orders/service-orders", f"home\n{marks}\n")
            file = scripts.write(NODE_ADDRESSES[1:], "".join(f"{address}\n" for address in heard or ()))
            if heard is None:
                file.unlink()
            program, _ = scripts.write_rules(self.inventory, pi)
            assert not self.run(pi, f"{shlex.quote(program)} restore 2>&1")

    def load(self, pi):
        self.run(pi, shlex.join([str(self.scripts[pi].root / "picluster-firewall"), "load"]))

    def hold(self, pi, *addresses):
        for address in addresses:
            self.run(pi, f"ip address add {address} dev eth0" + " nodad preferred_lft 0" * (":" in address))

    def start_container(self, pi, name, *published, kind="podman"):
        """Return its address. Each of `published` is an expression for a port, which leads to its port 80."""
        fixed = (service.container.network.address for service in self.inventory.services if service.name == name)
        address = next(fixed, "") or (UNFIXED if kind == "podman" else "172.17.0.5")
        self.run(f"{kind} {pi}", f"ip address replace {address}/16 dev eth0")
        for selector in published:
            self.run(pi, f"nft 'add rule ip podman published {selector} dnat to {address}:80'")
        self.serve(f"{kind} {pi}", name, 80, address)
        return address

    def locate_slice(self, pi, service):
        return self._groups / pi / "picluster.slice" / slice_of(service)

    @contextmanager
    def _enter(self, place, service):
        """A socket belongs to the control group of the process that creates it."""
        group = self.locate_slice(place, service) if service else self._groups / "system.slice" / "other.service"
        group.mkdir(parents=True, exist_ok=True)
        (group / "cgroup.procs").write_text(str(os.getpid()))
        try:
            with self.places[place].enter():
                yield
        finally:
            (self._own_group / "cgroup.procs").write_text(str(os.getpid()))

    def serve(self, place, name, port, address="::", service=""):
        """Return what stops the server. Over UDP it answers from the address that was asked."""
        stack = self.enter_context(ExitStack())
        for kind in (TCP, UDP):
            with self._enter(place, service):
                server = stack.enter_context(socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind))
            server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if ":" in address:
                server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
            server.bind((address, port))
            if kind == TCP:
                server.listen()
            thread = threading.Thread(target=_answer, args=(server, name.encode()), daemon=True)
            thread.start()
            stack.callback(thread.join)
            stack.callback(_wake, server)
        return stack.close

    def connect(self, place, address, kind=TCP, source="", service=""):
        with self._enter(place, service):
            client = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
        client.settimeout(10)
        if source:
            client.bind((source, 0))
        return client

    def ask(self, place, address, port, kind=TCP, source="", service=""):
        with self.connect(place, address, kind, source, service) as client:
            return talk(client, (address, port))


def talk(client, destination):
    try:
        client.connect(destination)
        client.send(b"?")
        return client.recv(100).decode()
    except (ConnectionRefusedError, PermissionError):
        return REFUSED


def _answer(server, name):
    with suppress(OSError):
        while server.type == TCP:
            with server.accept()[0] as connection:
                connection.recv(1)
                connection.sendall(name)
        while (message := server.recvmsg(100, 100))[3]:
            server.sendmsg([name], message[1], 0, message[3])


def _wake(server):
    with suppress(OSError):
        server.shutdown(socket.SHUT_RDWR)


def format_app(name, address, more=""):
    return f'[apps.{name}]\ncompose = "{name}.yml"\naddress = "{address}"\n{more}\n'
