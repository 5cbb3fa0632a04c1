"""Services in containers, their ports and their data: what they become, and what is said of each mistake."""

from unittest.mock import ANY

import pytest

from picluster.core.model.containers import MOUNTS, Container, Layer, Mount, Port, Volume
from picluster.errors import InventoryError
from picluster.inventory import load

STACK = """\
[cluster]
name = "home"
[nodes.pi1]
[nodes.pi2]
[nodes.nas]
role = "witness"
[addresses.home]
address = "192.168.1.54"
[volumes.home]
nodes = ["pi1"]
"""


def services(text):
    return load(STACK + text, "home.toml").services


def mistakes(text):
    with pytest.raises(InventoryError) as caught:
        load(STACK + text, "home.toml")
    return [(mistake.key, f"{mistake.wrong}. {mistake.fix}") for mistake in caught.value.mistakes]


def test_all_of_a_container():
    text = """\
[services.home]
image = "ghcr.io/home-assistant/home-assistant:2026.12"
address = "home"
command = ["run"]
ports = ["80:8123", "53/udp"]
environment = { TZ = "Europe/Berlin" }
volumes = ["home:/config", "/etc/localtime:/etc/localtime:ro"]
files = { "/config/http.yaml" = "home/http.yaml" }
options = ["--cap-add=NET_ADMIN"]
"""
    (service,) = services(text)
    assert service.unit == "container-home.service"
    assert service.ports == (Port(80, 8123), Port(53, 53, "udp"))
    assert service.volumes == (Volume("home", "/srv/home", ("pi1",)),)
    assert service.container == Container(
        "ghcr.io/home-assistant/home-assistant:2026.12",
        ("run",),
        environment=(("TZ", "Europe/Berlin"),),
        mounts=(
            Mount("/srv/home", "/config"),
            Mount("/etc/localtime", "/etc/localtime", read_only=True),
            Mount(f"{MOUNTS}/home/config/http.yaml", "/config/http.yaml", read_only=True),
        ),
        added_capabilities=("NET_ADMIN",),
        layer=Layer("", "/var/lib/containers/picluster-layers/home", ANY),
    )
    assert service.describe_missing_data("pi1") == ""
    assert service.describe_missing_data("pi2") == "its data is only on pi1"


@pytest.mark.parametrize(
    ("written", "whole"),
    [
        ("eclipse-mosquitto", "docker.io/library/eclipse-mosquitto"),
        ("koenkk/zigbee2mqtt:2", "docker.io/koenkk/zigbee2mqtt:2"),
        ("localhost/mine:1", "localhost/mine:1"),
        ("nas:5000/mine", "nas:5000/mine"),
        (f"quay.io/a/b:1@sha256:{'0' * 64}", f"quay.io/a/b:1@sha256:{'0' * 64}"),
    ],
)
def test_an_image_without_a_registry_is_one_of_docker_hub(written, whole):
    (service,) = services(f'[services.x]\nimage = "{written}"\nrun = "everywhere"\n')
    assert service.container.image == whole


@pytest.mark.parametrize(
    ("text", "key", "says"),
    [
        ('image = "Mine:1"', "image", "is not an image"),
        ('image = "a"\nunit = "a"', "unit", "gets its own unit"),
        ('unit = "a"\nnetwork = "host"', "network", "only to containers"),
        ('image = "a"\nnetwork = "none"', "network", '"bridge"'),
        ('image = "a"\nports = ["80:80:80"]', "ports", '"8080:80"'),
        ('image = "a"\nports = ["70000"]', "ports", "is not a port"),
        ('image = "a"\nnetwork = "host"\nports = ["8080:80"]', "ports", 'Write "80"'),
        ('unit = "a"\nports = ["8080:80"]', "ports", 'Write "80"'),
        ('image = "a"\nvolumes = ["hoem:/config"]', "volumes", 'Perhaps you mean "home"'),
        ('image = "a"\nvolumes = ["home:config"]', "volumes", "home:/config"),
        ('image = "a"\nvolumes = ["/a/../b:/b"]', "volumes", "is not a path"),
        ('image = "a"\nvolumes = ["home/../etc:/b"]', "volumes", "is not a folder"),
        ('image = "a"\noneshot = true\nready = ["true"]', "ready", "a oneshot container exits"),
        ('unit = "a"\noneshot = true', "oneshot", "only to containers"),
        ('image = "a"\nenvironment = { "A B" = "1" }', "environment", "letters, digits"),
    ],
)
def test_each_mistake_is_named_with_its_fix(text, key, says):
    [(found, words)] = mistakes(f'[services.x]\n{text}\naddress = "home"\n')
    assert found == f"services.x.{key}"
    assert says in words


@pytest.mark.parametrize(
    ("text", "key", "says"),
    [
        ("[volumes.a]\n", "volumes.a.nodes", 'nodes = ["pi1"]'),
        ("[volumes.a]\nnodes = []\n", "volumes.a.nodes", "empty"),
        ('[volumes.a]\nnodes = ["nas"]\n', "volumes.a.nodes", "not a node that runs services"),
        ('[volumes.a]\nnodes = ["pi1"]\npath = "data"\n', "volumes.a.path", '"/srv/a"'),
        ('[volumes.a]\nnodes = ["pi1"]\npath = "/srv/home"\n', "volumes.a.path", "already the path of home"),
    ],
)
def test_each_mistake_of_a_volume_is_named(text, key, says):
    [(found, words)] = mistakes(text)
    assert found == key
    assert says in words


def test_a_service_that_runs_once_has_its_data_on_one_node():
    both = '[volumes.x]\nnodes = ["pi1", "pi2"]\n[services.x]\nimage = "a"\nvolumes = ["x:/data"]\n'
    [(key, words)] = mistakes(f'{both}address = "home"\n')
    assert key == "services.x.volumes"
    assert "different data on each of pi1, pi2" in words
    (service,) = services(f'{both}run = "everywhere"\n')
    assert not service.describe_missing_data("pi2")


def test_its_data_is_where_its_address_can_be():
    text = """\
[addresses.far]
address = "192.168.1.55"
candidates = ["pi2"]
[services.x]
image = "a"
address = "far"
volumes = ["home:/data"]
"""
    [(key, words)] = mistakes(text)
    assert key == "services.x.volumes"
    assert "can run on pi2, but its data is on pi1" in words


def test_two_services_that_want_one_port_on_a_node_are_refused_by_name():
    text = """\
[services.door]
unit = "haproxy"
address = "home"
ports = ["80", "443"]
[services.names]
image = "pihole/pihole"
address = "home"
ports = ["53/udp", "80"]
"""
    [(key, words)] = mistakes(text)
    assert key == "services.names.ports"
    assert "names and door both need port 80 on pi1" in words
    assert len(services(text.replace('"80"]', '"8080:80"]'))) == 2


def test_ports_may_be_alike_where_the_services_never_meet():
    apart = """\
[volumes.other]
nodes = ["pi2"]
[services.a]
image = "a"
address = "home"
volumes = ["home:/data"]
ports = ["80"]
[services.b]
image = "b"
address = "home"
volumes = ["other:/data"]
ports = ["80"]
"""
    assert len(services(apart)) == 2


COPIED = '[volumes.x]\nnodes = ["pi1", "pi2"]\nkeep = "2 min"\nsize_mb = 200\n'


def test_a_copied_volume_moves_with_its_service():
    (service,) = services(f'{COPIED}[services.x]\nunit = "x"\naddress = "home"\nvolumes = ["x"]\n')
    assert service.volumes == (Volume("x", "/srv/x", ("pi1", "pi2"), copy_s=120, size_mb=200),)


def test_services_of_one_address_share_a_copied_volume():
    both = "".join(f'[services.{name}]\nunit = "{name}"\naddress = "home"\nvolumes = ["x"]\n' for name in "ab")
    assert [one.volumes[0].name for one in services(COPIED + both)] == ["x", "x"]


def test_a_volume_may_be_on_a_disk():
    service = '[services.x]\nunit = "x"\naddress = "home"\nvolumes = ["x"]\n'
    (copied,) = services(f'{COPIED}disks = {{ pi2 = "S5SX" }}\n{service}')
    assert [copied.volumes[0].disk_on(node) for node in ("pi1", "pi2")] == ["", "S5SX"]
    (alone,) = services(f'[volumes.x]\nnodes = ["pi1"]\ndisks = {{ pi1 = "S5SX" }}\n{service}')
    assert alone.volumes[0].is_copied, "it is mounted when its service starts"


@pytest.mark.parametrize(
    ("text", "key", "says"),
    [
        (f'{COPIED}disks = {{ pi3 = "S5" }}\n', "volumes.x.disks", "not a node of this volume"),
        (f'{COPIED}disks = {{ pi1 = "/dev/sda" }}\n', "volumes.x.disks", "lsblk -do SIZE,MODEL,SERIAL"),
        ('[volumes.x]\nnodes = ["pi1", "pi2"]\ndisks = { pi1 = "S5" }\n', "volumes.x.disks", "only one node"),
        (COPIED.replace("2 min", "1 s"), "volumes.x.keep", "from 4 s to 24 h"),
        (COPIED.replace("2 min", "often"), "volumes.x.keep", '"10 s"'),
        (f'{COPIED}[services.x]\nunit = "x"\nrun = "everywhere"\nvolumes = ["x"]\n', "services.x.volumes", "Delete keep"),
        (
            f'{COPIED}[addresses.other]\naddress = "192.168.1.55"\n'
            '[services.x]\nunit = "x"\naddress = "home"\nvolumes = ["x"]\n'
            '[services.y]\nunit = "y"\naddress = "other"\nvolumes = ["x"]\n',
            "services.y.volumes",
            "x uses x too, but has a different address, so it may run on another node",
        ),
    ],
)
def test_what_cannot_be_copied_is_said(text, key, says):
    [(found, words)] = mistakes(text)
    assert found == key
    assert says in words
