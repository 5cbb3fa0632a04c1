"""The table of apps, and of ways in which their successor differs from their Pi. pi1 runs them, and pi2 takes over."""

from __future__ import annotations

import json
from dataclasses import dataclass, field

from tests.machines.support.image_server import PORT

IS_SUCCESSOR = "grep -q pi2 /node"
ASK_SIDE = "wget -q -O /dev/null side:5432/say"
HOLD_PORT = "systemd-run python3 /run/hold_port.py"
PROGRAMS = {
    "/run/hold_port.py": """import signal, socket, sys
protocol, address, number = sys.argv[1:]
server = socket.socket(type=socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM)
server.bind((address, int(number)))
if protocol == "tcp":
    server.listen()
signal.pause()
""",
    "/run/record_orders.py": """import socket, sys
server = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
server.bind(sys.argv[1])
while True:
    print(server.recv(999), file=open("/run/orders", "a"), flush=True)
""",
}
NETWORK = {
    "name": "lan",
    "id": "1" * 64,
    "driver": "bridge",
    "network_interface": "podman1",
    "subnets": [{"subnet": "10.89.0.0/24", "gateway": "10.89.0.1"}],
    "ipam_options": {"driver": "host-local"},
}
ORDERS = ("by-socket", "by-folder", "by-pipe", "by-file")


@dataclass(frozen=True)
class Row:
    name: str
    fields: str
    """The fields of the typed container that this row is about."""
    proof: str
    works: bool
    """Whether the real takeover is meant to work. That shows that the row makes the difference which it claims."""
    server: dict = field(default_factory=dict)
    """Compose keys of the main container. The shell line `first` has to succeed before it serves, and `last` follows."""
    side: dict | None = None
    """The same for a second container, for which nothing waits."""
    on_both: str = ":"
    """A shell line for both Pis, before the app is installed."""
    on_successor: str = ":"
    """A shell line for the successor, afterwards."""
    keys: str = ""
    """More lines for the app's section in the inventory."""
    port: int = 8080
    says: str = ""

    def format_compose(self) -> str:
        serve = f"echo {self.name} >/log/name; httpd -p {self.port} -h /log"
        services = {"server": _build_service(self.server, serve, ["./state:/log"])}
        if "network_mode" not in self.server:
            services["server"]["ports"] = [f"{self.port}:{self.port}", *self.server.get("ports", ())]
        if self.side is not None:
            services["side"] = _build_service(self.side, ":", [])
        return json.dumps({"services": services}, indent=1)


def _build_service(keys: dict, serve: str, volumes: list[str]) -> dict:
    line = f"{{ {keys.get('first', ':')}; }} && {{ {serve}; }} && {keys.get('last', 'exec idle')}".replace("$", "$$")
    service = {"image": f"127.0.0.1:{PORT}/plain:1", "restart": "always", "command": ["sh", "-c", line], **keys}
    service["volumes"] = [*volumes, "/etc/hostname:/node:ro", *keys.get("volumes", ())]
    return {key: value for key, value in service.items() if key not in ("first", "last")}


ROWS = (
    Row(
        "alike",
        "sysctls ulimits limits time_zone added_capabilities security_options namespaces.uts namespaces.user",
        "tried",
        works=True,
        server={
            "first": "grep -q 777 /proc/sys/net/core/somaxconn && touch /notes/new",
            "sysctls": {"net.core.somaxconn": 777},
            "ulimits": {"nofile": 999},
            "pids_limit": 99,
            "volumes": ["/etc/timezone:/etc/timezone:ro", "/run/notes:/notes"],
            "cap_add": ["NET_ADMIN", "SYS_NICE"],
            "security_opt": ["no-new-privileges", "seccomp:unconfined"],
            "uts": "host",
            "userns_mode": "host",
        },
        on_both="mkdir /run/notes",
        on_successor=f"{HOLD_PORT} tcp 10.77.0.12 8080; {HOLD_PORT} udp 0.0.0.0 8080; "
        "mount -o bind,ro /run/notes /run/notes",
    ),
    Row(
        "lamp",
        "mounts network.mode",
        "tried",
        works=True,
        port=8081,
        server={
            "network_mode": "host",
            "volumes": ["/run/lamp.sock:/lamp.sock", "/run/lamps:/lamps"],
            "first": "busybox ln -sf /lamp.sock /dev/log; busybox logger by-socket; busybox ln -sf /lamps/sock /dev/log; "
            "busybox logger by-folder; echo by-pipe 1<>/lamps/pipe; echo by-file >>/lamps/file",
        },
        on_both="mkdir /run/lamps; mkfifo /run/lamps/pipe; systemd-run sh -c 'cat <>/run/lamps/pipe >>/run/orders'; "
        "for path in /run/lamp.sock /run/lamps/sock; do systemd-run python3 /run/record_orders.py $path; done",
    ),
    Row(
        "undone",
        "",
        "tried",
        works=True,
        server={"first": ASK_SIDE, "last": f"while {ASK_SIDE}; do sleep 2; done; exit 1"},
        side={"first": '[ "$MOOD" = bad ] || serve 5432', "environment": {"MOOD": "good"}},
    ),
    Row(
        "stumbles",
        "",
        "tried",
        works=True,
        server={"first": f"! {IS_SUCCESSOR} || {{ echo >>/log/starts; [ $(wc -l </log/starts) -gt 2 ]; }}"},
    ),
    Row(
        "gives-up",
        "",
        "failed",
        works=False,
        server={"restart": "no", "first": f"! {IS_SUCCESSOR} || [ -e /log/again ] || ! touch /log/again"},
    ),
    Row("database", "image", "failed", works=False, side={"first": f"! {IS_SUCCESSOR} || exit 132"}, says="Illegal"),
    Row(
        "mqtt",
        "door_ports",
        "failed",
        works=False,
        port=1883,
        server={"first": "ip route | grep -q default"},
        on_successor=f"{HOLD_PORT} tcp 0.0.0.0 1883",
        says="1883",
    ),
    Row(
        "loopback",
        "network.unmanaged_ports",
        "failed",
        works=False,
        server={"ports": ["127.0.0.1:5514:514/udp"]},
        on_successor=f"{HOLD_PORT} udp 0.0.0.0 5514",
        says="5514/udp",
    ),
    Row(
        "host-port",
        "network.mode",
        "failed",
        works=False,
        port=8123,
        server={"network_mode": "host"},
        on_successor=f"{HOLD_PORT} tcp 0.0.0.0 8123",
        says="8123",
    ),
    Row(
        "fixed-ip",
        "network.address",
        "failed",
        works=False,
        on_successor="podman run --detach --name=stranger --cgroups=disabled --pull=never "
        "$(grep -o -m 1 -e '--ip=[0-9.]*' /etc/systemd/system/container-fixed-ip-server.service) "
        "$(basename $(readlink /var/lib/picluster/images/fixed-ip-server))",
        says="10.88.",
    ),
    Row(
        "no-folder",
        "unmanaged_mounts",
        "failed",
        works=False,
        server={"volumes": ["/usr/lib/drives:/drives:rprivate"]},
        on_both="mkdir /usr/lib/drives",
        on_successor="rmdir /usr/lib/drives",
        says="/usr/lib/drives",
    ),
    Row(
        "share",
        "shares",
        "failed",
        works=False,
        server={"volumes": ["/mnt/nas:/library"], "first": "touch /library/new"},
        keys='shares = ["/mnt/nas"]\n',
        on_both="mkdir -p /mnt/nas /run/nas; cd /run/nas; mkdir a b c; "
        "mount -t overlay -o lowerdir=$PWD/a,upperdir=$PWD/b,workdir=$PWD/c overlay /mnt/nas",
        on_successor="mount --options-mode=ignore -o remount,ro /mnt/nas",
    ),
    Row("init", "has_init", "failed", works=False, server={"init": True}, on_successor="rm /usr/bin/catatonit"),
    Row(
        "variables",
        "environment_files",
        "failed",
        works=False,
        server={"environment": {"DB_PASSWORD": "open-sesame"}},
        on_successor="rm -r /var/lib/picluster/mounts/variables-server",
    ),
    Row(
        "stick",
        "devices implied_devices",
        "not-tried",
        works=False,
        side={"devices": ["/dev/zero:/dev/stick"], "first": f"! {IS_SUCCESSOR}"},
        says="device",
    ),
    Row("privileged", "is_privileged", "tried", works=True, server={"privileged": True}),
    Row(
        "open-device",
        "",
        "not-tried",
        works=False,
        server={"privileged": True, "first": "{ ! ip route | grep -q default || exec 9</dev/stick; }"},
        on_both="mknod /dev/stick c 1 3",
        on_successor="rm /dev/stick",
        says="/dev/stick",
    ),
    Row(
        "ipc",
        "namespaces.ipc",
        "not-tried",
        works=False,
        server={"ipc": "host", "first": "[ ! -e /dev/shm/lock ]"},
        on_successor="touch /dev/shm/lock",
        says="namespace",
    ),
    Row(
        "network",
        "network.podman_networks",
        "not-tried",
        works=False,
        keys='services.server.options = ["--network=lan"]\n',
        on_both=f"mkdir -p /etc/containers/networks; echo '{json.dumps(NETWORK)}' >/etc/containers/networks/lan.json",
        on_successor="rm /etc/containers/networks/lan.json",
        says="network",
    ),
    Row(
        "option",
        "unknown_options",
        "not-tried",
        works=False,
        keys='services.server.options = ["--label-file=/etc/labels"]\n',
        on_both="touch /etc/labels",
        on_successor="rm /etc/labels",
        says="--label-file",
    ),
)
