"""`picluster services add FOLDER`, `remove`, and the last line of `check`."""

import pytest

from picluster.backup.commands.chosen_services import resolve_backup_services
from picluster.cli.main import main
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ServiceNodeView, ServiceView
from picluster.core.texts.app_rows import list_app_rows
from picluster.inventory.apps import services_named
from picluster.inventory.files import read_inventory
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import NEWS, Desk

pytestmark = pytest.mark.slow

ADD = ["services", "add", "news", "--yes", "--set", "address=192.168.1.60"]
RUNNING = ServiceState.RUNNING
WEB = '[addresses.web]\naddress = "192.168.1.200"\n'


@pytest.fixture
def desk(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Desk(tmp_path).write({"home.toml": HOME + WEB})


def last_line(capsys, *words):
    assert main(words) == 0
    return capsys.readouterr().out.splitlines()[-1]


def test_an_app_is_added_and_removed(desk, capsys):
    with desk.write({"news/data/big": ""}).folder.joinpath("news/data/big").open("wb") as file:
        file.truncate(2_000_000_000)
    assert (
        last_line(capsys, *ADD)
        == last_line(capsys, "check")
        == "✓ news can fail over, and loses about the last 60 s of its changes."
    )
    assert "size" not in desk.path.read_text()
    assert main(ADD) == 2
    assert "After editing its Compose file, run picluster up" in capsys.readouterr().err
    assert main(["services", "remove", "news/db", "--yes"]) == 2
    assert main(["services", "remove", "news", "--yes"]) == 0
    assert "The data of news stays on pi1 and pi2" in capsys.readouterr().out
    assert desk.path.read_text() == f'{HOME}\n[backup]\nto = "pi3"\n{WEB}', "its backups can still be listed"


@pytest.mark.parametrize(
    ("words", "compose", "cause"),
    [
        (["--set", "nodes=pi1"], NEWS, "its data is only on pi1. Add a second node to `nodes` in [apps.news]."),
        (
            [],
            "services: {news: {image: 'postgres:17', read_only: true}}",
            "the database news has no volume, so it would start empty. Give it one.",
        ),
    ],
)
def test_the_last_line_says_why_it_would_not_survive(desk, capsys, words, compose, cause):
    desk.write({"news/compose.yml": compose})
    assert last_line(capsys, *ADD, *words) == last_line(capsys, "check") == f"! news does not survive a dead Pi: {cause}"


@pytest.mark.parametrize(
    ("services", "begins"),
    [
        ("news: {image: a, ports: [80]}", "✓ news can fail over, and loses about the last 60 s of its changes."),
        ("news: {image: a, network_mode: host}", "✓ news can fail over, and loses about the last 60 s of its changes."),
        (
            "news: {image: a, ports: ['7000-7100:7000-7100']}",
            "✓ news can fail over, and loses about the last 60 s of its changes.",
        ),
        (
            "news: {image: homepage, ports: [80], read_only: true, volumes: ['/run/docker.sock:/s']}",
            "✓ news can fail over.",
        ),
        ("news: {image: a}", "✓ news can fail over"),
        ("news: {image: a, ports: ['127.0.0.1:80:80']}", "✓ news can fail over"),
        ("news: {image: a, volumes: ['/home/pi:/data']}", "! news does not survive a dead Pi: /home/pi is local to"),
        ("news: {image: a, ports: [80], volumes: ['/opt/a.db:/a.db']}", "! news does not survive a dead Pi: /opt/a.db"),
        ("app: {build: .}, db: {image: a, volumes: ['/root:/d']}", "! news does not work on these Pis: app cannot be built"),
    ],
)
def test_the_last_line_follows_from_the_heaviest_note(desk, capsys, services, begins):
    desk.write({"news/compose.yml": f"services: {{{services}}}"})
    assert (line := last_line(capsys, *ADD)).startswith(begins)
    assert last_line(capsys, "check") == line


def test_add_says_how_a_folder_of_settings_and_its_edits_arrive(desk, capsys):
    file = "services: {news: {image: a, ports: [80], volumes: ['./conf.d:/etc/conf.d:ro']}}"
    desk.write({"news/compose.yml": file, "news/conf.d/site.conf": "title = Home"})
    assert main(ADD) == 0
    assert "news/conf.d: the Pis get a copy of it. After you edit it on this computer, run" in capsys.readouterr().out


def test_a_volume_leaves_the_free_space_that_its_program_demands(desk, capsys):
    desk.write({"news/compose.yml": "services: {news: {image: jellyfin/jellyfin, ports: [80], volumes: ['./data:/d']}}"})
    assert last_line(capsys, *ADD).startswith("✓")
    desk.write({"home.toml": desk.path.read_text().replace("keep =", 'size = "2 GB"\nkeep =')})
    assert "will not start with less than 2.1 GB free. Set a larger size in [apps.news]" in last_line(capsys, "check")


def test_a_named_share_is_left_and_a_name_of_traefik_becomes_a_site(desk):
    mounts = ["/mnt/nas/a:/a", "/mnt/docker/media:/b"]
    labels = "['traefik.http.routers.a.rule=Host(`news.home`)', traefik.http.services.a.loadbalancer.server.port=8080]"
    desk.write({"news/compose.override.yml": f"services: {{web: {{labels: {labels}, volumes: {mounts}}}}}"})
    assert main([*ADD, "--set=shares=/mnt/nas", "--set=site=news.home"]) == 0
    web = desk.services()["news-web"]
    assert (web.sites, web.container.shares) == (("http://news.home/",), ("/mnt/nas/a",))
    (desk.folder / "news/compose.yml").unlink()
    assert main(["services", "remove", "news", "--yes"]) == 0
    assert read_inventory(desk.path).services == ()


def test_a_container_behind_a_middleware_is_not_opened(desk, capsys):
    labels = "traefik.http.routers.a.rule: Host(`a.home`), traefik.http.routers.a.middlewares: login"
    port = "traefik.http.services.a.loadbalancer.server.port: 80"
    desk.write({"news/compose.yml": f"services: {{news: {{image: a, labels: {{{labels}, {port}}}}}}}"})
    assert main(ADD) == 0
    assert desk.services()["news"].ports == ()
    assert "a.home cannot become a site because the middleware login may require" in capsys.readouterr().out


def test_imported_services_become_an_app_with_their_names_and_volumes(desk):
    assert main(["services", "import", *ADD[2:], "--set", "node=pi2"]) == 0
    before = {name: (desk.mounts(name), service.mounted_volumes) for name, service in desk.services().items()}
    assert main(["services", "add", "news", "--yes"]) == 0
    assert {name: (desk.mounts(name), service.mounted_volumes) for name, service in desk.services().items()} == before
    assert {service.app for service in desk.services().values()} == {"news"}


def test_a_service_leaves_with_its_address_and_volume_unless_another_needs_it(desk, capsys):
    notes = '[services.notes]\nimage = "a"\naddress = "notes"\nvolumes = ["notes"]\n'
    own = '[addresses.notes]\naddress = "192.168.1.9"\n[volumes.notes]\nnodes = ["pi3"]\n'
    desk.write({"home.toml": f'{HOME}{WEB}{notes}{own}[services.other]\nunit = "b"\naddress = "web"\nafter = ["notes"]\n'})
    assert main(["services", "remove", "notes", "--yes"]) == 2
    assert "nothing was removed" in capsys.readouterr().err
    assert [main(["services", "remove", name, "--yes"]) for name in ("other", "notes")] == [0, 0]
    assert "The data of notes stays on pi3, in /srv/notes." in capsys.readouterr().out
    assert desk.path.read_text() == HOME + WEB


def test_the_list_has_one_entry_for_an_app_until_a_container_fails(desk):
    assert main(ADD) == 0

    def names(state):
        reports = {part: (ServiceNodeView("pi1", state if part.ports else RUNNING),) for part in desk.services().values()}
        views = [ServiceView(part.name, part.unit, part.run, part.address, reports[part], app=part.app) for part in reports]
        return [name for name, _ in list_app_rows(views)]

    assert (names(RUNNING), names(ServiceState.UNHEALTHY)) == (["news"], ["news/web", "news/db"])


def test_a_tool_for_docker_is_not_said_to_survive(desk, capsys):
    file = "services: {news: {image: portainer-ce, ports: [9000], volumes: ['/run/docker.sock:/var/run/docker.sock']}}"
    desk.write({"news/compose.yml": file})
    assert last_line(capsys, *ADD).startswith("! news does not work on these Pis: portainer-ce needs Docker's socket")
    own = '[apps.news.services.news]\nvolumes = ["/run/podman/podman.sock:/var/run/docker.sock"]'
    desk.write({"home.toml": desk.path.read_text() + own})
    assert last_line(capsys, "check").startswith("✓ news can fail over, and loses")


def test_a_container_with_the_name_of_a_role_gives_the_app_that_of_its_folder(desk):
    desk.write({"news/compose.yml": "services: {app: {image: a}}"})
    assert (main(ADD), list(desk.services())) == (0, ["news-app"])


@pytest.mark.parametrize("address", ["192.168.1.60", "192.168.1.200"])
def test_a_service_that_was_imported_under_another_name_keeps_that_and_so_its_backups(desk, capsys, address):
    desk.write({"news/compose.yml": "services: {reader: {image: a, volumes: [./data:/data]}}"})
    assert main(["services", "import", "news", "--yes", "--set=name=feeds", f"--set=address={address}"]) == 0
    before = desk.mounts("feeds")
    assert main(["services", "add", "news", "--yes", "--set=address=192.168.1.61", "--dry-run"]) == 0
    assert "It starts without the data of feeds" in capsys.readouterr().out
    assert main(["services", "add", "news", "--yes", "--set=name=feeds"]) == 0
    [service] = services_named(read_inventory(desk.path), "feeds/reader")
    assert (service.name, service.app, desk.mounts("feeds")) == ("feeds", "feeds", before)


def test_an_app_with_the_volumes_of_an_import_is_backed_up_whole(desk):
    assert main(["services", "import", *ADD[2:]]) == main(["services", "add", "news", "--yes"]) == 0
    inventory = read_inventory(desk.path)
    [whole] = resolve_backup_services(inventory, ["news"])
    assert {*whole.volumes} == {volume for part in services_named(inventory, "news") for volume in part.volumes}
    assert len(whole.volumes) > 1


@pytest.mark.parametrize("address", ["192.168.1.60", "news"])
def test_an_app_at_the_address_of_another_gets_its_nodes_and_outlasts_it(desk, address):
    desk.write({"wiki/compose.yml": "services: {wiki: {image: a, volumes: [./data:/data]}}"})
    assert main(ADD) == main(["services", "add", "wiki", "--yes", f"--set=address={address}"]) == 0
    before = read_inventory(desk.path).configuration.find_address("news"), desk.services()["wiki"]
    assert before[1].volumes[0].nodes == ("pi1", "pi2")
    assert main(["services", "remove", "news", "--yes"]) == 0
    assert (read_inventory(desk.path).configuration.find_address("news"), *desk.services().values()) == before
