"""Each listening port of the lab's Pis answers as the manual's table says, to clients without credentials.

The programs of Debian are real. busybox stands in for the guarded app, Home Assistant and Zigbee2MQTT, so their own logins
are not tested, only that Zigbee2MQTT finds a token.

Not covered: IPv6; Pi-hole, which cannot run beside `dns`; and Slurm, which does not start on every lab's control groups.
"""

import ctypes
import os
import re
import socket
import ssl
import struct
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest

from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.lab.cluster_files import SERVICE_PORT
from tests.docker_judge import images
from tests.machines.reach.clients import CLONE_NEWNET, find_network
from tests.machines.support.dns_client import question
from tests.machines.support.fresh import WEB, fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, Images, serving
from tests.sites.outside import DNS, PUBLIC, ROUTER, ROUTER_MAC, SWITCH, VPN, phone_beyond, run, tunnel

PAGE = Path(__file__).parents[3] / "docs/concepts/security.md"
COLUMNS = ("LAN", "container", "VPN", "foreign")
CLOSED, LOGIN, OPEN = LEVELS = ("closed", "login", "open")
OTHER, GUARDED_SITE, GUARDED_PORT = "any other port", "a site with `users`", "the app's port behind that site"
NOT_PROBED = {
    "UDP 7653",
    "TCP 6817",
    "TCP 6818",
    "TCP 8053",
    "TCP 8054",
    "TCP 7658",
    "TCP 7657",
    "UDP 7657",
    "TCP 7754 to 8153",
    "UDP 7650",
    "TCP 7652",
}
"""Their features are not installed, or no program listens outside the loopback."""
BY_INTERFACE = {"UDP 67", "TCP 8067", "UDP 5353"}
"""dnsmasq and avahi ignore some callers that arrive by a bridge or tunnel. Only the LAN has to get an answer there."""
FOLDER, NOTES, SITE = "10.77.0.74", "10.77.0.79", "notes.home"
TWO = "nodes=pi1,pi2"
RECIPES = {
    "dns": (f"address={DNS}", f"upstream={SWITCH}"),
    "dhcp": ("address=10.77.0.71", "range=10.77.0.150-10.77.0.199", TWO),
    "mosquitto": ("address=10.77.0.72", TWO),
    "monitoring": ("address=10.77.0.73", TWO),
    "file-server": (f"address={FOLDER}", TWO),
    "home-assistant": ("address=10.77.0.76", "zone=UTC", TWO),
    "zigbee2mqtt": ("address=10.77.0.77", "stick=tcp://10.77.0.4:6638", TWO),
    "wireguard": (f"address={VPN}", f"endpoint={PUBLIC}"),
    "hello": (),
}
STAND_INS = {
    "home-assistant": "echo /:owner:password >/users; exec httpd -f -c /users -p 8123 -h /bin",
    "zigbee2mqtt": """set -- $ZIGBEE2MQTT_CONFIG_FRONTEND_AUTH_TOKEN
        sed -n "s|^$2: |/:owner:|p" "/app/data/${1#!}" >/users; exec httpd -f -c /users -p 8080 -h /bin""",
    "notes": "exec httpd -f -p 8000 -h /bin",
    "visitor": "exec idle",
}
APPS = f"""
[apps.notes]
compose = "notes.yml"
address = "{NOTES}"

[sites."{SITE}"]
service = "notes"
users = "family"

[sites."hello.home"]
service = "hello"

[services.visitor]
image = "127.0.0.1:{PORT}/visitor:1"
run = "everywhere"
"""
ANSWER_S = 2.0


# ── clients without credentials; each raises OSError without an answer ──────────────────────────────────────────────────


def exchange(place, request, name=None):
    with socket.create_connection(place, ANSWER_S) as plain:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        with context.wrap_socket(plain, server_hostname=name) if place[1] == 443 else plain as link:
            link.sendall(request)
            return link.recv(4096)


def ask_http(place, path="/", host=None):
    request = f"GET {path} HTTP/1.0\r\nHost: {host or place[0]}\r\n\r\n".encode()
    answer = exchange(place, request, host)
    if re.search(rb"(?i)\nlocation: https://", answer):
        return ask_http((place[0], 443), path, host)
    return {b"200": OPEN, b"401": LOGIN}.get(answer[9:12], CLOSED)


def ask_any_program(place):
    """One that takes the connection, and tells a stranger nothing but its version, wants a key."""
    with socket.create_connection(place, ANSWER_S) as link, suppress(OSError):
        link.sendall(b"GET / HTTP/1.0\r\n\r\n")
        if link.recv(100).startswith((b"HTTP/", b"up", b"ready", b"down")):
            return OPEN
    return LOGIN


def ask_for_readiness(place):
    return OPEN if exchange(place, b"hello\n") else CLOSED


def ask_mqtt(place):
    return OPEN if exchange(place, b"\x10\x0d\0\x04MQTT\x04\x02\0\x3c\0\x01a") == b"\x20\x02\0\0" else LOGIN


def ask_by_program(words, refusal, place):
    socket.create_connection(place, ANSWER_S).close()
    command = [word.format(place[0]) for word in words]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=30, check=False)
    return refusal if done.returncode else OPEN


def send_datagram(place, request=question("dns.lan")):  # noqa: B008
    with socket.socket(type=socket.SOCK_DGRAM) as link:
        link.settimeout(ANSWER_S)
        link.sendto(request, place)
        return OPEN if link.recv(1500) else CLOSED


def ask_dns_by_tcp(place):
    return OPEN if exchange(place, struct.pack("!H", len(question("dns.lan"))) + question("dns.lan")) else CLOSED


DHCP_INFORM = (
    b"\1\1\6\0".ljust(12, b"\0") + socket.inet_aton("10.77.0.4").ljust(16, b"\0") + b"\2\0\0\0\0\4".ljust(208, b"\0")
)
PORTMAP_NULL = struct.pack("!10I", 1, 0, 2, 100_000, 2, 0, 0, 0, 0, 0)
ask_nfs = partial(ask_by_program, ("nfs-ls", "nfs://{}/shared?version=4"), CLOSED)
CLIENTS = {
    **dict.fromkeys(("TCP 80", "TCP 7654"), ask_http),
    **dict.fromkeys(("TCP 8080", "TCP 8123", GUARDED_PORT), partial(ask_http, path="/say")),
    GUARDED_SITE: partial(ask_http, path="/say", host=SITE),
    "TCP 53": ask_dns_by_tcp,
    "TCP 8067": ask_dns_by_tcp,
    "UDP 67": partial(send_datagram, request=(DHCP_INFORM + b"\x63\x82\x53\x63\x35\1\x08\xff").ljust(300, b"\0")),
    "TCP 111": lambda place: OPEN if exchange(place, b"\x80\0\0\x28" + PORTMAP_NULL) else CLOSED,
    "UDP 111": partial(send_datagram, request=PORTMAP_NULL),
    "TCP 443": partial(ask_http, path="/name", host="hello.home"),
    "TCP 445": partial(ask_by_program, ("smbclient", "//{}/shared", "-N", "-c", "ls"), LOGIN),
    "TCP 1883": ask_mqtt,
    "TCP 2049": ask_nfs,
    "UDP 5353": partial(send_datagram, request=question("pi3.local")),
    "TCP 7651": partial(ask_http, path="/name"),
    "TCP 7656": ask_for_readiness,
    "TCP 9090": partial(ask_http, path="/api/v1/labels"),
}


def ask_from(network, port, place):
    """Leaves the calling thread in that network."""
    with Path(network).open() as file:
        assert ctypes.CDLL(None).setns(file.fileno(), CLONE_NEWNET) == 0
    try:
        return CLIENTS.get(port, send_datagram if port.startswith("UDP") else ask_any_program)(place)
    except OSError:
        return CLOSED


def ask_all(tries):
    with ThreadPoolExecutor(48) as threads:
        return list(threads.map(lambda one: ask_from(*one), tries))


# ── the comparison ──────────────────────────────────────────────────────────────────────────────────────────────────────


def read_table():
    """Returns the answers by port and column."""
    table = {}
    for line in PAGE.read_text(encoding="utf-8").splitlines():
        cells = [cell.strip(" *") for cell in line.split("|")[1:-1]]
        if len(cells) > 5 and set(cells[2:6]) <= set(LEVELS):
            kinds, numbers = re.findall("TCP|UDP", cells[0]), re.findall(r"\d+(?: to \d+)?", cells[0])
            for port in [f"{kind} {number}" for kind in kinds for number in numbers] or [cells[0]]:
                table[port] = dict(zip(COLUMNS, cells[2:6], strict=True))
    return table


def list_places(stage):
    """Returns the addresses at which something listens, by port."""
    places = {GUARDED_SITE: {(WEB, 80), (WEB, 443)}, GUARDED_PORT: {(NOTES, 8000)}}
    for pi in map(stage.pi, stage.world.powered):
        own = re.findall(r"inet (10\.77\.[\d.]+)", pi.run("ip", "-4", "address"))
        for kind, host, number in re.findall(r"(?m)^(tcp|udp)(?: +\S+){3} +(\S+):(\d+) ", pi.run("ss", "-lntuH")):
            port = GUARDED_PORT if number == "8000" else f"{kind.upper()} {number}"
            for address in own:
                if host.partition("%")[0] in (address, "*", "0.0.0.0", "[::]", f"[::ffff:{address}]"):
                    places.setdefault(port, set()).add((address, int(number)))
    places.pop(f"UDP {SERVICE_PORT}", None)  # the lab's own responder
    return places


def list_callers(stage, outside):
    callers = dict(outside)
    for name in stage.world.powered:
        pid = stage.pi(name).run("podman", "inspect", "--format={{.State.Pid}}", "visitor").strip()
        callers[f"container on {name}"] = find_network(stage.pi(name), pid)
    return callers


def note_failure(wait, *arguments):
    """So one run shows all that is wrong."""
    try:
        wait(*arguments)
    except AssertionError as error:
        return [str(error)]
    return []


def list_differences(stage, outside):
    """A port counts as what it is at its most open address. A missing answer is asked for again: it may be late."""
    table, callers = read_table(), list_callers(stage, outside)
    controls = [(network, "TCP 80", (WEB, 80)) for network in callers.values()]
    controls += [(find_network(stage.pi(name)), "TCP 2049", (FOLDER, 2049)) for name in stage.world.powered]
    controls += [(find_network(stage.pi("pi3")), GUARDED_PORT, (NOTES, 8000))]
    unmet = note_failure(stage.until, lambda: set(ask_all(controls)) == {OPEN}, "callers and Pis get in", 60.0)
    unmet += [f"{one} is not open" for one, answer in zip(controls, ask_all(controls), strict=True) if answer != OPEN]
    places = list_places(stage)
    expected = {(port, caller): table.get(port, table[OTHER])[caller.split()[0]] for port in places for caller in callers}
    found = dict.fromkeys(expected, CLOSED)
    cells = list(expected)
    for _ in range(3):
        tries = [(port, caller, place) for port, caller in cells for place in places[port]]
        answers = ask_all([(callers[caller], port, place) for port, caller, place in tries])
        for (port, caller, _), answer in zip(tries, answers, strict=True):
            found[port, caller] = max(found[port, caller], answer, key=LEVELS.index)
        cells = [cell for cell in cells if LEVELS.index(found[cell]) < LEVELS.index(expected[cell])]
    found |= {cell: expected[cell] for cell in cells if cell[0] in BY_INTERFACE and cell[1] != "LAN"}
    differences = [f"{cell} is {found[cell]}, not {answer}" for cell, answer in expected.items() if found[cell] != answer]
    return (
        unmet + differences + [f"nothing listens at {port}" for port in table.keys() - places.keys() - NOT_PROBED - {OTHER}]
    )


# ── the home ────────────────────────────────────────────────────────────────────────────────────────────────────────────


def describe_home(stage):
    """Only the images, their checks and the sizes of the volumes differ from the defaults. Returns the registry."""
    for name, answers in RECIPES.items():
        stage.picluster("services", "add", name, "--yes", *(f"--set={answer}" for answer in answers))
    inventory = stage.desk / "home.toml"
    text = re.sub(r'(?m)^image = ".*/([\w-]+):.*"$', rf'image = "127.0.0.1:{PORT}/\1:1"', inventory.read_text())
    text = re.sub(r'(?m)^check = \{ http = "http://localhost:(8080|8123)/.*$', r"check = { tcp = \1 }", text)
    inventory.write_text(text.replace('keep = "60 s"', 'size_mb = 150\nkeep = "60 s"') + APPS)
    (stage.desk / "notes.yml").write_text(
        f"services: {{notes: {{image: '127.0.0.1:{PORT}/notes:1', ports: ['8000:8000']}}}}"
    )
    (users := stage.desk / "home.secrets/family.htpasswd").write_text(f"anna:$6$salt${'a' * 86}\n")
    users.chmod(0o600)
    registry, layer = Images(), images.layer()
    for name, script in STAND_INS.items():
        registry.put(f"{name}:1", layer, images.configuration("plain") | {"Cmd": ["sh", "-c", script]})
    return registry


def connect_foreign_network(router):
    """The router lets it through, as it may for IPv6 or for a forwarded port."""
    foreign = NetworkNamespace.create()
    with Links(router) as links:
        links.add_veth("far", "eth0", peer_namespace=foreign)
    run(router, "sh", "-ec", "ip address add 198.51.100.1/24 dev far; ip link set far up")
    run(
        foreign,
        "sh",
        "-ec",
        "ip address add 198.51.100.9/24 dev eth0; ip link set eth0 up; ip route add default via 198.51.100.1",
    )
    return foreign


@pytest.mark.needs("wg", "wireguard-go", "nft", "ip", "smbclient", "nfs-ls")
@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_every_port_answers_as_the_manual_says_before_and_after_a_failover(stage):
    router = stage.world.connect_guest("router", ROUTER_MAC, [f"{ROUTER}/24"])
    phone, foreign = phone_beyond(router), connect_foreign_network(router)
    new(stage, "--subnet=10.77.0.0/24", f"--gateway={ROUTER}")
    put_cards_in(stage, *stage.names)
    registry = describe_home(stage)
    for name in stage.names:
        stage.pi(name).run("sh", "-ec", f"mkdir -p /run/udev; ip route replace default via {ROUTER}")
    with serving(registry, stage.world.controller):
        up = stage.picluster("up", "--yes", "--no-rehearsal", most_s=600.0, code=None)
        print(up.screen[-2000:], flush=True)
        stage.picluster("vpn", "add", "phone", "--yes", "--to", "phone.conf", most_s=120.0, code=None)
    outside = {}
    for name, network in (("LAN", stage.world.controller), ("VPN", phone), ("foreign", foreign)):
        with network.enter():
            outside[name] = f"/proc/self/fd/{os.open('/proc/thread-self/ns/net', os.O_RDONLY)}"
    with tunnel(phone, stage.desk / "phone.conf"):
        before = note_failure(stage.settled, *(name for name, answers in RECIPES.items() if TWO in answers))
        before += list_differences(stage, outside)
        print("before the failover:", before, flush=True)
        stage.world.cut(next(name for name in stage.names if f"{FOLDER}/" in stage.pi(name).run("ip", "address")))
        after = note_failure(stage.until, partial(runs_all, stage), "the others have taken over", 120.0)
        after += list_differences(stage, outside)
    assert (before, after, up.code) == ([], [], 0), "\n".join((up.screen[-3000:], "before:", *before, "after:", *after))


def runs_all(stage):
    wanted = {"UDP 67", "TCP 445", "TCP 1883", "TCP 8080", "TCP 8123", "TCP 9090"}
    time.sleep(1.0)
    return wanted <= list_places(stage).keys()
