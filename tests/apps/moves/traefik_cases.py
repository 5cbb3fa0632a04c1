"""Set-ups of Traefik in front of a.home. `tests/machines/moves/test_old_docker.py` holds them against the real program."""

from dataclasses import dataclass, field

DOCKER = ("--providers.docker", "--entrypoints.web.address=:80")
FOLDER = (*DOCKER, "--providers.file.directory=/routes")
PLAIN = "providers:\n  docker: {}\nentryPoints:\n  web:\n    address: ':80'\n"
LOGIN = PLAIN + "    http: {middlewares: [login@docker]}\n"
TOML = "[providers.docker]\n[entryPoints.web]\naddress = ':80'\n"
VARIABLES = ("TRAEFIK_PROVIDERS_DOCKER=true", "TRAEFIK_ENTRYPOINTS_WEB_ADDRESS=:80")
APP_LABELS = {
    "traefik.http.routers.a.rule": "Host(`a.home`)",
    "traefik.http.services.a.loadbalancer.server.port": "8080",
    "traefik.http.middlewares.login.basicauth.users": "owner:no-hash",
}


@dataclass
class Setup:
    arguments: tuple = ()
    files: dict = field(default_factory=dict)
    variables: tuple = ()
    labels: dict = field(default_factory=dict)
    """The labels of Traefik's own container."""
    app_labels: dict = field(default_factory=dict)
    working_folder: str = "/"


def router_file(rule, service="a@docker"):
    return f"http: {{routers: {{b: {{rule: '{rule}', priority: 999, service: {service}, middlewares: [login@docker]}}}}}}"


def router_labels(rule, service="a"):
    keys = {"rule": rule, "priority": "999", "service": service, "middlewares": "login"}
    return {f"traefik.http.routers.b.{key}": value for key, value in keys.items()}


OPEN = {
    "arguments": Setup(DOCKER),
    "variables": Setup(variables=VARIABLES),
    "the usual file": Setup(files={"/etc/traefik/traefik.yml": PLAIN + "    # http: {middlewares: [login@docker]}"}),
    "a named file": Setup(("--configFile=/config/own.toml",), {"/config/own.toml": TOML}),
    "a file that overrules the arguments": Setup(
        (*DOCKER, "--entrypoints.web.http.middlewares=login@docker"), {"/traefik.yml": PLAIN}
    ),
    "a login for another name": Setup(FOLDER, {"/routes/b.yml": router_file("Host(`data.home`)"), "/routes/notes.txt": "{"}),
    "a login for two paths of another name": Setup(
        DOCKER, labels=router_labels("Host(`b.home`) && (Path(`/a`) || Path(`/admin`))")
    ),
    "a login for its dashboard": Setup((*DOCKER, "--api"), labels=router_labels("PathPrefix(`/dashboard`)", "api@internal")),
}
WITH_LOGIN = {
    "an argument": Setup((*DOCKER, "--entryPoints.web.http.middlewares=login@docker")),
    "an entry point with a hyphen": Setup(
        (DOCKER[0], "--entrypoints.my-web.address=:80", "--entrypoints.my-web.http.middlewares=login@docker")
    ),
    "a variable": Setup(variables=(*VARIABLES, "TRAEFIK_ENTRYPOINTS_WEB_HTTP_MIDDLEWARES=login@docker")),
    "the usual file": Setup(DOCKER, {"/etc/traefik/traefik.yaml": LOGIN}),
    "the first of two files": Setup(
        files={"/traefik.toml": TOML + "http.middlewares = ['login@docker']", "/traefik.yml": PLAIN}
    ),
    "a named file": Setup(("--configFile=/config/own.yml",), {"/config/own.yml": LOGIN, "/traefik.yml": PLAIN}),
    "a relative name": Setup(("--configfile", "own.yml"), {"/config/own.yml": LOGIN}, working_folder="/config"),
    "a file in its working folder": Setup(DOCKER, {"/config/traefik.yml": LOGIN}, working_folder="/config"),
    "a file in its home": Setup(DOCKER, {"/root/.config/traefik.yml": LOGIN}),
    "a file in XDG_CONFIG_HOME": Setup(DOCKER, {"/config/traefik.yml": LOGIN}, ("XDG_CONFIG_HOME=/config",)),
    "a file from Windows": Setup(files={"/traefik.yml": "\ufeff" + LOGIN.replace("\n", "\r\n")}),
    "a router in a folder": Setup(FOLDER, {"/routes/more/b.yml": router_file("Host(`a.home`) && PathPrefix(`/admin`)")}),
    "a router for all names": Setup(
        (*DOCKER, "--providers.file.filename=/b.yml"), {"/b.yml": router_file("PathPrefix(`/admin`)")}
    ),
    "a rule with two ways": Setup(FOLDER, {"/routes/b.yml": router_file("Host(`b.home`) || PathPrefix(`/admin`)")}),
    "a rule for all other names": Setup(FOLDER, {"/routes/b.yml": router_file("!Host(`b.home`)")}),
    "a template": Setup(FOLDER, {"/routes/b.yml": router_file('Host(`{{env "NAME"}}`)')}, ("NAME=a.home",)),
    "a router of another container": Setup(DOCKER, labels=router_labels("HostRegexp(`.+home`)")),
    "a middleware of the service": Setup(DOCKER, app_labels={"traefik.http.services.a.middlewares": "login"}),
    "a login that is named like a redirect": Setup(
        FOLDER,
        {"/routes/b.yml": "http: {middlewares: {https-only: {chain: {middlewares: [login@docker]}}}}"},
        app_labels={"traefik.http.routers.a.middlewares": "https-only@file"},
    ),
}
"""With each of these, Traefik asks a visitor of http://a.home/admin for a password."""


def find_guard(routes):
    """Say what keeps a visitor without a password from http://a.home/admin, or nothing."""
    matching = [route for route in routes if route.name == "a.home" and "/admin".startswith(route.path)]
    access = max(matching, key=lambda route: len(route.path)).access
    return "a login" if access.login else access.objection
