"""A route of a Compose folder becomes an open site only if its proxy is there, and lets everybody in."""

import json
import tomllib

import pytest

from picluster.apps.compose.draft import ConversionTarget
from picluster.apps.compose.project import ComposeProject
from picluster.apps.moves.folder_routes import read_folder_routes
from picluster.cli.main import main
from tests.apps.compose.test_apps import Desk
from tests.apps.moves.traefik_cases import APP_LABELS, DOCKER, LOGIN, OPEN, PLAIN, WITH_LOGIN, find_guard
from tests.apps.routes.homes import HASH
from tests.support.tables import cases

HOME = '[cluster]\nname = "home"\n[network]\nsubnet = "192.168.1.0/24"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n'
SOCKET = "/var/run/docker.sock:/var/run/docker.sock"
TRAEFIK = {"image": "traefik:v3.5", "command": DOCKER, "ports": ["80:80"], "volumes": [SOCKET]}
WEB = {"image": "a", "labels": APP_LABELS}
CADDY = {"image": "lucaslorentz/caddy-docker-proxy:ci-alpine", "ports": ["80:80"], "volumes": [SOCKET]}
BEHIND_CADDY = {"image": "a", "labels": {"caddy": "a.home", "caddy.reverse_proxy": "{{upstreams}}"}}
NGINX = {"image": "nginxproxy/nginx-proxy", "ports": ["80:80"], "volumes": [SOCKET]}
BEHIND_NGINX = {"image": "a", "environment": {"VIRTUAL_HOST": "a.home"}}
LOOPBACK = {"ports": ["127.0.0.1:80:80"]}
CONFIGS = {"inline": {"content": LOGIN}, "file": {"file": "login/traefik.yml"}}
FILES = {
    "plain/traefik.yml": PLAIN,
    "login/traefik.yml": LOGIN,
    "login.env": "TRAEFIK_ENTRYPOINTS_WEB_HTTP_MIDDLEWARES=login@docker\n",
    "internal.env": "NETWORK_ACCESS=internal\n",
}


def guard_of(folder, proxy, web=WEB, files=FILES):
    services = {"web": web, **({"proxy": proxy} if proxy else {})}
    Desk(folder).write(
        files | {"compose.yml": json.dumps({"services": services, "configs": CONFIGS, "volumes": {"own": {}}})}
    )
    project = ComposeProject(folder / "compose.yml")
    imported = project.convert_to_services(ConversionTarget("a", "", is_app=True), folder / "home.toml")
    return find_guard(read_folder_routes({"a": (project, imported)}))


@pytest.mark.parametrize("mounts", ["files", "folders"])
@pytest.mark.parametrize(
    ("setup", "is_open"), [(one, table is OPEN) for table in (OPEN, WITH_LOGIN) for one in table.values()]
)
def test_a_compose_file_guards_what_the_running_traefik_guards(tmp_path, setup, is_open, mounts):
    targets = {path if mounts == "files" else path.rpartition("/")[0] or path for path in setup.files}
    proxy = TRAEFIK | {"command": setup.arguments, "environment": setup.variables, "labels": setup.labels}
    proxy |= {"working_dir": setup.working_folder, "volumes": [f"./files{target}:{target}:ro" for target in targets]}
    files = {f"files{path}": text for path, text in setup.files.items()}
    assert (guard_of(tmp_path, proxy, WEB | {"labels": APP_LABELS | setup.app_labels}, files) == "") is is_open


@cases(
    "proxy, web, guard",
    {
        "no proxy": (None, WEB, "was not found"),
        "on the loopback": (TRAEFIK | LOOPBACK, WEB, "not open to the network"),
        "at a VPN's address": (TRAEFIK | {"ports": ["100.64.0.1:80:80"]}, WEB, "not open to the network"),
        "in a profile": (TRAEFIK | {"profiles": ["live"]}, WEB, "was not found"),
        "an own image": (TRAEFIK | {"image": "me/traefik"}, WEB, "was not found"),
        "a script": (TRAEFIK | {"entrypoint": "/start.sh"}, WEB, "was not found"),
        "settings in a volume": (TRAEFIK | {"volumes": ["own:/etc/traefik"]}, WEB, "/etc/traefik is not a file or folder"),
        "settings elsewhere": (
            TRAEFIK | {"volumes": ["/no/such:/traefik.yml"]},
            WEB,
            "/traefik.yml is not a file or folder",
        ),
        "certificates in a volume": (TRAEFIK | {"volumes": ["own:/letsencrypt"]}, WEB, ""),
        "a file over a folder": (
            TRAEFIK | {"volumes": ["./login/traefik.yml:/etc/traefik/traefik.yml", "./plain:/etc/traefik"]},
            WEB,
            "a login",
        ),
        "the long syntax": (
            TRAEFIK | {"volumes": [{"type": "bind", "source": "login", "target": "/etc/traefik/"}]},
            WEB,
            "a login",
        ),
        **{
            f"a config: {name}": (TRAEFIK | {"configs": [{"source": name, "target": "/traefik.yml"}]}, WEB, "a login")
            for name in CONFIGS
        },
        "a file of variables": (
            TRAEFIK | {"command": [], "environment": OPEN["variables"].variables, "env_file": "login.env"},
            WEB,
            "a login",
        ),
        "Caddy": (CADDY, BEHIND_CADDY, ""),
        "no Caddy": (None, BEHIND_CADDY, "was not found"),
        "Caddy on the loopback": (CADDY | LOOPBACK, BEHIND_CADDY, "not open to the network"),
        "nginx-proxy": (NGINX, BEHIND_NGINX, ""),
        "nginx-proxy on the loopback": (NGINX | LOOPBACK, BEHIND_NGINX, "not open to the network"),
        "nginx-proxy with passwords": (NGINX | {"volumes": ["./login:/etc/nginx/htpasswd"]}, BEHIND_NGINX, "a login"),
        "nginx-proxy for insiders": (NGINX, BEHIND_NGINX | {"env_file": "internal.env"}, "internal addresses"),
    },
)
def test_what_a_compose_file_does_not_show_counts_as_a_guard(tmp_path, proxy, web, guard):
    found = guard_of(tmp_path, proxy, web)
    assert guard in found if guard else not found


@pytest.fixture
def add(tmp_path, monkeypatch, capsys):
    """Provide a function that adds a folder with these Compose files, and returns the sites and the verdict of `check`."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)

    def add(folder, services_by_folder, *options, yes=True):
        files = {f"{name}/compose.yml": json.dumps({"services": one}) for name, one in services_by_folder.items()}
        desk = Desk(tmp_path).write({"home.toml": HOME} | {name: text.replace("$", "$$") for name, text in files.items()})
        assert main(["services", "add", f"./{folder}", *["--yes"] * yes, *options]) == 0
        capsys.readouterr()
        main(["check"])
        sites = tomllib.loads(desk.path.read_text()).get("sites", {})
        users = {key: site.get("users") for key, site in sites.items() if isinstance(site, dict)}
        return users, " ".join(capsys.readouterr().out.split())

    return add


@pytest.mark.slow
@pytest.mark.parametrize("is_apart", [False, True])
def test_the_login_of_an_entry_point_is_carried_over(add, is_apart):
    proxy = {"proxy": TRAEFIK | {"command": [*DOCKER, "--entrypoints.web.http.middlewares=family@docker"]}}
    proxy["proxy"]["labels"] = {"traefik.http.middlewares.family.basicauth.users": f"anna:{HASH}"}
    folders = {"all/proxy": proxy, "all/wiki": {"wiki": WEB}} if is_apart else {"all": proxy | {"wiki": WEB}}
    assert add("all", folders)[0] == {"a.home": "family"}


@pytest.mark.slow
@pytest.mark.parametrize("name", ["a.home", "localhost", "wiki.localhost"])
def test_a_closed_route_is_in_the_verdict_until_the_owner_names_a_site(add, name):
    labels = APP_LABELS | {"traefik.http.routers.a.rule": f"Host(`{name}`)", "traefik.http.routers.a.middlewares": "login"}
    folders = {"wiki": {"wiki": WEB | {"labels": labels}, "proxy": TRAEFIK | (LOOPBACK if name == "a.home" else {})}}
    sites, verdict = add("wiki", folders)
    assert not sites
    assert f"no site in place of {name}" in verdict
    sites, verdict = add("wiki", folders, "--set=site=a.home")
    assert sites == {"a.home": "login"}
    assert "no site" not in verdict


@pytest.mark.slow
@pytest.mark.parametrize("is_confirmed", [False, True])
def test_the_owner_is_asked_about_a_route_that_only_lacks_its_proxy(add, monkeypatch, is_confirmed):
    monkeypatch.setattr("picluster.apps.commands.app_plan.has_keyboard", lambda: True)
    monkeypatch.setattr("picluster.apps.commands.app_sites.ask_yes_or_no", lambda _question: is_confirmed)
    guarded = {"traefik.http.routers.b.rule": "Host(`b.home`)", "traefik.http.routers.b.middlewares": "sso@file"}
    options = ("--set=address=192.168.1.60", "--set=nodes=pi1,pi2", "--set=keep=60 s")
    sites, _ = add("wiki", {"wiki": {"wiki": WEB | {"labels": APP_LABELS | guarded}}}, *options, yes=False)
    assert sites == ({"a.home": None} if is_confirmed else {})


@pytest.mark.slow
@pytest.mark.parametrize("service", ["wiki/web", "wiki-web"])
def test_a_site_that_the_owner_writes_ends_the_reservation(add, tmp_path, capsys, service):
    assert "no site" in add("wiki", {"wiki": {"web": WEB, "worker": {"image": "b"}}})[1]
    with (tmp_path / "home.toml").open("a") as inventory:
        inventory.write(f'[addresses.web]\naddress = "192.168.1.60"\n[sites."a.home"]\nservice = "{service}"\nport = 8080\n')
    assert main(["check"]) == 0
    assert "no site" not in " ".join(capsys.readouterr().out.split())
