"""The real Podman takes the words for keys that Docker takes together."""

import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.inventory.files import read_inventory
from picluster.runtime.rules.podman_arguments import build_arguments
from picluster.services.containers.podman_command import build_podman_settings
from tests.apps.compose.generated_apps import write_app
from tests.apps.compose.test_as_with_docker import desk_with
from tests.podman import own_podman

TOGETHER = (
    "ipc: host, shm_size: 1g",
    "ipc: none, shm_size: 1g",
    "uts: host",
    "network_mode: none, dns: 192.0.2.1, dns_search: lan, dns_opt: ['ndots:1']",
    "network_mode: host, mac_address: '02:00:00:00:00:01'",
    "cap_add: [CHOWN], cap_drop: [cap_chown]",
    "cap_add: [ALL, KILL], cap_drop: [ALL, KILL]",
)
NEEDS_A_NODE = ("--volume", "--mount", "--device", "--env-file", "--hooks-dir", "--log-", "--init", "--detach", "$")


@pytest.mark.slow
@pytest.mark.needs("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list")
def test_podman_creates_each_container(tmp_path_factory):
    folder = tmp_path_factory.mktemp("apps")
    services = [desk_with(folder, keys).services()["news-web"] for keys in TOGETHER]
    services += [service for seed in range(12) for service in read_inventory(write_app(folder, seed)).services]
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        image = podman.image()
        for service in services:
            container = replace(service.container, user="", command=("true",))
            words = build_arguments(build_podman_settings(service, container, image, (), ""))
            assert podman.run("podman", "create", *(word for word in words if not word.startswith(NEEDS_A_NODE)))


@pytest.mark.parametrize(
    ("keys", "word"),
    [
        ("privileged: false", "--device=/dev/ttyUSB0:/dev/zigbee"),
        ("privileged: true", "--mount=type=bind,source=/dev/ttyUSB0,destination=/dev/zigbee"),
        ("privileged: true, volumes: ['/dev:/dev']", "--device=/dev/ttyUSB0:/dev/zigbee"),
    ],
)
def test_a_device_gets_its_other_name(tmp_path, keys, word):
    service = desk_with(tmp_path, f"devices: ['/dev/ttyUSB0:/dev/zigbee'], {keys}").services()["news-web"]
    arguments = build_arguments(build_podman_settings(service, service.container, "id", (), ""))
    assert [given for given in arguments if "zigbee" in given] == [word]
