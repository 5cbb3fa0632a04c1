"""A laptop with a real avahi opens apps, a site and the status page by name, before and after a pulled plug."""

import http.client
import json
import socket
from contextlib import closing
from urllib.parse import urlsplit

import pytest

from tests.discovery.system.avahi import avahi
from tests.machines.reach.home import HOME_NETWORK, HOUSE, IMAGE, WIKI, _systems, home_of  # noqa: F401
from tests.machines.support.fresh import WEB, fresh

LINKS = ("http://wiki.local/say", "http://wiki.local:8080/say", "http://printer.local/", "http://home.local/health")
LINKS += ("http://hub.local/say",)
PRINTER = "10.77.0.7"
HUB = f"""
[addresses.hub]
address = "{HOUSE}"
[services.hub]
image = "{IMAGE}"
address = "hub"
network = "host"
ports = ["8123"]
command = ["sh", "-c", "serve 8123; exec idle"]
"""
OWN_SERVER = f"""import socket
server = socket.create_server(("{HOUSE}", 80), reuse_port=True)
while True:
    with server.accept()[0] as link:
        link.recv(999)
        link.sendall(b"HTTP/1.0 204 No Content\\r\\n\\r\\n")
"""
"""As if the app in the node's network began to listen at port 80."""


def open_link(machine, resolver, url):
    """Follow redirects as a browser does, and return the last status or the error."""
    parts = urlsplit(url)
    if not (address := resolver.resolve(parts.hostname)):
        return "no address"
    with closing(http.client.HTTPConnection(parts.netloc)) as connection:
        try:
            with machine.enter():
                connection.sock = socket.create_connection((address, parts.port or 80), timeout=5)
            connection.request("GET", parts.path)
            response = connection.getresponse()
        except OSError as error:
            return repr(error)
        location = response.headers["Location"]
        return open_link(machine, resolver, location) if location else response.status


def await_links(stage, machine, wanted):
    """A new avahi has nothing in its cache."""
    seen = []

    def look():
        if (found := {url: open_link(machine, resolver, url) for url in wanted}) not in seen:
            print(found, flush=True)
            seen.append(found)
        return found == wanted

    with avahi("laptop", machine) as resolver:
        stage.until(look, "the links open", 120.0)


def list_taken_names(stage):
    names = json.loads(stage.picluster("status", "--json", code=None).text)["cluster"]["local_names"]
    return {local["name"]: local["taken_by"] for local in names if local["taken_by"]}


@pytest.mark.needs("avahi-daemon", "unshare")
@fresh(3, powered=False, prepared=True, most_s=840.0)
def test_apps_open_by_name_before_and_after_a_pulled_plug(stage):
    laptop = stage.world.connect_guest("laptop", "52:54:00:00:00:06", ["10.77.0.6/24"])
    printer = stage.world.connect_guest("printer", "52:54:00:00:00:07", [f"{PRINTER}/24"])
    with home_of(stage) as home:
        home.inventory.write_text(home.inventory.read_text() + HUB)
        home.install("wiki")
        first_up = home.owner.read
        await_links(stage, laptop, dict.fromkeys(LINKS, 200))
        assert "http://wiki.local:8080/" in home.owner.asks("ps")

        holder = home.find_holder("wiki")
        if stage.settled().find_address("web").holder != holder:
            home.move("web", holder)
        stage.settled("wiki")
        stage.world.cut(holder)
        await_links(stage, laptop, dict.fromkeys(LINKS, 200))
        stage.world.plug(holder)
        stage.settled("wiki", most_s=240.0)

        hub = stage.pi(home.find_holder("hub"))
        hub.run("systemd-run", "--unit=own", "--slice=picluster-hub.slice", "python3", "-c", OWN_SERVER)
        await_links(stage, laptop, {"http://hub.local/": 204})
        hub.run("systemctl", "stop", "own")

        with avahi("printer", printer) as device, avahi("laptop", laptop) as resolver:
            assert (device.name, resolver.resolve("printer.local")) == ("printer.local", PRINTER)
            stage.until(lambda: list_taken_names(stage) == {"printer.local": PRINTER}, "the taken name is reported")
            assert f"the device at {PRINTER} has that name" in " ".join(home.owner.asks("doctor").split())

        def identify_container():
            return home.run(home.find_holder("wiki"), "podman inspect --format='{{.Id}} {{.State.StartedAt}}' wiki")

        container = identify_container()
        home.inventory.write_text(home.inventory.read_text().replace(f'allow = ["{HOME_NETWORK}"]', 'allow = ["10.77.0.4"]'))
        home.owner.asks("up --yes", 0)
        await_links(stage, laptop, {"http://printer.local/": 403})

        home.inventory.write_text(home.inventory.read_text().replace("[network]\n", "[network]\nlocal_names = false\n"))
        assert f"printer.home → {WEB}" in home.owner.asks("up --yes", 0)
        await_links(stage, laptop, dict.fromkeys(("http://wiki.local/", "http://home.local/"), "no address"))
        assert f"http://{WIKI}:8080/" in home.owner.asks("ps")
        assert identify_container() == container
        assert "router's DNS" not in first_up
        assert "http://printer.local/" in first_up
