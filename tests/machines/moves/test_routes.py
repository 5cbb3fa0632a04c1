"""A real Traefik and a real HAProxy answer the same requests. No Pi is booted, and a small server plays Docker's API."""

import itertools
import json
import random
import shutil
import subprocess
import threading
from contextlib import contextmanager, suppress
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from picluster.apps.commands.site_plan import SitePlan
from picluster.inventory.site_users import format_userlist, parse_users
from tests.apps.routes.homes import CARRIED, CLOSED, FRIEND, MACHINE, STRICTER, Home, format_labels, inspected, router
from tests.own_network import outside
from tests.patience import until
from tests.sites.reverse_proxy import INVENTORY, ReverseProxy, named_program, nodes, visit

pytestmark = [pytest.mark.machine, pytest.mark.rare, pytest.mark.needs("root", "haproxy")]

PLAIN_PATHS = ("/", "/admin", "/admin/x", "/administration", "/api")
ODD_PATHS = ("//admin", "/%61dmin/x", "/admin/../z", "/api/../admin")
VISITORS = ({}, {"login": "anna:word"}, {"source": FRIEND}, {"login": "anna:word", "source": FRIEND})
FEW = {case: CARRIED[case] for case in ("open", "near", "guarded-path", "open-path", "https")}
TCP = {"routers.all.rule": "HostSNI(`*`)", "services.all.loadbalancer.server.port": "1"}


def draw_cases(count):
    chance = random.Random(1)
    conditions = ("Path(`/admin`)", "PathPrefix(`/admin`)", "PathPrefix(`/admin/`)", "PathPrefix(`/a`)", "!Path(`/api`)")
    options = ({}, {}, {"tls": {}}, {"priority": 1}, {"priority": 99}, {"entryPoints": ["private"]})

    def draw_router():
        rule = " && ".join(["HOST", *chance.sample(conditions, chance.randrange(3))])
        middleware = chance.choice(("", "", "", "login", "near", "both", "digest", "secure"))
        return router(rule, middleware, chance.choice(("main", "main", "other")), **chance.choice(options))

    return {f"drawn-{number}": [draw_router() for _ in range(4)] for number in range(count)}


def on_entry_points(*options):
    return tuple(f"--entrypoints.{name}.http.{option}" for name in ("web", "websecure") for option in options)


HOMES = {
    "the table": (Home(CARRIED | STRICTER | CLOSED), CARRIED),
    "drawn routers": (Home(draw_cases(25)), ()),
    "guards on entry points": (Home(FEW, on_entry_points("middlewares=login@docker,wide@docker")), FEW),
    # At some starts Traefik keeps only the last one.
    "a repeated option": (Home(FEW, on_entry_points("middlewares=login@docker", "middlewares=wide@docker")), ()),
    "only HTTPS": (
        Home(FEW, ("--entrypoints.web.http.redirections.entrypoint.to=websecure", "--entrypoints.websecure.http.tls")),
        FEW,
    ),
    "a private default": (Home(FEW, ("--entrypoints.private.asDefault",)), ()),
    "not exposed": (Home(FEW, ("--providers.docker.exposedByDefault=false",)), ()),
    "a path of all names": (
        Home(FEW, (), format_labels("traefik.http.routers.all", router("PathPrefix(`/api`)", "login", priority=999))),
        FEW,
    ),
    "a misspelled label": (Home(FEW, (), {"traefik.http.router.open-0.middlewares": "login"}), ()),
    "a misspelled option": (Home(FEW, (), {"traefik.http.routers.open-0.middleware": "login"}), ()),
    "a TCP router": (Home(FEW, (), format_labels("traefik.tcp", TCP | {"routers.all.entrypoints": "web,websecure"})), ()),
}
"""Each has the cases in which the answers have to be equal."""


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    if not shutil.which("micromamba"):
        pytest.skip("Traefik is installed by micromamba")
    prefix = tmp_path_factory.mktemp("traefik") / "prefix"
    with outside():
        subprocess.run(
            ["micromamba", "create", "--yes", "--quiet", f"--prefix={prefix}", "--channel=conda-forge", "traefik>=3.7"],
            check=True,
        )
    return prefix / "bin/traefik"


@contextmanager
def docker_api(containers):
    answers = {f"{container['Id']}/json": container for container in containers}
    answers["containers/json"] = [{"Id": container["Id"]} for container in containers]

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("Api-Version", "1.45")
            self.end_headers()
            self.wfile.write(json.dumps(answers.get("/".join(self.path.partition("?")[0].split("/")[-2:]), {})).encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"tcp://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@contextmanager
def running_traefik(program, home):
    def has_read_both_providers():
        with suppress(OSError):
            return all(name in str(visit(8444, "ready", "/api/rawdata", at=MACHINE)) for name in ("@file", "ready@docker"))

    for path, text in home.files.items():
        Path(path).write_text(text, encoding="utf-8")
    keys = {"rule": "Host(`ready`)", "service": "api@internal", "entrypoints": "private", "priority": 9_999}
    labels = format_labels(
        "traefik", {"enable": "true", "http.routers.ready": keys, "http.services.ready.loadbalancer.server.port": 1}
    )
    with docker_api([*home.containers, inspected("ready", labels, ports={})]) as endpoint:
        arguments = [f"--providers.docker.endpoint={endpoint}", "--providers.docker.watch=false", "--api"]
        arguments += ["--global.checkNewVersion=false", "--providers.providersThrottleDuration=10ms", "--log.level=FATAL"]
        with subprocess.Popen([program, *home.arguments, *arguments], cwd=home.folder, env={"HOME": home.folder}) as process:
            try:
                until(has_read_both_providers, "Traefik has its routes")
                yield
            finally:
                process.kill()


def ask_traefik(host, path, visitor, expected):
    """Return the answers of its two public entry points, up to the first with the expected page."""
    answers = set()
    for port, tls in ((8080, False), (8443, True)):
        with suppress(OSError):
            answers.add(visit(port, host, path, at=MACHINE, tls=tls, **visitor))
        if isinstance(expected, str) and expected in answers:
            break
    return answers


def compare(program, home, equal_cases, folder):
    """Yield the requests that HAProxy lets through and Traefik does not, and all differences in the equal cases."""
    folder.mkdir()
    home = replace(home, folder=str(folder))
    plan = SitePlan(folder / "home.toml", f"{INVENTORY}[nodes.pi1]\n", home.read_routes(), MACHINE)
    plan.add_staying_routes(plan.routes)
    assert sorted(decision.route.key for decision in plan.decisions) == sorted(route.key for route in plan.routes)
    assert [
        decision.describe() for decision in plan.decisions if not decision.is_new_site and decision.route not in plan.routes
    ] == []
    door = ReverseProxy(folder, plan.sections)
    for file, text in plan.secrets.items():
        if file.suffix == ".htpasswd":
            (folder / f"users/{file.stem}.cfg").write_text(format_userlist(file.stem, parse_users(text, "")))
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=home -keyout - -addext"
    names = "subjectAltName=DNS:*.docker.home,DNS:*.file.home"
    (folder / "sites/all.pem").write_bytes(subprocess.run([*request.split(), names], capture_output=True, check=True).stdout)
    with door.open(), running_traefik(program, home):
        for case, provider, path, visitor in itertools.product(
            home.cases, ("docker", "file"), PLAIN_PATHS + ODD_PATHS, VISITORS
        ):
            host = f"{case}.{provider}.home"
            ours = visit(door.port, host, path, **visitor)
            has_to_be_equal = case in equal_cases and path in PLAIN_PATHS
            if has_to_be_equal and ours == 401 and visit(8080, host, path, at=MACHINE, **visitor) in (301, 302, 308, 404):
                yield f"{host}{path} asks for a password by plain HTTP, which Traefik does not"
            if ours == 307:
                ours = visit(door.port + 1, host, path, tls=True, **visitor)
            if isinstance(ours, str) or has_to_be_equal:
                theirs = ask_traefik(host, path, visitor, ours)
                pages = {answer for answer in theirs if isinstance(answer, str)}
                if ours not in (pages or theirs) and not (
                    ours == 403 and 401 in theirs and not pages
                ):  # we check addresses first
                    yield f"{host}{path} {visitor}: {ours}, and with Traefik {theirs}"


def test_a_site_answers_as_traefik_or_is_closed(program, tmp_path):
    with nodes(), named_program(MACHINE, 8001, "main"), named_program(MACHINE, 8002, "other"):
        differences = [
            f"{name}: {difference}"
            for number, (name, (home, equal_cases)) in enumerate(HOMES.items())
            for difference in compare(program, home, equal_cases, tmp_path / str(number))
        ]
    assert not differences, "\n".join(differences)
