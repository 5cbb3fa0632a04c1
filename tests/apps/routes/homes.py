"""Set-ups of Traefik with many routes. `tests/machines/moves/test_routes.py` holds them against the real program."""

import json
from dataclasses import dataclass, field

from picluster.apps.moves.old_routes import read_old_routes
from picluster.apps.moves.projects import parse_docker_projects

MACHINE = "127.0.0.60"
FRIEND = "127.0.0.77"
PROXY = "proxy: {image: traefik, command: --providers.docker, ports: ['80:80'], volumes: ['/run/docker.sock:/s']}"
"""A service for a Compose file: a Traefik that lets everybody in."""
HASH = "$2y$04$ykT0jnDXJEFcRrF3y1CZ6uHu5jUbDyu2DZnSBVaOQGkevBJQQnm6y"
APACHE_HASH = "$apr1$CxLVDwGR$xYQXOXp1UCuSmPDv8KaA41"
"""Both are of the password `word`."""
MIDDLEWARES = {
    "login.basicAuth.users": f"anna:{HASH}",
    "Bert.basicauth.users": f"anna:{HASH}",
    "bert.basicauth.users": f"bert:{HASH}",
    "filed.basicauth.usersfile": "FOLDER/htpasswd",
    "apache.basicauth.users": f"anna:{APACHE_HASH}",
    "named.basicauth.users": f"anna:{HASH}",
    "named.basicauth.headerField": "X-User",
    "digest.digestauth.users": "anna:traefik:0",
    "near.ipallowlist.sourcerange": f"{FRIEND}, fd00::/8",
    "wide.ipwhitelist.sourcerange": "127.0.0.70/26",
    "deep.ipallowlist.sourcerange": "127.0.0.0/8",
    "deep.ipallowlist.ipstrategy.depth": "1",
    "both.chain.middlewares": "wide,login",
    "circle.chain.middlewares": "circle",
    "secure.redirectscheme.scheme": "https",
    "no-admin.redirectregex.regex": "/admin.*",
    "no-admin.redirectregex.replacement": "/",
    "zip.compress": "true",
    "frames.headers.framedeny": "true",
    "hosts.headers.allowedhosts": "other.home",
    "strip.stripprefix.prefixes": "/admin",
}
ADMIN = "HOST && PathPrefix(`/admin`)"


def router(rule="HOST", middlewares="", service="main", **options):
    """HOST in the rule stands for the name of the case."""
    names = [f"{name}@docker" for name in middlewares.split()]
    return {"rule": rule, "service": f"{service}@docker", **({"middlewares": names} if names else {}), **options}


CARRIED = {
    "open": [router()],
    **{name: [router(middlewares=name)] for name in ("login", "filed", "near", "wide", "both", "zip", "frames")},
    "capital": [router(middlewares="Bert")],
    "two-lists": [router(middlewares="near wide")],
    "guarded-path": [router(), router(ADMIN, "login")],
    "open-path": [router(middlewares="both"), router(ADMIN, service="other")],
    "exact-path": [router(middlewares="login"), router("HOST && Path(`/admin`)", service="other")],
    "exact-root": [router(middlewares="login"), router("HOST && Path(`/`)")],
    "only-paths": [router('HOST && (PathPrefix("/api") || PathPrefix(`/admin/`))')],
    "shadowed": [router(middlewares="login", priority=999), router(ADMIN, service="other")],
    "longer-rule": [router("HOST || HOST || HOST", "login"), router(ADMIN, service="other")],
    "https": [router(middlewares="secure", entryPoints=["web"]), router(middlewares="login", tls={})],
}
"""Sites give each visitor what Traefik does."""
STRICTER = {
    "apache": [router(middlewares="apache")],
    "two-ways": [router(), router(middlewares="login", tls={})],
    "tie": [router(priority=5), router(middlewares="near", priority=5)],
    "header": [router(middlewares="login"), router("HOST && Header(`Key`, `1`)")],
    "pattern": [router(), router("HOST && PathRegexp(`^/adm`)", "login")],
    "negation": [router(middlewares="login"), router("HOST && !PathPrefix(`/admin`)")],
    "closed-path": [router(), router(ADMIN, "digest"), router("HOST && PathPrefix(`/admin/x`)", service="other")],
    "old-list": [router(middlewares="login"), router("HOST && PathPrefix(`/admin`, `/api`)")],
}
"""Sites keep some visitors out whom Traefik lets in."""
CLOSED = {
    **{
        name: [router(middlewares=name)]
        for name in ("named", "digest", "deep", "circle", "secure", "no-admin", "hosts", "strip", "to-https")
    },
    "two-logins": [router(middlewares="login Bert")],
    "client": [router(f"HOST && ClientIP(`{FRIEND}`)")],
    "no-service": [router(service="missing")],
    "no-entry-point": [router(entryPoints=["missing"])],
    "private": [router(entryPoints=["private"])],
    "tls-options": [router(tls={"options": "missing"})],
}


def inspected(name, labels=(), *, image="app", arguments=(), ports=None):
    """Return what `docker container inspect` says. Without `ports`, the container is in the network of its machine."""
    bindings = {
        f"{inside}/tcp": [dict(zip(("HostIp", "HostPort"), outside.split(":"), strict=True))]
        for inside, outside in (ports or {}).items()
    }
    return {
        "Id": name,
        "Name": f"/{name}",
        "Created": "2026",
        "Image": "1",
        "Args": list(arguments),
        "Mounts": [],
        "State": {"Running": True, "Status": "running", "Restarting": False, "ExitCode": 0},
        "Config": {"Image": image, "Labels": dict(labels)},
        "HostConfig": {
            "RestartPolicy": {"Name": ""},
            "PortBindings": bindings,
            "NetworkMode": "host" if ports is None else "bridge",
        },
        "NetworkSettings": {"Networks": {"bridge": {"IPAddress": MACHINE}}},
    }


def format_labels(prefix, value):
    if isinstance(value, dict) and value:
        return {key: text for name, inner in value.items() for key, text in format_labels(f"{prefix}.{name}", inner).items()}
    return {prefix: ",".join(value) if isinstance(value, list) else str(value or "true")}


@dataclass
class Home:
    """Each case is there twice: in labels as CASE.docker.home, and in a file as CASE.file.home."""

    cases: dict
    more_arguments: tuple = ()
    more_labels: dict = field(default_factory=dict)
    folder: str = "/config"

    @property
    def arguments(self):
        ports = {"web": 8080, "websecure": 8443, "private": 8444}
        entry_points = (f"--entrypoints.{name}.address={MACHINE}:{port}" for name, port in ports.items())
        return [
            *entry_points,
            "--providers.docker",
            f"--providers.file.filename={self.folder}/routes.yml",
            *self.more_arguments,
        ]

    @property
    def files(self):
        routes = json.dumps({"http": {"routers": self._name_routers("file")}})
        return {f"{self.folder}/routes.yml": routes, f"{self.folder}/htpasswd": f"# the family\nanna:{HASH}\n"}

    @property
    def containers(self):
        shared = {
            f"traefik.http.middlewares.{key}": value.replace("FOLDER", self.folder) for key, value in MIDDLEWARES.items()
        }
        labels = format_labels("traefik.http.routers", self._name_routers("docker"))
        port = "traefik.http.services.{}.loadbalancer.server.port".format
        return [
            inspected("main", {port("main"): "8001", **labels, **self.more_labels}, ports={8001: ":8001"}),
            inspected("other", {port("other"): "8002"}, ports={8002: ":8002"}),
            inspected(
                "proxy",
                {**shared, port("proxy"): "1"},
                image="traefik:v3",
                arguments=self.arguments,
                ports={8080: ":80", 8443: ":443"},
            ),
        ]

    def read_routes(self):
        def read_files(_container, path):
            return {path: self.files[path].encode()} if path in self.files else {}

        return read_old_routes(parse_docker_projects(self.containers, {}), read_files, MACHINE)

    def _name_routers(self, provider):
        return {
            f"{case}-{number}": {**options, "rule": options["rule"].replace("HOST", f"Host(`{case}.{provider}.home`)")}
            for case, routers in self.cases.items()
            for number, options in enumerate(routers)
        }
