"""The script that looks into containers resolves names as their programs do, here with the real C library."""

import subprocess
import threading
from contextlib import contextmanager
from socketserver import BaseRequestHandler, UDPServer

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from picluster.apps.moves.proof.observation_script import SHELL_FUNCTIONS
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace

pytestmark = pytest.mark.needs("root", "bash", "unshare")
RESOLV_CONF = "nameserver 127.0.0.11\nsearch lan\noptions ndots:0"


class DockerResolver(BaseRequestHandler):
    """It knows the container `notes`. Its upstream server is silent about that name, as a Pi-hole on the same host is."""

    def handle(self):
        data, server = self.request
        query = dns.message.from_wire(data)
        [question] = query.question
        response = dns.message.make_response(query, recursion_available=True)
        if str(question.name) == "notes.lan.":
            return
        if str(question.name) != "notes.":
            response.set_rcode(dns.rcode.NXDOMAIN)
        elif question.rdtype == dns.rdatatype.A:
            response.answer.append(dns.rrset.from_text(question.name, 600, "IN", "A", "172.18.0.2"))
        server.sendto(response.to_wire(), self.client_address)


@contextmanager
def container_network():
    with NetworkNamespace.create() as network, network.enter():
        with Links() as links:
            links.up("lo")
        with UDPServer(("127.0.0.11", 53), DockerResolver) as server:
            threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
            try:
                yield
            finally:
                server.shutdown()


def test_a_name_without_an_ipv6_address_is_found_although_the_upstream_server_is_silent():
    script = ["bash", "-c", f'{SHELL_FUNCTIONS}\ntry_links_here "$@"', "-", "10.88.0.2 db", RESOLV_CONF]
    with container_network():
        command = ["unshare", "--mount", "--propagation", "private", *script, "notes:0", "db:0", "gone:0"]
        output = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout
    assert set(output.split("\0")) == {"link yes notes:0", "link yes db:0", "link no gone:0", ""}
