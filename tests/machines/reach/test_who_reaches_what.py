"""The Pis reach what Docker on one Pi reaches, no less and no more, wherever an app runs.

The same apps run first under the real Docker of pi1, then on the Pis: plain, and with ufw on pi2 and hand-written nftables
rules on pi3. One project stays with Docker. Each caller tries each way, and the two tables are compared.

busybox stands in for the apps and for Docker's proxy. Not covered: UDP and IPv6 through ufw's own rules.
"""

import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from itertools import product

import pytest

from tests.docker_home.docker_pi import OLD_PI, WorldWithDocker
from tests.docker_judge import images
from tests.docker_judge.docker import DockerMachine
from tests.docker_judge.expected import UNREACHED
from tests.machines.cluster.test_worst_days import PIS
from tests.machines.reach import clients
from tests.machines.reach.clients import SteadySender, find_network, gets_datagram, gets_page
from tests.machines.reach.home import (  # noqa: F401
    FILES,
    HOME_NETWORK,
    HOUSE,
    IMAGE,
    OWN_RULES,
    PRINTER,
    WIKI,
    _systems,
    home_of,
)
from tests.machines.support.fresh import WEB, fresh

OLD_ADDRESS = "10.77.0.11"
ONLY_IN_DOCKER = {
    "vault": f"""services:
  vault: {{image: '{IMAGE}', container_name: vault, ports: ["9000:9000"], command: [sh, -c, 'serve 5432; serve 9000; idle']}}
""",
    "proxy": f"""services:
  proxy:
    image: {IMAGE}
    ports: ["80:80"]
    command: [sh, -c, 'printf "A:{HOME_NETWORK}\\nD:*\\n" >/guard; httpd -c /guard -p 80 -h /bin; exec idle']
""",
}
"""The proxy stands in for any that judges its visitors by their address."""
SETTLING_S = 12.0


@dataclass
class Side:
    """Where things are at one moment."""

    engine: str
    nodes: dict[str, str]
    wiki: str
    house: str
    door: str


class OldDocker(DockerMachine):
    def __init__(self, home):
        self.home = home.stage.pi(OLD_PI).host_path_of("/home")
        self.run = lambda line: home.run(OLD_PI, line)


def inspect(home, engine, node, container):
    """Returns its network and its own address."""
    [found] = json.loads(home.run(node, f"{engine} inspect --type=container {container}"))
    addresses = [network["IPAddress"] for network in found["NetworkSettings"].get("Networks", {}).values()]
    return find_network(home.stage.pi(node), found["State"]["Pid"]), [*addresses, ""][0]


def list_tries(home, side, sender):
    """Returns a function for each caller and way, which tells whether that gets through."""
    stage = home.stage
    found = {name: inspect(home, side.engine, node, name) for name, node in side.nodes.items()}
    wiki_node = side.nodes["wiki"]
    other_node = next(name for name in stage.world.powered if name != wiki_node)
    callers = {name: network for name, (network, _) in found.items() if name != "wiki"}
    callers |= {"device": home.device, "another Pi": find_network(stage.pi(other_node))}
    inside = found["wiki"][1]
    with stage.world.controller.enter():
        subprocess.run(["ip", "route", "replace", inside, "via", stage.world.address(wiki_node)], check=True)
    ways = {
        "published port": (gets_page, side.wiki, 8080),
        "published UDP port": (gets_datagram, side.wiki, 5140),
        "loopback port": (gets_page, side.wiki, 8081),
        "private port": (gets_page, side.wiki, 8082),
        "unpublished port": (gets_page, side.wiki, 8083),
        "app in the Pi's network": (gets_page, side.house, 8090),
        "printer": (gets_page, *PRINTER),
        "site for the home's network": (gets_page, side.door, 80, "printer.home"),
    }
    if OLD_PI in stage.world.powered:
        ways["Docker's published port"] = (gets_page, OLD_ADDRESS, 9000)
    callers |= {"wiki": found["wiki"][0], "its Pi": find_network(stage.pi(wiki_node))}
    tries = {
        (caller, way): partial(ask, network, *at) for caller, network in callers.items() for way, (ask, *at) in ways.items()
    }
    vault = inspect(home, "docker", OLD_PI, "vault")[1] if OLD_PI in stage.world.powered else ""
    for caller in ("friend", "stranger", "wiki") if vault else ():
        tries[caller, "Docker's database"] = partial(gets_page, callers[caller], vault, 5432)
    for caller in ("device", "stranger"):
        tries[caller, "container's own address"] = partial(gets_page, callers[caller], inside, 8083)
    for caller in ("friend", "stranger"):
        line = f"{side.engine} exec {caller} timeout 4 wget -q -O - wiki:8083/say"
        tries[caller, "by name"] = lambda caller=caller, line=line: bool(home.run(side.nodes[caller], line, check=False))
    return tries | {
        ("its Pi", "port at the loopback address"): partial(gets_page, callers["its Pi"], "127.0.0.1", 8081),
        ("device", "UDP from one port"): sender.is_answered,
        ("device", "broadcast"): partial(clients.is_broadcast_heard, home.device, callers["wiki"], 7359),
        ("device", "IPv6"): partial(gets_page, home.device, f"fd77::1{wiki_node[-1]}", 8080),
        ("device", "IPv6 in the Pi's network"): partial(gets_page, home.device, f"fd77::1{side.nodes['house'][-1]}", 8090),
    }


def run_tries(tries):
    with ThreadPoolExecutor(len(tries)) as pool:
        return dict(zip(tries, pool.map(lambda attempt: attempt(), tries.values()), strict=True))


def connect(home, address):
    link = clients.open_socket(home.device, address)
    link.connect((address, 8080))
    return link


def ask_docker(home):
    docker = OldDocker(home)
    docker.load(IMAGE, images.configuration("plain"), images.layer())
    docker.run("docker network create proxy")
    for app, text in (FILES | ONLY_IN_DOCKER).items():
        (docker.home / app).mkdir()
        (docker.home / app / "compose.yml").write_text(text)
    with closing(SteadySender(home.device, OLD_ADDRESS, 5140)) as sender:
        docker.up(*FILES, *ONLY_IN_DOCKER)
        side = Side("docker", dict.fromkeys(FILES, OLD_PI), OLD_ADDRESS, OLD_ADDRESS, OLD_ADDRESS)
        table = run_tries(list_tries(home, side, sender))
    for app in (*FILES, "proxy"):
        docker.compose(app, "down --timeout 0")
    docker.run("docker update --restart=always vault")
    print(*(f"Docker: {caller} → {way}: {answer}" for (caller, way), answer in table.items()), sep="\n", flush=True)
    assert {*table.values()} == {True, False}
    return table


class Judge:
    def __init__(self, home, of_docker):
        self.home = home
        assert all(of_docker[attempt] for attempt in UNREACHED), "the manual lists a difference that is none"
        self.expected = of_docker | dict.fromkeys(UNREACHED, False)
        self.sender = SteadySender(home.device, WIKI, 5140)
        self.differences = {}

    def compare(self, moment):
        """What is closed gets one try. What is open gets some seconds, in which its program starts."""
        self.home.stage.until(lambda: all(map(self.home.find_holder, FILES)), "all apps run", 90.0)
        nodes = {app: self.home.find_holder(app) for app in FILES}
        self.home.stage.until(lambda: gets_page(self.home.device, WEB, 80, "printer.home"), "the door answers", 60.0)
        tries = list_tries(self.home, Side("podman", nodes, WIKI, HOUSE, WEB), self.sender)
        missing = {key: attempt for key, attempt in tries.items() if self.expected[key]}
        end_s = time.monotonic() + SETTLING_S
        while missing and time.monotonic() < end_s:
            missing = {key: missing[key] for key, answer in run_tries(missing).items() if not answer}
        closed = run_tries({key: attempt for key, attempt in tries.items() if not self.expected[key]})
        wrong = [f"{caller} misses {way}" for caller, way in missing]
        wrong += [f"{caller} reaches {way}" for (caller, way), answer in closed.items() if answer]
        print(f"== {moment}, {nodes}: {wrong or 'as under Docker'}", flush=True)
        for text in wrong:
            self.differences.setdefault(text, []).append(f"{moment} {nodes}")

    def try_placements(self, moment, placements):
        """The reverse proxy moves with the wiki, and the app in the Pi's network with the callers."""
        for wiki_node, other_node in placements:
            for name, node in (("wiki", wiki_node), ("web", wiki_node), ("friend", other_node), ("house", other_node)):
                self.home.move(name, node)
            self.compare(moment)

    def take_over(self, moment, victim):
        self.home.move("wiki", victim)
        self.home.stage.until(lambda: gets_page(self.home.device, WIKI, 8080), "the wiki answers", 30.0)
        self.home.stage.settled("wiki")
        with connect(self.home, WIKI) as old_link:
            self.home.stage.world.cut(victim)
            self.compare(f"{moment}, without {victim}")
            old_link.settimeout(10)
            try:
                with suppress(ConnectionError):
                    clients.finish_request(old_link)
            except TimeoutError:
                self.differences.setdefault("an old connection hangs", []).append(moment)
        self.home.stage.world.plug(victim)
        self.home.stage.world.wait_for_ssh(victim)
        give_ipv6_address(self.home, victim)
        self.home.stage.settled(*FILES)


def give_ipv6_address(home, name):
    interface = home.run(name, "ip -brief address show to 10.77.0.0/24").split()[0].partition("@")[0]
    home.run(name, f"ip address replace fd77::1{name[-1]}/64 dev {interface} nodad")


@pytest.mark.rare
@fresh(3, powered=False, world_type=WorldWithDocker, most_s=1_500.0)
def test_the_pis_reach_what_docker_reaches(stage):
    with home_of(stage) as home:
        for name in PIS:
            give_ipv6_address(home, name)
        of_docker = ask_docker(home)
        home.install(*FILES)
        judge = Judge(home, of_docker)
        with closing(judge.sender):
            judge.try_placements("plain", [("pi3", "pi1"), ("pi2", "pi2"), ("pi2", "pi3")])
            with connect(home, WIKI) as old_link:
                home.turn_ufw_on("pi2")
                (stage.pi("pi3").host_path_of("/etc/nftables.conf")).write_text(OWN_RULES)
                home.run("pi3", "nft -f /etc/nftables.conf")
                status = 0
                with suppress(OSError):
                    status = clients.finish_request(old_link)
                if status != 200:
                    judge.differences["a connection has not outlasted the start of ufw"] = []
            judge.try_placements("with firewalls", product(PIS, repeat=2))
            judge.take_over("with firewalls", "pi2")
            judge.try_placements("after a boot with ufw", [("pi2", "pi3")])
            judge.take_over("with firewalls", "pi1")
            judge.try_placements("after a boot with Docker", [("pi1", "pi1")])
        assert judge.differences == {}
