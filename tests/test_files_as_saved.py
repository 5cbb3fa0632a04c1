"""Every file that users write is read the same, however it was saved. A new kind of file gets a line in `FILES`."""

import codecs
from pathlib import Path

import pytest

from picluster.apps.recipes.commands.catalogue import find_service_recipe
from picluster.cards.commands.card_secrets import read_wifi_passphrase
from picluster.core.secret_files import unquote_secret_value
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.files import read_document, read_inventory
from picluster.notifications.commands.new_receiver import Kind, ReceiverOptions, create_receiver
from picluster.power.outlets import read_secret
from picluster.power.system.device_secrets import parse_secret_options
from picluster.services.system.registry_logins import Logins
from picluster.sites.acme.settings import read_credentials
from picluster.sites.vpn.devices import Device, DeviceKeys, read_wireguard_setting, render_device_configuration
from tests.provision.example_nodes import INVENTORY


def token_of(file):
    return create_receiver(Kind.WEBHOOK, "home", (), ReceiverOptions(secret_file=str(file))).token


def configuration_of(file):
    device, keys = Device("phone", "10.213.0.1"), DeviceKeys("a", "b", "c", "d")
    return render_device_configuration(read_document(file).text, "device.conf", load(INVENTORY, "home.toml"), device, keys)


SECRET = "sësame"
FILES = {
    "example.org.env": ("A=b\nTOKEN={}\n", lambda file: read_credentials(file.read_bytes(), str(file))["TOKEN"]),
    "registries": ("ghcr.io me {}\n", lambda file: Logins(file.parent, {"HOME": "/none"}).find("ghcr.io").password),
    "power/agent": ("password={}\n", lambda file: parse_secret_options(read_secret(file.parents[1], file.name), "")[0][9:]),
    "power/plug": ("{}\n", lambda file: read_secret(file.parents[1], file.name)),
    "wifi": ("{}\n", read_wifi_passphrase),
    "hook": ("https://example.org/hook\n{}\n", token_of),
    "device.conf": (
        "[Peer]\nEndpoint = a:1\nAllowedIPs = {}\n",
        lambda file: read_wireguard_setting(configuration_of(file), "AllowedIPs"),
    ),
    "home.toml": ('[cluster]\nname = "{}"\n[nodes.pi1]\n', lambda file: read_inventory(file).cluster),
    "notes.toml": (
        'title = "{}"\nthen = ""\ninventory = ""\n',
        lambda file: find_service_recipe(str(file), Path("home.toml")).title,
    ),
}
"""By name: its text, and how picluster reads the value in it."""
ASCII_ONLY = ("hook", "home.toml")
WITH_VALUES = ("example.org.env", "registries", "power/agent", "hook")
SAVED = {
    "plain": str.encode,
    "byte order mark": lambda text: text.encode("utf-8-sig"),
    "CRLF": lambda text: text.replace("\n", "\r\n").encode(),
    "PowerShell": lambda text: codecs.BOM_UTF16_LE + text.replace("\n", "\r\n").encode("utf-16-le"),
    "UTF-16 big-endian": lambda text: codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
    "UTF-16 without a mark": lambda text: text.encode("utf-16-le"),
    "no last line end": lambda text: text.rstrip().encode(),
    "empty lines": lambda text: f"\n{text}\n\n".encode(),
}


def read(name, content, folder):
    file = folder / name
    file.parent.mkdir(exist_ok=True)
    file.touch(0o600)
    file.write_bytes(content)
    return FILES[name][1](file)


@pytest.mark.parametrize("saved", SAVED)
@pytest.mark.parametrize("name", FILES)
def test_encoding_and_line_ends_do_not_matter(name, saved, tmp_path):
    value = "sesame" if name in ASCII_ONLY else SECRET
    assert read(name, SAVED[saved](FILES[name][0].format(value)), tmp_path) == value


@pytest.mark.parametrize("name", FILES)
def test_an_old_code_page_is_named_and_nothing_is_quoted(name, tmp_path):
    with pytest.raises(PiclusterError, match="UTF-8") as error:
        read(name, FILES[name][0].format(SECRET).encode("cp1252"), tmp_path)
    assert "same" not in str(error.value)


@pytest.mark.parametrize("typed", ['"s3cret"', "'s3cret'", "“s3cret”", '"s3cret" #mine', "s3cret # mine", " s3cret\t"])
@pytest.mark.parametrize("name", WITH_VALUES)
def test_quotes_and_comments_are_no_part_of_a_value(name, typed, tmp_path):
    assert read(name, f"# From the provider\n{FILES[name][0].format(typed)}".encode(), tmp_path) == "s3cret"


@pytest.mark.parametrize("password", ["a#b", "room #12", "it's", 'a"b"', '"a', "a=b", "#a", "a\\b $c"])
def test_signs_within_a_password_stay(password):
    assert unquote_secret_value(password) == password


def test_the_template_of_the_vpn_keeps_all_of_its_lines(tmp_path):
    file = tmp_path / "device.conf"
    lines = "[Interface]\nDNS = 192.0.2.1\ndns = home\nExcludedApplications = a.b # bank\n[Peer]\nEndpoint = a:1\n"
    file.write_text(f"{lines}AllowedIPs = 192.0.2.0/24\nAllowedIPs = 10.0.0.0/8\n")
    interface, peer = configuration_of(file).split("[Peer]")
    assert "DNS = 192.0.2.1, home\nExcludedApplications = a.b\n" in interface
    assert "AllowedIPs = 192.0.2.0/24, 10.0.0.0/8\n" in peer
    file.write_text(f"{lines}AllowedIPs = 192.0.2.0/24,\n    10.0.0.0/8\n")
    with pytest.raises(PiclusterError, match=r"line 8 of device\.conf is not a setting"):
        configuration_of(file)
