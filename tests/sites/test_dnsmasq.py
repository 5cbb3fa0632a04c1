"""The cluster's dnsmasq answers the names of the sites: a real one reads what `up` brings."""

import socket
import struct
import subprocess
from contextlib import suppress
from ipaddress import ip_address

import pytest

from picluster.inventory import load
from tests.needs import program
from tests.patience import PATIENCE_S, until

INVENTORY = """
[cluster]
name = "home"
[addresses.web]
address = "192.168.1.50"
[addresses.dns]
address = "192.168.1.53"
[services.dns]
unit = "dnsmasq.service"
run = "everywhere"
address = "dns"
[sites]
address = "web"
[sites."nas.home"]
to = "192.168.1.20:5000"
[nodes.pi1]
"""


def asked(port, name, kind=1):
    """The addresses that the answer has; None: there is no answer."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    question = struct.pack("!6H", 7, 0x100, 1, 0, 0, 0) + labels + struct.pack("!BHH", 0, kind, 1)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
        link.settimeout(PATIENCE_S)
        link.connect(("127.0.0.1", port))
        try:
            link.send(question)
            answer = link.recv(512)
        except OSError:
            return None
    count = struct.unpack_from("!H", answer, 6)[0]
    return [str(ip_address(answer[at + 12 : at + 16])) for at in range(len(question), len(question) + 16 * count, 16)]


def free_port():
    """dnsmasq listens by TCP and by UDP."""
    for _ in range(100):
        with socket.socket() as stream, socket.socket(type=socket.SOCK_DGRAM) as datagrams, suppress(OSError):
            stream.bind(("127.0.0.1", 0))
            datagrams.bind(stream.getsockname())
            return stream.getsockname()[1]
    raise OSError("no port is free for both")


@pytest.fixture
def port(tmp_path):
    [dns, _] = load(INVENTORY, "home.toml").services
    (tmp_path / "sites.conf").write_text(dict(dns.made_files)["/etc/dnsmasq.d/picluster-sites.conf"])
    number = free_port()
    alone = ["--no-resolv", "--no-hosts", "--listen-address=127.0.0.1", "--bind-interfaces", "--pid-file="]
    command = [
        program("dnsmasq"),
        "--keep-in-foreground",
        f"--port={number}",
        *alone,
        f"--conf-file={tmp_path / 'sites.conf'}",
    ]
    with subprocess.Popen(command) as process:
        try:
            until(lambda: asked(number, "nas.home") is not None, "dnsmasq answers")
            yield number
        finally:
            process.terminate()


def test_dnsmasq_knows_the_sites(port):
    assert asked(port, "nas.home") == ["192.168.1.50"]
    assert asked(port, "nas.home", kind=28) == [], "it asks nobody else for an address by IPv6"
