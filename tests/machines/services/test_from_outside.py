"""A phone beyond the home's router opens a site with a public certificate through the VPN, while a Pi loses its power.
Then the phone, a site's user and that Pi lose their access."""

import base64
import http.client
import shutil
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import bcrypt
import dns.exception
import dns.message
import dns.query
import pytest

from picluster.sites.vpn.devices import read_wireguard_setting, remove_device_section
from tests.machines.cluster.reports import ask_json, list_reasons
from tests.machines.support.fresh import WEB, fresh, new, put_cards_in
from tests.sites.outside import DNS, PUBLIC, ROUTER, ROUTER_MAC, SWITCH, VPN, phone_beyond, tunnel
from tests.sites.public import DOMAIN, TOKEN, authority

SITE, TRUSTED = f"photos.{DOMAIN}", "/etc/pebble.crt"
LIFETIME_S = 150
"""The nodes renew three times in a row before their rate limit stops them."""
PHOTOS = f"""
[services.photos]
unit = "photos.service"
run = "everywhere"
files = {{ "/etc/systemd/system/photos.service" = "photos.service", "/usr/local/lib/photos.py" = "photos.py" }}

[sites]
address = "web"

[sites."{SITE}"]
service = "photos"
port = 2342
visitor_address = true

[sites."private.home"]
service = "photos"
port = 2342
users = "family"

"""
UNIT = "[Service]\nExecStart=/usr/bin/python3 /usr/local/lib/photos.py\n[Install]\nWantedBy=multi-user.target\n"
PROGRAM = """import http.server
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(str(self.headers["X-Forwarded-For"]).encode())
http.server.ThreadingHTTPServer(("", 2342), Page).serve_forever()
"""


def opened(phone, configuration, root):
    """Whom the program saw, and the certificate's number; None where the site does not open."""
    with phone.enter(), suppress(OSError, dns.exception.Timeout, IndexError):
        found = dns.query.udp(dns.message.make_query(SITE, "A"), read_wireguard_setting(configuration, "DNS"), timeout=1)
        with closing(http.client.HTTPConnection(SITE)) as visit:
            plain = socket.create_connection((found.answer[0][0].address, 443), 5)
            visit.sock = ssl.create_default_context(cadata=root).wrap_socket(plain, server_hostname=SITE)
            serial = visit.sock.getpeercert()["serialNumber"]
            visit.request("GET", "/", headers={"X-Forwarded-For": "10.9.9.9"})
            answer = visit.getresponse()
            return (answer.read().decode(), serial) if answer.status == 200 else None
    return None


def holders(stage):
    status = ask_json(stage, "status", code=None)
    return {address["name"]: address["holder"] for address in status["cluster"]["addresses"]}


def journal(stage, name):
    return stage.pi(name).run("journalctl", "--unit=picluster-certificates", "--output=cat")


def set_up(stage, ca):
    new(stage, "--subnet", "10.77.0.0/24")
    put_cards_in(stage, *stage.names)
    stage.picluster("services", "add", "dns", "--yes", f"--set=address={DNS}", f"--set=upstream={SWITCH}")
    stage.picluster("services", "add", "wireguard", "--yes", f"--set=address={VPN}", f"--set=endpoint={PUBLIC}")
    inventory = stage.desk / "home.toml"
    text = inventory.read_text()
    for address in (WEB, DNS, VPN):  # they stay where they are, also while this machine is busy
        text = text.replace(f'address = "{address}"\n', f'address = "{address}"\nlease_ms = 4_000\n')
    inventory.write_text(text + PHOTOS + ca.section)
    (stage.desk / "photos.service").write_text(UNIT)
    (stage.desk / "photos.py").write_text(PROGRAM)
    credentials = stage.desk / f"home.secrets/{DOMAIN}.env"
    credentials.touch(0o600)
    credentials.write_text(ca.credentials(trusted=TRUSTED))
    users = stage.desk / "home.secrets/family.htpasswd"
    users.touch(0o600)
    users.write_text("".join(f"{user}:{bcrypt.hashpw(b'word', bcrypt.gensalt(4)).decode()}\n" for user in ("anna", "bert")))
    for name in stage.names:
        stage.pi(name).run("ip", "route", "replace", "default", "via", ROUTER)
        stage.pi(name).host_path_of(TRUSTED).write_bytes(ca.own_certificate.read_bytes())
        stage.pi(name).run("sh", "-c", f"echo {SWITCH} ns.{DOMAIN} >>/etc/hosts")


def finished(stage, *words, code=0):
    with ThreadPoolExecutor() as reader, stage.begun(*words) as process:
        output = reader.submit(process.stdout.read)
        ended, said = stage.ended(process, 300.0), output.result()
    assert ended == code, said
    return said


def log_in(user):
    unverified = ssl.create_default_context()
    unverified.check_hostname, unverified.verify_mode = False, ssl.CERT_NONE
    login = base64.b64encode(f"{user}:word".encode()).decode()
    with suppress(OSError), closing(http.client.HTTPConnection("private.home")) as visit:
        visit.sock = unverified.wrap_socket(socket.create_connection((WEB, 443), 5), server_hostname="private.home")
        visit.request("GET", "/", headers={"Authorization": f"Basic {login}"})
        return visit.getresponse().status
    return None


def list_peers(stage, name):
    return stage.pi(name).run("sh", "-c", "wg show picluster peers 2>/dev/null || echo closed").split()


def take_access_away(stage, off, opens):
    inventory, server = stage.desk / "home.toml", stage.desk / "home.secrets/wireguard.conf"
    text = inventory.read_text()
    shutil.copy(server, stage.desk / "stale.conf")
    inventory.write_text(text.replace("[services.wireguard]", "[services.wireguard"))
    stage.until(lambda: log_in("anna") == 200, "anna logs in")
    finished(stage, "vpn", "remove", "phone", "--yes", code=1)
    finished(stage, "services", "password", "anna@private.home", "--remove", "--yes", code=1)
    assert not opens()
    stage.until(lambda: (log_in("anna"), log_in("bert")) == (401, 200), "only anna is refused")
    inventory.write_text(text)

    stage.world.plug(off)
    for service in ("wireguard", "front-door"):
        stage.until(lambda name=service: ("guards-unconfirmed",) in list_reasons(stage, name), f"{service} waits", 150.0)
    assert list_peers(stage, off) == ["closed"]

    shutil.copy(stage.desk / "stale.conf", server)
    assert "picluster vpn remove phone" in finished(stage, "up", "--yes", "--overwrite", code=2)
    server.write_text(remove_device_section(server.read_text(), "phone"))
    finished(stage, "up", "--yes")
    stage.until(lambda: [list_peers(stage, name) for name in stage.names] == [[]] * 3, "all Pis serve without the phone")
    assert not opens()


def remove_a_pi(stage, name):
    secrets = stage.desk / "home.secrets"
    marks = [
        TOKEN,
        "PRIVATE KEY-----",
        (secrets / "cluster.key").read_text().split()[-1],
        read_wireguard_setting((secrets / "wireguard.conf").read_text(), "PrivateKey"),
    ]
    stage.pi(name).host_path_of("/root/marks").write_text("".join(f"{mark}\n" for mark in marks))
    search = "grep -rlFf /root/marks /etc/picluster* /etc/wireguard /etc/haproxy /var/lib/picluster*; true"
    assert len(stage.pi(name).run("sh", "-c", search).split()) >= len(marks)
    finished(stage, "node", "remove", name, "--yes")
    assert stage.pi(name).run("sh", "-c", search).split() == []


@pytest.mark.needs("pebble", "wg", "wireguard-go", "nft", "ip")
@pytest.mark.rare
@fresh(3, powered=False, most_s=900.0)
def test_a_phone_outside_opens_a_site_whichever_pi_dies(stage):
    phone, file = phone_beyond(stage.world.connect_guest("router", ROUTER_MAC, [f"{ROUTER}/24"])), stage.desk / "phone.conf"
    with authority(stage.desk, SWITCH, LIFETIME_S) as ca:
        set_up(stage, ca)
        finished(stage, "up", "--yes")
        [certificate] = [one for one in ask_json(stage, "certificates")["certificates"] if one["site"] == SITE]
        assert (certificate["problem"], certificate["own"], ca.issued > 0) == ("", False, True), "up has waited for it"
        stage.until(lambda: log_in("anna") == 200, "the login works")
        finished(stage, "vpn", "add", "phone", "--yes", "--to", "phone.conf")
        first = holders(stage)["web"]
        assert DOMAIN in journal(stage, first)
        assert TOKEN not in journal(stage, first)
        for address, holder in holders(stage).items():
            if holder != first:
                stage.picluster("move", address, "--to", first)
        with tunnel(phone, file) as configuration:
            root, seen = ca.root(), []

            def opens():
                seen.append(opened(phone, configuration, root))
                return seen[-1]

            stage.until(opens, "the site opens")
            assert f"{seen[-1][0]}/32" == read_wireguard_setting(configuration, "Address")
            with socket.create_server((SWITCH, 8080)) as printer, phone.enter():
                socket.create_connection((SWITCH, 8080), 20).close()
                with printer.accept()[0] as visit:
                    assert visit.getpeername()[0] == VPN

            stage.world.cut(first)
            issued, serial = ca.issued, seen[-1][1]
            stage.until(opens, "it opens again", 90.0)
            now = holders(stage)
            other = next(name for name in stage.names if name not in (first, now["wireguard"]))
            for address in ("dns", "web"):
                if now[address] != other:
                    stage.picluster("move", address, "--to", other)
            stage.until(opens, "it opens while another Pi has the name and the site")
            stage.until(lambda: ca.issued > issued and opens() and seen[-1][1] != serial, "it is renewed", LIFETIME_S)
            assert {f"{visit[0]}/32" for visit in seen if visit} == {read_wireguard_setting(configuration, "Address")}

            take_access_away(stage, first, opens)
        remove_a_pi(stage, first)
