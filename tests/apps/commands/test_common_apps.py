"""What `add` says about files in the shape that the makers of common apps publish."""

import pytest

from picluster.cli.main import main
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory
from picluster.services.containers.install import format_container_unit
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import Desk

WEB = "ports: ['8080:80'], restart: always"
STICK = "/dev/serial/by-id/usb-Zigbee_0123-if00"
PROXY = "networks: {proxy: {external: true}}"


@pytest.fixture
def add(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)

    def add(services, *answers, more="", code=0):
        Desk(tmp_path).write({"home.toml": HOME, "news/compose.yml": f"services: {{{services}}}\n{more}"})
        settings = (f"--set={answer}" for answer in ("address=192.168.1.60", "keep=60 s", "name=news", *answers))
        assert main(["services", "add", "news", "--yes", *settings]) == code
        return " ".join("".join(capsys.readouterr()).split())

    return add


@pytest.mark.parametrize(
    ("services", "more", "code", "said", "unsaid"),
    [
        ("a: {image: adguard/adguardhome, ports: ['53:53', '3000:3000']}", "", 0, "set it up at port 3000", "§"),
        (f"a: {{image: koenkk/zigbee2mqtt, {WEB}, devices: ['{STICK}:/dev/ttyACM0']}}", "", 0, f"only where {STICK}", "✓"),
        (
            f"a: {{image: paperless-ngx, {WEB}, environment: [PAPERLESS_OCR_LANGUAGES=tur]}}",
            "",
            0,
            "✓",
            "internet",
        ),
        (f"a: {{image: immich, {WEB}}}, b: {{image: valkey/valkey}}", "", 0, "✓", "--save"),
        (f"a: {{image: immich, {WEB}}}, b: {{image: redis, volumes: ['./r:/data']}}", "", 0, "--save 60 1", "§"),
        (
            f"a: {{image: portainer/agent, {WEB}, volumes: ['/var/run/docker.sock:/var/run/docker.sock']}}",
            "",
            0,
            "watch",
            "✓",
        ),
        ("a: {image: links, networks: [proxy]}", PROXY, 0, "shared network proxy", "add the proxy"),
        (
            "a: {image: a, ports: ['10.1.1.1:80:80', '81:81']}, b: {image: b, ports: ['10.1.1.2:80:80']}",
            "",
            0,
            "both use",
            "✓",
        ),
        ("a: {image: dns, ports: ['10.1.1.1:53:53/udp']}", "", 0, "from other machines, remove 10.1.1.1", "sites"),
        ("a: {image: links}", "", 0, "no port open to your network", "proxy"),
        ("a: {build: ., networks: [proxy]}", PROXY, 0, "Dockerfile does not exist", "do not resolve"),
        (f"a: {{image: pad, {WEB}, env_file: /opt/none/pad.env}}", "", 2, "use only its file name", "next to"),
    ],
)
def test_add_says_what_applies_and_nothing_else(add, services, more, code, said, unsaid):
    text = add(services, more=more, code=code)
    assert said in text
    assert unsaid not in text


def test_no_site_is_advised_where_one_is_added(add):
    vault = "a: {image: vaultwarden/server, ports: ['127.0.0.1:8000:80']}"
    assert "docs sites" in add(vault)
    assert "docs sites" not in add(vault, "site=vault.home", "port=8000")


def test_a_secret_of_several_lines_is_in_no_unit(add, tmp_path):
    add(f'a: {{image: updater, {WEB}, environment: {{PRIVATE_KEY: "open\\n\\"sesame\\"\\n"}}}}')
    inventory = read_inventory(tmp_path / "home.toml")
    [service] = inventory.services
    unit = format_container_unit(service, service.container, "0" * 64)
    assert ('["PRIVATE_KEY", null]' in unit, "sesame" in unit, "EnvironmentFile=" in unit) == (True, False, True)
    assert list(apps_of(inventory)["news"].secrets.values()) == ['PRIVATE_KEY="open\n\\"sesame\\"\n"\n']
