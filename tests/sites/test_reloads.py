"""After an edit and a reload, a real HAProxy sends requests where one that has just started would."""

from contextlib import suppress

import pytest

from picluster.sites import relay
from picluster.volumes.system.certificate import make_certificate
from tests.sites.reverse_proxy import NODES, ReverseProxy, named_program, nodes

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "haproxy", "openssl")]

NOTES = '[addresses.notes]\naddress = "192.168.1.60"\n[services.notes]\nimage = "notes:1"\nrun = "once"\naddress = "notes"\n'
SITE = '[sites."more.home"]\n'


@pytest.mark.parametrize(
    "site", ['to = "127.0.0.11:{port}"', 'service = "photos"\nport = {port}'], ids=["another machine", "on each node"]
)
def test_a_new_port_takes_effect(tmp_path, site):
    with (
        nodes(),
        named_program(NODES["pi1"], 8001, "new"),
        ReverseProxy(tmp_path, f"{SITE}{site.format(port=8000)}\n").open() as reverse_proxy,
    ):
        reverse_proxy.more = f"{SITE}{site.format(port=8001)}\n"
        reverse_proxy.write()
        reverse_proxy.reload()
        reverse_proxy.until(lambda: reverse_proxy.ask("more.home") == (200, "new"), "the new port answers", 20)


def test_a_server_that_was_down_gets_requests_when_it_is_no_longer_checked(tmp_path):
    """The edit that makes a port private closes it before the reverse proxy gets its new settings."""
    site = f'{SITE}service = "notes"\nport = 8001\n'
    with (
        nodes(),
        ReverseProxy(tmp_path, f'{NOTES}ports = ["8001"]\n{site}', {"192.168.1.60": "127.0.0.60"}).open() as reverse_proxy,
    ):
        reverse_proxy.until(lambda: read_status(reverse_proxy) == "DOWN", "nothing answers there")
        reverse_proxy.more = f'{NOTES}app = "notes"\nports = ["8001"]\ndoor_ports = ["8001"]\n{site}'
        reverse_proxy.moved["/etc/haproxy/relay."] = f"{tmp_path}/relay."
        (tmp_path / "relay.list").write_text(relay.CERTIFICATE_LIST_TEXT.replace("/etc/haproxy", str(tmp_path)))
        reverse_proxy.write()
        (tmp_path / "relay.map").write_text(relay.format_key_file(b"a secret"))
        (tmp_path / "relay.pem").write_text(make_certificate(relay.SERVER_NAME))
        reverse_proxy.reload()
        reverse_proxy.until(lambda: read_status(reverse_proxy) == "no check", "it gets requests", 20)


def read_status(reverse_proxy):
    with suppress(OSError):  # the socket is being handed over
        return next(
            (row.split(",")[17] for row in reverse_proxy.command("show stat").splitlines() if row.startswith("more.home,")),
            "",
        )
    return ""
