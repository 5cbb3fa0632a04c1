"""`picluster services add FOLDER`, `remove`, and the last line of `check`."""

from types import SimpleNamespace

import pytest

from picluster.cli.main import main
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ServiceNodeView, ServiceView
from picluster.inventory.files import read_inventory
from picluster.services.commands.services import entries_of
from tests.services.compose.folder import HOME
from tests.services.compose.test_apps import NEWS, Desk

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


def test_an_app_is_added_sized_by_its_data_and_removed(desk, capsys):
    with desk.write({"news/data/big": ""}).folder.joinpath("news/data/big").open("wb") as file:
        file.truncate(2_000_000_000)
    assert (
        last_line(capsys, *ADD)
        == last_line(capsys, "check")
        == "✓ news survives a dead Pi, and loses about the last 10 s of its changes."
    )
    assert desk.services()["news-db"].volumes[0].size_mb == 6_000
    assert main(ADD) == 2
    assert "After an edit of its Compose file, run picluster up" in capsys.readouterr().err
    assert main(["services", "remove", "news/db", "--yes"]) == 2
    assert main(["services", "remove", "news", "--yes"]) == 0
    assert "The data of news stays on pi1 and pi2" in capsys.readouterr().out
    assert desk.path.read_text() == HOME + WEB


@pytest.mark.parametrize(
    ("words", "compose", "cause"),
    [
        (["--set", "nodes=pi1"], NEWS, "its data is only on pi1. Add a second node to nodes in [apps.news]."),
        (
            [],
            "services: {news: {image: 'postgres:17'}}",
            "the database news has no volume, so it would start empty. Give it one.",
        ),
    ],
)
def test_the_last_line_says_why_it_would_not_survive(desk, capsys, words, compose, cause):
    desk.write({"news/compose.yml": compose})
    assert last_line(capsys, *ADD, *words) == last_line(capsys, "check") == f"! news does not survive a dead Pi: {cause}"


def test_a_share_is_recognised_and_a_name_of_traefik_becomes_a_site(desk):
    mounts = ["/mnt/nas/a:/a", "/mnt/docker/media:/b"]
    labels = "['traefik.http.routers.a.rule=Host(`news.home`)', traefik.http.services.a.loadbalancer.server.port=8080]"
    desk.write({"news/compose.override.yml": f"services: {{web: {{labels: {labels}, volumes: {mounts}}}}}"})
    assert main(ADD) == 0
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
    assert "no proxy reads its labels" in capsys.readouterr().out


def test_imported_services_become_an_app_with_their_names_and_volumes(desk):
    assert main(["services", "import", *ADD[2:], "--set", "node=pi2"]) == 0
    before = {name: (desk.mounts(name), service.volumes) for name, service in desk.services().items()}
    assert main(["services", "add", "news", "--yes"]) == 0
    assert {name: (desk.mounts(name), service.volumes) for name, service in desk.services().items()} == before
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
        views = tuple(
            ServiceView(
                one.name, one.unit, one.run, one.address, nodes=(ServiceNodeView("pi1", state if one.ports else RUNNING),)
            )
            for one in desk.services().values()
        )
        return [name for name, _ in entries_of(SimpleNamespace(services=views), desk.services())]

    assert (names(RUNNING), names(ServiceState.UNWELL)) == (["news"], ["news/web", "news/db"])
