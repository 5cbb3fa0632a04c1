"""The proof of a move, with real programs under a real Docker. That Docker also plays the Pis, so none is booted.

Not covered: an HTTPS route.
"""

import itertools
import json
import re
import time
from collections import Counter
from contextlib import contextmanager, suppress
from functools import partial

import pytest

from picluster.apps.moves.commands.move_proof import Proof, observe_docker
from picluster.apps.moves.listings import EXPORT_PREFIX
from picluster.apps.moves.proof.observation import Endpoint, Part, Unknown
from picluster.apps.moves.proof.observation_script import SAMPLE_FILES, Search
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory
from picluster.lab.booted.root_system import ensure_root_system
from tests import patience
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import Desk
from tests.docker_home.images import build_archive
from tests.docker_judge import images as probes
from tests.docker_judge.docker import DOCKER, docker_machine
from tests.household.images import Registry
from tests.machines.support.image_server import serving
from tests.machines.support.stage import refused
from tests.own_network import outside
from tests.zoo import images
from tests.zoo.apps import Gitea, WordPress
from tests.zoo.story import put_files

pytestmark = [pytest.mark.machine, pytest.mark.rare, pytest.mark.needs("root", "dnsmasq")]
OLD_ADDRESS = "192.168.1.9"
ADDRESSES = {"news": "192.168.1.60", "gitea": "192.168.1.61", "wordpress": "192.168.1.62"}
DATABASES = """
services:
  valkey: {image: "valkey:home", command: valkey-server --appendonly yes, volumes: ["./valkey:/data"], ports: ["6379:6379"]}
  snapshots: {image: "valkey:home", command: valkey-server --save 1 1, volumes: ["./snapshots:/data"]}
  mongo: {image: "mongo:home", volumes: ["./mongo:/data/db"], ports: ["27017:27017"]}
  prometheus:
    image: prometheus:home
    command: [--config.file=/dev/null, --storage.tsdb.path=/prometheus]
    volumes: ["./prometheus:/prometheus"]
    ports: ["9090:9090"]
"""


class Home:
    def __init__(self, docker, network):
        self.docker = docker
        self.network = network
        self.host = DockerHost("old", docker.login())
        self.desk = Desk(docker.home)

    def until(self, function):
        def attempt():
            with suppress(OSError, ValueError, AssertionError):
                return function()

        return patience.found(attempt, "an app answers", 400.0, partial(time.sleep, 0.5))

    def start(self, **services):
        common = {"image": "probe:1", "stop_signal": "SIGKILL"}
        compose = {"services": {name: common | keys for name, keys in services.items()}}
        self.desk.write({"news/compose.yml": json.dumps(compose)})
        self.docker.compose("news", "up --detach --force-recreate")

    def list_members(self):
        return [
            (app, self.host, self.host.read_project(name)) for name, app in apps_of(read_inventory(self.desk.path)).items()
        ]

    def make_proof(self):
        members = self.list_members()
        return Proof(read_inventory(self.desk.path), members, partial(observe_docker, members))


@contextmanager
def docker_home():
    if refused(memory=False):
        pytest.skip(refused(memory=False))
    with outside():
        ensure_root_system(print, DOCKER)
        layer = probes.layer()
    with NetworkNamespace.create() as network, network.enter(), docker_machine(has_own_network=False) as docker:
        docker.run("ip link add home up type bridge")
        for address in (OLD_ADDRESS, *ADDRESSES.values()):
            docker.run(f"ip address add {address}/24 dev home")
        docker.load("probe:1", {"Env": ["PATH=/bin"]}, layer)
        yield Home(docker, network)


def list_differences(proof):
    """Return the kind of each, and the names, paths and numbers in it. The wait for a steady run is left out."""
    findings = proof.observe_after(partial(next, itertools.count(step=1_000))).findings
    return {
        (finding.kind, *re.findall(r"[\w.:/]*[/\d][\w.:/]*|letter|worker", finding.difference))
        for finding in findings
        if finding.difference and not (finding.kind == "container" and finding.awaited)
    }


def test_a_container_is_seen_from_within_although_it_has_no_shell():
    with docker_home() as home:
        home.docker.run("mkdir -p /home/news/films/a/b; (cd /home/news/films; seq 3000 | xargs touch; cp 1* a/b)")
        odd_name = "a 'b\" $(c)\n\udcff"
        home.desk.write({f"news/odd/{odd_name}": "abc", "news/single": "12345", f"news/odd/{EXPORT_PREFIX}1/a/b": ""})
        script = "busybox ln -s /films /link; httpd -p 127.0.0.1:81; rm /bin/sh; exec busybox chroot /bin /busybox httpd -f"
        mounts = ["./films:/films:ro", "./odd:/o d", "./single:/single"]
        home.start(
            web={"command": ["sh", "-c", script], "volumes": mounts, "extra_hosts": ["nas:192.168.1.9"]},
            db={"command": "httpd -f", "ports": ["8080:80", "8081:81"]},
            host={"command": "httpd -f -p 8082", "network_mode": "host"},
            done={"command": "id"},
        )
        links = {Endpoint("db"): True, Endpoint("nobody"): False, Endpoint("db", 80): True, Endpoint("db", 81): False}
        links |= {Endpoint("nas", 8080): True, Endpoint("nas", 8081): False}  # docker-proxy accepts both
        search = Search({"/link": ["1", "2999"], "/o d": [odd_name], "/single": [""], "/absent": []}, tuple(links))
        web, host, done = (Part("news", name) for name in ("web", "host", "done"))
        observe = partial(observe_docker, home.list_members(), {web: search, host: Search(), done: Search()})
        home.until(lambda: all(observe()[part].inside.listening for part in (web, host)))
        views = observe()

        inside = views[web].inside
        assert (inside.listening, views[host].inside.listening) == ({(80, "tcp")}, {(8082, "tcp")})
        assert inside.links == links
        films = inside.mounts["/link"]
        assert 2 * SAMPLE_FILES <= len(films.files) <= 2 * SAMPLE_FILES + 2
        assert (films.is_read_only, films.files["2999"].is_inherited) == (True, True)
        assert (inside.mounts["/o d"].files[odd_name].size, inside.mounts["/o d"].is_read_only) == (3, False)
        assert (inside.mounts["/single"].files[""].size, inside.mounts["/absent"].kind) == (5, "missing")
        assert list(inside.mounts["/o d"].files) == [odd_name]
        assert (views[done].works, views[done].inside) == (True, None)

        login = home.docker.login()
        home.host = DockerHost("old", [*login[:-2], "setpriv", "--reuid=7", "--regid=docker", "--clear-groups", *login[-2:]])
        inside = observe_docker(home.list_members(), {web: search})[web].inside
        assert isinstance(inside, Unknown)
        assert "root" in inside.reason


def test_each_kind_of_difference_is_named():
    with docker_home() as home:
        home.desk.write({"news/www/index.html": "", "news/www/guard": "/:me:word\n", "news/data/letter": "dear"})
        web = {"command": "httpd -f -h /www -c /www/guard", "ports": ["80:80"], "volumes": ["./www:/www", "./data:/data"]}
        dns = {"ports": [f"{OLD_ADDRESS}:53:53/udp"], "network_mode": "bridge"}
        dns["command"] = f"{probes.DNSMASQ} --no-daemon --user=root --group=root --no-resolv"
        home.start(web=web, dns=dns, db={"command": "httpd -f -p 5432", "ports": ["5432:5432"]}, worker={"command": "idle"})
        home.until(lambda: home.docker.run("docker exec news-db-1 sh -c 'busybox nc web 80 && busybox nc db 5432 && id'"))
        home.until(lambda: "started" in home.docker.run("docker logs news-dns-1"))
        with home.make_proof() as proof:
            assert proof.observe_before() == []
            web |= {"command": "httpd -f -h /www", "volumes": ["./www:/www", "./other:/data"]}
            home.start(web=web, dns=dns, db={"command": "idle", "ports": ["5432:5432"]}, worker={"command": "ls /absent"})
            assert list_differences(proof) == {
                ("mount", "news/web", "/data", "letter"),
                ("port", "80", "news/web", "401", "200", "192.168.1.60:80"),
                ("port", "news/db", "5432"),
                ("port", "5432", "news/db", "192.168.1.60:5432"),
                ("link", "news/web", "db:5432"),
                ("port", "53/udp", "news/dns", "192.168.1.60:53"),
                ("container", "news/worker"),
                ("name", "news/web", "worker"),
                ("name", "news/db", "worker"),
            }


def start_real_programs(home):
    with outside():
        archive = build_archive()
        registry = Registry(images.GITEA, images.POSTGRES, images.WORDPRESS, images.MARIADB)
    home.host.run_script("docker load", fed=archive.read_bytes())
    sections = (f'[apps.{app}]\ncompose = "{app}/compose.yml"\naddress = "{at}"\n' for app, at in ADDRESSES.items())
    home.desk.write({"home.toml": HOME + "".join(sections), "news/compose.yml": DATABASES})
    apps = (Gitea(OLD_ADDRESS), WordPress(OLD_ADDRESS))
    for app in apps:
        put_files(app, home.docker.home / app.name)
    with serving(registry, home.network):
        home.docker.up(*ADDRESSES)
    for app in apps:
        home.until(lambda app=app: app.ask(app.ready) is not None)
        home.until(lambda app=app: app.prepare(home) or app.records())
    for name in ("valkey", "snapshots"):
        home.docker.run(f"docker run --rm --network container:news-{name}-1 pages:home valkey-cli set word spring")
    home.until((home.docker.home / "news/snapshots/dump.rdb").exists)


@pytest.mark.needs("mosquitto", "mosquitto_pub", "prometheus", "strip")
def test_real_programs_are_the_same_on_a_copy_of_their_data_and_differ_without_it():
    folders = "/home/news/*/ /home/gitea/*/ /var/lib/docker/volumes/*/_data/"
    with docker_home() as home:
        start_real_programs(home)
        with home.make_proof() as proof:
            assert proof.observe_before() == []
            home.docker.run("docker stop $(docker ps --quiet)")
            stopped_s = time.monotonic()
            home.docker.run(f"for f in {folders}; do cp -a $f ${{f%/}}.new && rm -r $f && mv ${{f%/}}.new ${{f%/}}; done")
            away_s = time.monotonic() - stopped_s
            home.docker.up(*ADDRESSES)
            verdict = proof.observe_after()
            print(*map(verdict.describe, ADDRESSES), sep="\n")
            assert verdict.differences == ()
            assert [app for app in ADDRESSES if verdict.outages_s[app] < away_s] == []
            kinds = Counter({one.subject: one.kind for one in verdict.findings if one.app == "gitea"}.values())
            assert [kinds[kind] for kind in ("mount", "port", "name", "link")] == [2, 2, 2, 2]

            home.docker.run(f"docker kill $(docker ps --quiet); find {folders} -mindepth 1 -delete")
            home.docker.up(*ADDRESSES)
            home.until(lambda: WordPress(OLD_ADDRESS).ask(WordPress.ready))
            findings = proof.observe_after(partial(next, itertools.count(step=1_000))).findings
            differences = [finding.difference for finding in findings if finding.difference]
            print(*differences, sep="\n")
            assert [finding.subject for finding in findings if finding.kind == "mount" and not finding.difference] == []
            assert any(re.search(r"200 \D*/wp-admin/install.php", difference) for difference in differences)
