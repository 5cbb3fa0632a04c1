"""What `services add` says about a folder with several projects."""

from itertools import permutations

import pytest

from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import Desk


@pytest.fixture
def add(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)

    def add_projects(projects, more=""):
        """Return the output, and the address of each service."""
        files = {f"stacks/{name}/compose.yml": f"services: {{{keys}}}\n{more}" for name, keys in projects.items()}
        desk = Desk(tmp_path).write({"home.toml": HOME, **files})
        assert main(["services", "add", "./stacks", "--yes"]) == 0
        services = read_inventory(desk.path).services
        return " ".join(capsys.readouterr().out.split()), {service.name: service.address for service in services}

    return add_projects


def serve(folder, *ports):
    return f"web: {{image: web, ports: {[f'{port}:{port}' for port in ports]}, volumes: ['{folder}:/data']}}"


def test_the_mount_that_ties_two_folders_together_is_named(add):
    said, addresses = add({"a": serve("/opt/apps/a", 81), "b": serve("/opt/apps", 82), "c": serve("/opt/apps/c", 83)})
    for name in "ac":
        assert f"/opt/apps/{name} is still shared with b, which mounts all of /opt/apps," in said
    assert len(set(addresses.values())) == 1


@pytest.mark.parametrize(("outer", "first", "second"), list(permutations("abc"))[::2])
def test_apps_in_two_subfolders_share_nothing_without_the_app_that_mounts_both(add, outer, first, second):
    projects = {outer: serve("/opt/apps", 81, 82), first: serve("/opt/apps/1", 81), second: serve("/opt/apps/2", 82)}
    said, addresses = add(projects)
    assert len(set(addresses.values())) == 3
    assert "still shared" not in said
    assert f"of {first} because both would need port 82" not in said
    assert f"of {second} because both would need port 81" not in said


def test_projects_are_found_in_groups(add):
    projects = {"media/player": serve("./a", 81), "media/db": serve("./a", 82), "office/db": serve("./a", 83)}
    assert set(add(projects | {".old/db": serve("./a", 84)})[1]) == {"player-web", "media-db-web", "office-db-web"}


@pytest.mark.parametrize(("host", "stays"), [("api", False), ("192.168.1.9", True)])
def test_a_tool_that_calls_the_socket_proxy_of_another_project_is_skipped(add, host, stays):
    tool = f"logs: {{image: amir20/dozzle, environment: ['DOCKER_HOST=tcp://{host}:2375'], networks: [api]}}"
    said, addresses = add({"a": f"{serve('./a', 81)}, {tool}"}, "networks: {api: {external: true}}")
    assert ("a-logs" in addresses, "logs is skipped" in said) == (stays, not stays)


@pytest.mark.parametrize(
    ("mounts", "words", "is_said"),
    [
        (["/run/docker.sock:/s:ro"], "replace this mount", True),
        (["/run/docker.sock:/s:ro", "/run/podman/podman.sock:/s"], "no Docker socket", False),
        (["/opt/none/query.log:/query.log"], "so it is not replicated", True),
    ],
)
def test_the_advice_on_a_mount_fits_it(add, mounts, words, is_said):
    assert (words in add({"a": f"web: {{image: web, ports: [80], volumes: {mounts}}}"})[0]) is is_said
