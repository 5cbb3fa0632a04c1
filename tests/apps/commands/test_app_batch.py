"""Many apps get the same plan as if each were added to the whole inventory, in a time that grows with their number."""

import json
import random

import pytest

from picluster.apps.compose.project import ComposeProject
from picluster.apps.moves.commands.survey import FolderSurvey
from picluster.apps.moves.commands.survey_report import describe_added_apps, describe_proposal
from tests.apps.compose.folder import HOME
from tests.support.seeds import seeds


@pytest.fixture(autouse=True)
def _no_network(monkeypatch):
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)


TRAEFIK = {"image": "traefik", "command": "--providers.docker", "ports": ["80:80"], "volumes": ["/run/docker.sock:/s"]}


def survey(folder, services_by_app):
    has_routes = any(service.get("labels") for service in services_by_app.values())
    for name, service in (services_by_app | ({"traefik": TRAEFIK} if has_routes else {})).items():
        (folder / "stacks" / name).mkdir(parents=True)
        content = {"services": {name: service}, "networks": {"front": {"external": True}}}
        (folder / "stacks" / name / "compose.yml").write_text(json.dumps(content))
    return FolderSurvey(folder / "home.toml", HOME, {}, folder / "stacks")


def route(name, host, path=""):
    rule = f"Host(`{host}`)" + f" && PathPrefix(`{path}`)" * bool(path)
    return {f"traefik.http.routers.{name}.rule": rule, f"traefik.http.services.{name}.loadbalancer.server.port": "80"}


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(8, quick=2))
def test_the_plan_is_that_of_the_whole_inventory(tmp_path, seed):
    chance = random.Random(seed)
    names = [f"app{number}" for number in range(7)]
    apps = {
        name: {
            "image": chance.choice(("a", "b", "c", "caddy")),
            "ports": chance.choice(([], ["80:80"], ["81:80"])),
            "networks": chance.choice((["front"], ["default"])),
            "environment": {"PARTNER": f"http://{chance.choice(names)}:80"},
            "volumes": [f"{chance.choice(('./own', './own', '/data', '/data/a', '/data/b', '../common'))}:/{name}"],
            "labels": chance.choice(({}, route(name, f"{name}.home"), route(name, "all.home", f"/{name}"))),
        }
        for name in names
    }
    stacks = survey(tmp_path, apps)
    proposals = [stacks._plan_together(stacks.project_names, is_exact=is_exact) for is_exact in (False, True)]
    quick, exact = ([one.text, *describe_proposal(one, HOME), *describe_added_apps(one, dry_run=True)] for one in proposals)
    assert quick == exact


LINKS = {
    "a route": lambda number: {"labels": route(f"app{number}", f"app{number}.home")},
    "a folder": lambda number: {"volumes": ["/films:/films"], "ports": [f"{8000 + number}:80"]},
    "a folder and one port": lambda _: {"volumes": ["/films:/films"], "ports": ["80:80"]},
    "parts of a folder": lambda number: {"volumes": [f"/data{f'/{number}' * bool(number)}:/data"]},
    "a chain of folders": lambda number: {"volumes": [f"/data/{number}:/in", f"/data/{number + 1}:/out"]},
    "a name in each": lambda _: {"container_name": "db", "environment": {"DB_HOST": "db"}},
    "calls to the first": lambda _: {"environment": {"HUB": "http://app00:80"}},
    "a chain of calls": lambda number: {"environment": {"NEXT": f"http://app{number - 1:02}:80"}},
}


@pytest.mark.slow
@pytest.mark.parametrize("link", LINKS)
def test_each_further_app_costs_the_same_number_of_conversions(tmp_path, monkeypatch, link):
    conversions = []
    convert = ComposeProject.convert_to_services
    monkeypatch.setattr(ComposeProject, "convert_to_services", lambda *words: conversions.append(1) or convert(*words))
    counts = []
    for count in (4, 7, 10):
        apps = {
            f"app{number:02}": {"image": f"app{number}", "networks": ["front"], "volumes": ["./data:/data"]}
            | LINKS[link](number)
            for number in range(count)
        }
        conversions.clear()
        stacks = survey(tmp_path / str(count), apps)
        assert len(stacks.propose(stacks.project_names).apps) == count
        counts.append(len(conversions))
    assert counts[2] - counts[1] == counts[1] - counts[0]
