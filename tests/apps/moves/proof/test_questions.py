"""What the proof of a move asks, and what it leaves out because the owner was told."""

from dataclasses import replace

from picluster.apps.moves.projects import OldNetwork, OldProject
from picluster.apps.moves.proof.comparison import ProofResult
from picluster.apps.moves.proof.observation import ContainerView, Endpoint, InsideView, Observation, Part
from picluster.apps.moves.proof.questions import Machine, Move, MovingPart
from picluster.apps.routes.route import Route
from picluster.core.model.containers import Port
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory
from tests.apps.compose.test_apps import Desk
from tests.apps.moves.test_plans import container

WEB = Part("news", "web")
DB = Part("news", "db")
CONTAINERS = (
    replace(container("web", ("/n/data", "/data"), settings="CACHE=cache:6379\nNAME=mail"), ports=(Port(8000, 8080),)),
    container("db", ("/docker/db", "/var/lib/postgresql/data"), ("/etc/localtime", "/etc/localtime")),
    container("proxy", image="traefik:3"),
    *(
        replace(container(name), networks=(OldNetwork("shared", (name,), f"172.18.0.{number}"),))
        for number, name in enumerate(("broker", "cache", "mail"), 2)
    ),
)
OF_NEWS = Route("news.home", projects=frozenset({"news"}))
ROUTES = (OF_NEWS, replace(OF_NEWS, path="/admin"), replace(OF_NEWS, name="closed.home"), Route("nas.home"), Route("b.home"))
SITES = """
[addresses.door]
address = "192.168.1.70"
[sites]
address = "door"
"news.home" = { service = "news/web", port = 80 }
"news.home/admin" = { service = "news/web", port = 80, allow = ["reserved"] }
"added.home" = { service = "news/web", port = 80 }
"nas.home" = { to = "192.168.1.20:5000" }
"""


def listen(*ports, connections=()):
    listening = frozenset((port, "tcp") for port in ports)
    return ContainerView(works=True, inside=InsideView(60.0, listening=listening, connections=frozenset(connections)))


CONNECTIONS = (Endpoint("172.18.0.2", 1883), Endpoint("192.168.1.9", 8086), Endpoint("203.0.113.1", 443))
FIRST_LOOK = Observation({WEB: listen(8080, 9999, connections=CONNECTIONS), DB: listen(5432, 40_000)})


def plan_move(folder, keys="", *, is_node=False, to_docker=False, address="192.168.1.9"):
    inventory = read_inventory(Desk(folder).keys(f'from = "me@old"\n{keys}{SITES}').path)
    app = apps_of(inventory)["news"]
    project = OldProject("news", "/n", (), CONTAINERS)
    machine = Machine("old", address, is_node, [project], ROUTES)
    services = {service.name: service for service in inventory.services}
    parts = {
        part: MovingPart(app, services[app.parts[part.name]], project.container_of(part.name), machine) for part in (WEB, DB)
    }
    return Move(inventory, parts, to_docker)


def list_plain_entrances(move):
    entrances = (entrance for entrance in move.choose_questions(FIRST_LOOK).entrances if entrance.scheme == "http")
    return {f"{entrance.name} {entrance.old} {entrance.new} {entrance.needs_switch_of}".strip() for entrance in entrances}


def test_links_are_those_of_the_app_its_settings_and_its_connections(tmp_path):
    parts = plan_move(tmp_path).choose_questions(FIRST_LOOK).parts
    assert " ".join(map(str, parts[WEB].links)) == "192.168.1.9:8086 broker broker:1883 cache cache:6379 db db:5432"
    assert " ".join(map(str, parts[DB].links)) == "web web:8080"


def test_mounts_of_the_system_and_of_a_part_without_its_data_are_left_out(tmp_path):
    assert plan_move(tmp_path).choose_questions(FIRST_LOOK).parts[DB].mounts == ("/var/lib/postgresql/data",)
    questions = plan_move(tmp_path, 'without = ["db"]').choose_questions(FIRST_LOOK)
    assert (questions.parts[WEB].mounts, questions.parts[DB].mounts, questions.apps_without_data) == (
        ("/data",),
        (),
        {"news"},
    )


def test_only_routes_that_become_open_sites_are_asked(tmp_path):
    of_any_machine = {"192.168.1.9:8000 192.168.1.60:80", "news.home 192.168.1.9:80 192.168.1.70:80"}
    assert list_plain_entrances(plan_move(tmp_path)) == of_any_machine
    assert {entrance.path for entrance in plan_move(tmp_path).choose_questions(FIRST_LOOK).entrances} == {"/"}
    assert list_plain_entrances(plan_move(tmp_path, is_node=True)) - of_any_machine == {
        "news.home 192.168.1.9:80 192.168.1.9:80 old",
        "nas.home 192.168.1.9:80 192.168.1.9:80 old",
        "nas.home 192.168.1.9:80 192.168.1.70:80 old",
    }


def test_an_export_asks_the_other_way_round_and_names_a_site_without_a_route(tmp_path):
    move = plan_move(tmp_path, to_docker=True)
    assert list_plain_entrances(move) == {"192.168.1.60:80 192.168.1.9:8000", "news.home 192.168.1.70:80 192.168.1.9:80"}
    assert [finding.subject for finding in move.list_unprovable_routes()] == ["added.home"]
    assert list(plan_move(tmp_path).list_unprovable_routes()) == []


def test_a_closed_route_is_no_difference_but_is_named(tmp_path):
    verdict = ProofResult(closed_routes=plan_move(tmp_path).list_closed_routes())
    assert not verdict.differences
    assert not verdict.doubts
    assert verdict.describe("news").endswith(", but closed.home and news.home/admin stay closed")
    assert plan_move(tmp_path, to_docker=True).list_closed_routes() == {}


def test_a_machine_behind_a_tunnel_is_only_observed_from_within(tmp_path):
    move = plan_move(tmp_path, address="")
    questions = move.choose_questions(FIRST_LOOK)
    assert (questions.entrances, questions.parts[WEB].ports) == ((), {(8080, "tcp")})
    assert [finding.subject for finding in move.list_unprovable_routes()] == ["news.home"]


def test_every_port_of_a_container_is_compared(tmp_path):
    ports = range(5000, 5040)
    parts = plan_move(tmp_path).choose_questions(Observation({WEB: listen(8080), DB: listen(*ports)})).parts
    assert {link.port for link in parts[WEB].links if link.host == "db"} == {0, *ports}
