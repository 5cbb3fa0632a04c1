"""After a migration, `ps` links to an app by the name that the owner's reverse proxy has for it."""

import pytest

from picluster.agent.observation.snapshot_builder import PeerReport, take_snapshot
from picluster.apps.moves.old_routes import find_proxy_urls
from picluster.apps.moves.projects import parse_docker_projects
from picluster.inventory.app_parts import AppUrls
from picluster.inventory.files import read_inventory
from tests.apps.compose.test_apps import Desk
from tests.apps.moves.test_docker_settings import FILE, OldMachine

MANAGER = 'server {{\n set $server "{}";\n set $port {};\n listen 80;\n {}\n server_name notes.home n.home;\n}}\n'


def start_proxy(tmp_path, image, settings, https_port="443"):
    old = OldMachine(tmp_path)
    old.write("compose.yml", FILE)
    old.run(PortBindings={"80/tcp": [{"HostPort": "8080"}]})
    ports = {"80/tcp": [{"HostPort": "80"}], "443/tcp": [{"HostPort": https_port}]}
    old.run("proxy", image=image, is_compose=False, PortBindings=ports)
    old.containers["proxy"]["NetworkSettings"]["Networks"] = {"notes_default": {}}
    old.read_files = lambda *_: {"1.conf": settings.encode()}
    return old


@pytest.mark.parametrize(
    ("image", "settings", "url"),
    [
        ("jc21/nginx-proxy-manager", MANAGER.format("notes-web-1", 80, "# listen 443 ssl;"), "http://notes.home/"),
        ("jc21/nginx-proxy-manager", MANAGER.format("192.168.1.9", 8080, "listen 443 ssl;"), "https://notes.home:8443/"),
        ("jc21/nginx-proxy-manager", MANAGER.format("192.168.1.77", 8080, ""), None),
        (
            "caddy:2",
            "{\n admin off\n}\nnotes.home, n.home {\n reverse_proxy notes-web-1:80\n}\n",
            "https://notes.home:8443/",
        ),
        ("caddy:2", "http://notes.home {\n reverse_proxy host.docker.internal:8080 {\n }\n}\n", "http://notes.home/"),
        ("caddy:2", "all.home {\n handle /notes* {\n  reverse_proxy notes-web-1:80\n }\n}\n", None),
        ("caddy:2", "{$DOMAIN} {\n reverse_proxy notes-web-1:80\n}\n", None),
    ],
)
def test_a_route_to_a_project_gives_its_url(tmp_path, image, settings, url):
    old = start_proxy(tmp_path, image, settings, "8443")
    assert (
        find_proxy_urls(parse_docker_projects(old.containers.values(), {}), old.read_files, "192.168.1.9").get("notes")
        == url
    )


@pytest.mark.slow
def test_add_writes_the_url(tmp_path):
    old = start_proxy(tmp_path, "caddy", "notes.home {\n reverse_proxy notes-web-1:80\n}\n")
    old.add()
    assert read_inventory(old.path).setting(AppUrls).pairs == (("notes", "https://notes.home/"),)


@pytest.mark.parametrize("url", ["notes.home", "javascript:alert(1)", "http://a b/"])
def test_only_a_web_page_is_a_link(tmp_path, url):
    assert "is not the URL of a web page" in Desk(tmp_path).keys(f'url = "{url}"\n').mistake()


def test_the_url_is_the_link_of_the_app(tmp_path):
    inventory = read_inventory(Desk(tmp_path).keys('url = "https://news.example.org/"\n').path)
    snapshot = take_snapshot(inventory, {name: PeerReport(None) for name in inventory.node_names}, 10**9, "12:00")
    assert {view.link for view in snapshot.services} == {"https://news.example.org/"}
