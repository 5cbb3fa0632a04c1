"""After an edit and a reload, a real HAProxy sends requests where one that has just started would."""

from contextlib import suppress

import pytest

from picluster.sites import relay
from picluster.volumes.system.certificate import make_certificate
from tests.sites.door import NODES, Door, named_program, nodes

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
        Door(tmp_path, f"{SITE}{site.format(port=8000)}\n").open() as door,
    ):
        door.more = f"{SITE}{site.format(port=8001)}\n"
        door.write()
        door.reload()
        door.until(lambda: door.ask("more.home") == (200, "new"), "the new port answers", 20)


def test_a_server_that_was_down_gets_requests_when_it_is_no_longer_checked(tmp_path):
    """The edit that makes a port private closes it before the front door gets its new settings."""
    site = f'{SITE}service = "notes"\nport = 8001\n'
    with nodes(), Door(tmp_path, f'{NOTES}ports = ["8001"]\n{site}', {"192.168.1.60": "127.0.0.60"}).open() as door:
        door.until(lambda: read_status(door) == "DOWN", "nothing answers there")
        door.more = f'{NOTES}app = "notes"\nports = ["8001"]\ndoor_ports = ["8001"]\n{site}'
        door.moved["/etc/haproxy/relay."] = f"{tmp_path}/relay."
        (tmp_path / "relay.list").write_text(relay.CERTIFICATE_LIST_TEXT.replace("/etc/haproxy", str(tmp_path)))
        door.write()
        (tmp_path / "relay.map").write_text(relay.format_key_file(b"a secret"))
        (tmp_path / "relay.pem").write_text(make_certificate(relay.SERVER_NAME))
        door.reload()
        door.until(lambda: read_status(door) == "no check", "it gets requests", 20)


def read_status(door):
    with suppress(OSError):  # the socket is being handed over
        return next(
            (row.split(",")[17] for row in door.command("show stat").splitlines() if row.startswith("more.home,")), ""
        )
    return ""
