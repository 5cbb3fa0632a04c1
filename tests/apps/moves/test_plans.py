"""What a move decides before it touches anything."""

import pytest

from picluster.apps.moves.folder_matching import choose_copies
from picluster.apps.moves.projects import OldContainer, OldMount, OldProject, parse_docker_projects
from picluster.core.placement import estimate_loads, rank_nodes
from picluster.errors import PiclusterError
from picluster.inventory.apps import Weight, apps_of
from picluster.inventory.files import read_inventory
from tests.apps.compose.test_apps import Desk


def container(part, *mounts, image="a", settings=""):
    seen = tuple(OldMount(source, target, source.startswith("/docker"), True) for source, target in mounts)
    return OldContainer(part, part, part, image, "1", True, False, "always", seen, (), settings)


WEB = container("web", ("/n/data", "/data"), ("/n/data/icons", "/icons"), ("/docker/1", "/cache"), ("/docker/2", "/data/db"))
DB = container("db", ("/docker/db", "/var/lib/postgresql/data"), ("/etc/localtime", "/etc/localtime"))


def pairs(tmp_path, *containers, keys=""):
    inventory = read_inventory(Desk(tmp_path).keys(f'from = "me@old"\n{keys}').path)
    assert all(service.is_held for service in inventory.services)
    [copied] = choose_copies(
        inventory, [(apps_of(inventory)["news"], OldProject("news", "/n", (), containers))], {}
    ).values()
    return {pair.folder: pair.source for pair in copied}


def test_each_folder_comes_from_where_its_container_saw_it(tmp_path):
    wanted = {"data": "/n/data", "data/db": "/docker/2", "web/cache": "/docker/1"}
    assert pairs(tmp_path, WEB, DB) == wanted | {"db": "/docker/db"}
    assert pairs(tmp_path, WEB, keys='without = ["db"]') == wanted


def test_a_container_that_is_gone_has_unknown_data(tmp_path):
    with pytest.raises(PiclusterError, match="no container for db"):
        pairs(tmp_path, WEB)


def test_a_volume_of_another_driver_is_refused(tmp_path):
    mount = {
        "Type": "volume",
        "Name": "db",
        "Driver": "rclone",
        "Source": "",
        "Destination": DB.mounts[0].target,
        "RW": True,
    }
    answer = {
        **dict.fromkeys(("Id", "Name", "Image", "Created"), "db"),
        "Config": {"Image": "a", "Labels": {"com.docker.compose.service": "db"}},
        "State": {"Running": True, "Restarting": False, "ExitCode": 0},
        "HostConfig": {"RestartPolicy": {"Name": "no"}},
        "Mounts": [mount],
    }
    [project] = parse_docker_projects([answer], {})
    with pytest.raises(PiclusterError, match="from the driver rclone only while the container is running"):
        pairs(tmp_path, WEB, *project.containers)


def test_a_volume_that_is_bound_to_a_folder_of_the_system_gets_a_warning(tmp_path):
    volumes = "volumes: {data: {driver_opts: {type: none, o: bind, device: /srv}}}"
    desk = Desk(tmp_path).write({"news/compose.yml": f"services: {{web: {{image: a, volumes: ['data:/d']}}}}\n{volumes}"})
    weight, note = apps_of(read_inventory(desk.path))["news"].heaviest
    assert weight is Weight.LOSES_DATA
    assert "/srv is local to whichever node runs the service" in note


def test_the_next_app_gets_the_pi_with_the_most_memory_and_room_left(tmp_path):
    wiki = '[apps.wiki]\ncompose = "news"\naddress = "192.168.1.61"\nnodes = ["pi3", "pi1"]\n'
    inventory = read_inventory(Desk(tmp_path).keys(wiki).path)
    assert rank_nodes(estimate_loads(inventory, {}))[:2] == ["pi2", "pi3"]
