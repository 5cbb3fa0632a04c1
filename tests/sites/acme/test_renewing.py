"""Three nodes with the real lego, pebble and HAProxy. The test says who holds the reverse proxy, and what time it is."""

import http.client
import json
import socket
import ssl
import time
from contextlib import ExitStack, closing
from functools import partial

import pytest

from picluster.core.model.serialization import from_plain
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.inventory import load
from picluster.sites.acme.daemon.entry import answer_peer, create_renewers
from picluster.sites.acme.daemon.renewer import EXCHANGE_S, RenewalView
from picluster.sites.acme.settings import ACME_DIRECTORY, PEER_KEY, SERVICE, SETTINGS_FILE, Settings
from picluster.sites.acme.system.certificate_store import CertificateStore
from picluster.sites.system.site_certificates import fetch_served_certificates
from picluster.volumes.system.certificate import make_certificate
from picluster.volumes.system.replication_channel import ReplicationServer
from tests.sites.public import DOMAIN, authority
from tests.sites.reverse_proxy import INVENTORY, NODES, ReverseProxy, nodes

pytestmark = [pytest.mark.scenario, pytest.mark.needs("root", "haproxy", "lego", "pebble", "openssl")]

SITE = f"photos.{DOMAIN}"
SITES = f'[sites."{SITE}"]\nservice = "photos"\nport = 8000\n'
OWN_RESOLVER_ONLY = 'options = ["--dns.disable-cp"]\n'
"""Otherwise lego asks the resolver of this machine for the address of the name server."""
DAY_S = 86_400


class Cluster:
    """pi3 has the HAProxy that visitors reach."""

    def __init__(self, directory, ca, reverse_proxy):
        self.directory, self.reverse_proxy, self.holder, self.later_s, self.alive = directory, reverse_proxy, "pi1", 0.0, {}
        members = "".join(f"[nodes.{name}]\n" for name in NODES)
        inventory = load(INVENTORY + SITES + ca.section + OWN_RESOLVER_ONLY + members, "home.toml")
        [service] = [service for service in inventory.services if service.name == SERVICE]
        self.settings = from_plain(Settings, json.loads(dict(service.made_files)[f"{ACME_DIRECTORY}/{SETTINGS_FILE}"]))
        (directory / PEER_KEY).write_text(make_certificate("home"))

    def start(self, name, credentials):
        self.stop(name)
        state, served = self.directory / name, self.directory / ("sites" if name == "pi3" else f"{name}/sites")
        for path in (state, served):
            path.mkdir(exist_ok=True)
        (self.directory / f"{DOMAIN}.env").write_text(credentials)
        store = CertificateStore(state, served, self.reverse_proxy.reload if name == "pi3" else lambda: None)
        clocks = (lambda: time.time() + self.later_s, lambda: self.later_s)
        [renewer] = create_renewers(self.settings, self.directory, state, store, partial(self.view, name), *clocks)
        self.alive[name] = renewer, ReplicationServer(0, self.directory / PEER_KEY, partial(answer_peer, [renewer]))

    def stop(self, name):
        if name in self.alive:
            self.alive.pop(name)[1].close()

    def view(self, name):
        peers = tuple(("127.0.0.1", server.port) for other, (_, server) in self.alive.items() if other != name)
        return RenewalView(name, name == self.holder, peers)

    def after(self, time_s=EXCHANGE_S):
        """Each node has its turn then; returns their notes."""
        self.later_s += time_s
        for renewer, _ in [*self.alive.values()] * 2:
            renewer.turn()
        return {str(renewer.note or "") for renewer, _ in self.alive.values()}


@pytest.fixture
def world(tmp_path):
    with ExitStack() as stack:
        network = stack.enter_context(NetworkNamespace.create())  # other tests use port 53 too
        with Links(network) as links:
            links.up("lo")
        stack.enter_context(network.enter())
        stack.enter_context(nodes())
        ca = stack.enter_context(authority(tmp_path))
        cluster = Cluster(tmp_path, ca, stack.enter_context(ReverseProxy(tmp_path, SITES + ca.section).open()))
        for name in NODES:
            stack.callback(cluster.stop, name)
        yield cluster, ca


def serial(reverse_proxy, root):
    """Of the certificate with which a visitor opens the site, who trusts only this root."""
    with closing(http.client.HTTPConnection(SITE)) as visit:
        plain = socket.create_connection(("127.0.0.1", reverse_proxy.port + 1), 60)
        try:
            visit.sock = ssl.create_default_context(cadata=root).wrap_socket(plain, server_hostname=SITE)
        except ssl.SSLError:
            return None
        number = visit.sock.getpeercert()["serialNumber"]
        visit.request("GET", "/")
        assert visit.getresponse().read().endswith(b" https")
        return number


def test_one_node_renews_all_serve_and_another_goes_on_when_it_dies(world, capsys):
    cluster, ca = world
    reverse_proxy, root, wrong = cluster.reverse_proxy, ca.root(), "d3JvbmcgdG9rZW4="
    for name in NODES:
        cluster.start(name, ca.credentials(wrong))
    [note] = cluster.after()
    assert note.startswith(f"no certificate for {DOMAIN}: rfc2136: "), note
    assert fetch_served_certificates("127.0.0.1", [SITE], reverse_proxy.port + 1) == {SITE: ""}
    cluster.holder = "pi2"
    assert cluster.after() == {note}
    assert capsys.readouterr().err.count("requesting a certificate") == 1, "the next holder keeps the pause"

    with reverse_proxy.visited() as answers:
        for name in NODES:
            cluster.start(name, ca.credentials())
        assert cluster.after() == {""}, "a corrected token is tried at once"
        reverse_proxy.until(lambda: serial(reverse_proxy, root), "HAProxy has the certificate")
        first = serial(reverse_proxy, root)
        assert fetch_served_certificates("127.0.0.1", [SITE], reverse_proxy.port + 1)[SITE].names == (f"*.{DOMAIN}",)
        assert (cluster.after(59 * DAY_S), ca.issued) == ({""}, 1)

        cluster.stop("pi2")
        cluster.holder, ca.names.refusing = "pi1", True
        [note] = cluster.after(2 * DAY_S)
        assert note.startswith(f"{DOMAIN} was not renewed: rfc2136: ")
        assert serial(reverse_proxy, root) == first
        ca.names.refusing = False
        cluster.after(600)
        reverse_proxy.until(lambda: serial(reverse_proxy, root) not in (first, None), "HAProxy has the new one")
    assert {status for status, _ in answers} == {200}

    cluster.later_s, cluster.holder = 3 * EXCHANGE_S, "pi2"  # pebble's clock has not moved
    (cluster.directory / f"pi2/{DOMAIN}.json").write_text("damaged")
    cluster.start("pi2", ca.credentials())
    assert (cluster.after(), ca.issued) == ({""}, 2), "a node that returns asks the others first"
    [kept] = {path.read_text() for path in cluster.directory.glob("**/sites/_public.*")}
    assert "PRIVATE KEY" in kept
    assert not [path for path in cluster.directory.glob("**/*example.org.[pj]*") if path.stat().st_mode & 0o077]
