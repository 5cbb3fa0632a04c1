"""Pis that have lived through a seeded history behave like the same Pis after a reboot, and like a fresh card.

PICLUSTER_SEED repeats a history, PICLUSTER_EVENTS names its events, and PICLUSTER_RELEASE plays it with an earlier release.

Not covered: real Wi-Fi, Podman with firewalld or iptables-legacy, and the routes of a real VPN client in a container.
"""

import os
import random
import re
import shutil
import time
import tomllib
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

import pytest

from picluster.inventory.toml.editor import TomlEditor
from picluster.lab.booted.hardware import Hardware
from tests.docker_judge import images
from tests.machines.addresses.node_state import COMMANDS, observe_announcements, observe_node
from tests.machines.addresses.router import DHCP_PROFILE, PROFILE, serving_dhcp
from tests.machines.cluster.test_worst_days import PIS, Owner
from tests.machines.reach.clients import find_house, find_network, gets_datagram, gets_page
from tests.machines.reach.home import IMAGE, NAMES, PRINTER, serve_printer
from tests.machines.support.fresh import WEB, card_of, fresh
from tests.machines.support.image_server import Images, serving
from tests.machines.support.plans import list_planned_changes
from tests.machines.support.prepared_cards import PreparedWorld
from tests.patience import until
from tests.support.releases import RELEASES, unpack_release

pytestmark = pytest.mark.needs("dnsmasq", "nft")

OLD = "10.77.0.11"
RESERVED = {"pi1": OLD, "pi2": "10.77.0.12", "pi3": "10.77.0.13"}
ADDRESSES = {"wiki": "10.77.0.101", "syslog": "10.77.0.102", "hub": "10.77.0.103"}
PLACES = {"web": "pi1", "wiki": "pi2", "syslog": "pi3", "hub": "pi3", "house": "pi2"}
SHARED = "networks: {proxy: {external: true}}\n"
WIKI = f"""{SHARED}services:
  wiki:
    image: {IMAGE}
    networks: [proxy]
    ports: ["8080:8080", "{{private}}8081:8081"]
    command: [sh, -c, 'serve 8080; serve 8081; serve 8083; exec idle']
    volumes: [./data:/data]
"""
SYSLOG = f"""{SHARED}services:
  syslog: {{image: '{IMAGE}', networks: [proxy], ports: ["5140:5140/udp"], command: [sh, -c, '{NAMES}; exec idle']}}
"""
HUB = f"services: {{hub: {{image: '{IMAGE}', network_mode: host, command: [sh, -c, 'serve 8090; exec idle']}}}}"
WORKER = f"services: {{worker: {{image: '{IMAGE}', volumes: ['./data:/data']}}}}"
INVENTORY = f"""
[apps.wiki]
compose = "wiki"
address = "{ADDRESSES["wiki"]}"
old_address = "{OLD}"
rehearse = false
size = "300 MB"
nodes = ["pi1", "pi2", "pi3"]
[apps.syslog]
compose = "syslog"
address = "{ADDRESSES["syslog"]}"
old_address = "{OLD}"
rehearse = false
[apps.hub]
compose = "hub"
address = "{ADDRESSES["hub"]}"
old_address = "{OLD}"
old_ports = ["8090"]
rehearse = false
[sites."wiki.home"]
service = "wiki"
port = 8081
"""
EVIDENCE = "ip -4 -brief address; cat /run/picluster-firewall/loaded; journalctl -n 20 -u picluster-firewall"
PATIENCE_S = 60.0
EXPLAINED = {
    r"table table \S+ (filter|nat|mangle|netavark)$|(interface|address|route) .*podman0": "Podman keeps these after use",
    r"table table \S+ picluster-(waiting|door|services)$": "the gate makes these at their first use, and they are empty",
    r"running container-\S+ failed$": "systemd remembers that a unit was killed, until its next start",
    r"running picluster-verify\.\w+ (running|waiting)$": "the card is verified shortly after each boot",
    r"rule .* socket cgroupv2 ": "nft lists only the number of a control group",
}
"""The differences that are no bugs."""
AFTER_AN_UNDO = r"pi1 address eth0 10\.77\.0\.21/32|pi1 route default |all mDNS pi1 "
"""After `float --undo`, the Pi has both addresses and a static route until it boots (docs/guides/old-address.md)."""


class World(PreparedWorld):
    def _uses_network_manager(self, _name):
        return True

    def wait_for_ssh(self, name):
        """Its address is the router's or the inventory's choice."""
        line = "systemctl is-active --quiet ssh && ip -4 route show default"
        until(lambda: self.pi(name).run("sh", "-c", line, check=False), f"{name} has booted", 120.0)

    def _write_card_files(self, name, root):
        super()._write_card_files(name, root)
        (root / PROFILE).write_text(DHCP_PROFILE)
        (root / "etc/hostname").write_text(f"{name}\n")


class History(ExitStack):
    def __init__(self, stage, chance):
        super().__init__()
        self._stage, self._chance = stage, chance
        self._owner = Owner(stage)
        self._device = find_house(stage)
        self._file = stage.desk / "home.toml"
        self._router = self.enter_context(ExitStack())
        self._reserved = dict(RESERVED)
        self._is_private = True
        self._has_returned = False
        self.faults = []

    def _begin(self):
        stage = self._stage
        self._router.enter_context(serving_dhcp(stage.world, self._reserved, "10.77.0.1"))
        nodes = ("--node", f"pi1={OLD}", "--node", "pi2", "--node", "pi3", "--subnet", "10.77.0.0/24")
        stage.picluster("new", "home", "--yes", "--no-look", *nodes, "--address", f"web={WEB}")
        for name in PIS:
            stage.world.flash(name, replace(card_of(stage, name), network_manager=True))
        stage.world.boot_all()
        for app, text in {
            "wiki": WIKI.replace("{private}", "127.0.0.1:"),
            "syslog": SYSLOG,
            "hub": HUB,
            "worker": WORKER,
        }.items():
            (stage.desk / app).mkdir()
            (stage.desk / app / "compose.yml").write_text(text)
        self._file.write_text(self._file.read_text() + INVENTORY)
        self._edit(lambda editor: editor.set(("failover", "lease_ms"), "1000"))

    def _keys(self):
        return tomllib.loads(self._file.read_text())

    def _edit(self, change):
        editor = TomlEditor(self._file.read_text())
        change(editor)
        self._file.write_text(editor.text)
        self._owner.asks("up --yes", 0)

    def _toggle(self, path, add):
        section = self._keys()
        for key in path:
            section = section.get(key, {})
        self._edit(lambda editor: editor.remove_path(path) if section else add(editor))

    def _list_containers(self):
        """Return the node and the first process of each container. Podman also lists those that were killed."""
        listing = (
            "podman ps --format '{{.Names}} {{.Pid}}' | while read app pid; do [ ! -e /proc/$pid ] || echo $app $pid; done"
        )
        rows = ((name, line.split()) for name in PIS for line in self._stage.pi(name).run("sh", "-c", listing).splitlines())
        return {app: (name, pid) for name, (app, pid) in rows}

    def _observe_containers(self):
        lines = set()
        for app, (node, pid) in self._list_containers().items():
            command = ("nsenter", "--target", pid, "--net", "sh", "-c", "nft list ruleset; ip -4 route")
            inside = self._stage.pi(node).run(*command).splitlines() if app != "hub" else ()
            lines |= {f"{app}: {line.strip()}" for line in (f"process {pid} on {node}", *inside)}
        return lines

    def _calls(self, app, url):
        node = self._list_containers().get(app, [""])[0]
        line = f"podman exec {app} timeout 3 wget -qO /dev/null {url}/say && echo yes"
        return bool(node and self._stage.pi(node).run("sh", "-c", line, check=False).strip().endswith("yes"))

    def _worker_calls_out(self):
        node, pid = self._list_containers().get("worker", ("", ""))
        return bool(node) and gets_page(find_network(self._stage.pi(node), pid), *PRINTER)

    def _list_expectations(self):
        """Return what clients have to reach, and what they must not."""
        keys = self._keys()
        device = self._device
        is_listed = "old_addresses" in keys
        is_closed = self._is_private or "allow" in keys["sites"]["wiki.home"]
        return {
            "the wiki": (partial(gets_page, device, ADDRESSES["wiki"], 8080), True),
            "its site": (partial(gets_page, device, WEB, 80, "wiki.home"), True),
            "its private port": (partial(gets_page, device, ADDRESSES["wiki"], 8081), not is_closed),
            "syslog": (partial(gets_datagram, device, ADDRESSES["syslog"], 5140), True),
            "the wiki at the old address": (partial(gets_page, device, OLD, 8080), True),
            "syslog at the old address": (partial(gets_datagram, device, OLD, 5140), True),
            "the hub at the old address": (partial(gets_page, device, OLD, 8090), not is_listed),
            "SSH at the old address": (lambda: self._stage.host_key_at(OLD) == self._host_key, True),
            "the wiki from syslog": (partial(self._calls, "syslog", "http://wiki:8083"), True),
            "the wiki from the hub": (partial(self._calls, "hub", f"http://{OLD}:8080"), True),
            "the printer from the worker": (self._worker_calls_out, "worker" in keys["apps"]),
        }

    def _check_clients(self, moment):
        waiting = self._list_expectations()
        end_s = time.monotonic() + PATIENCE_S
        while waiting and time.monotonic() < end_s:
            waiting = {name: (ask, wanted) for name, (ask, wanted) in waiting.items() if ask() != wanted}
        self.faults += [f"{moment}: {name} is {'not ' * wanted}reached" for name, (_, wanted) in waiting.items()]
        for name in PIS if waiting else ():
            print(f"== {name}", self._stage.pi(name).run("sh", "-c", EVIDENCE, check=False), sep="\n", flush=True)
        try:
            self._stage.settled("wiki", most_s=2 * PATIENCE_S)
        except AssertionError as error:
            self.faults.append(f"{moment}: {error}")

    def _observe(self, moment):
        self._check_clients(moment)
        for address, node in PLACES.items():
            if address != "house" or "house" in self._keys()["addresses"]:
                said = self._stage.picluster("move", address, "--to", node, code=None)
                self.faults += [f"{moment}: {said.text}"] if said.code else []
        self._check_clients(f"{moment}, in their places")
        lines = {f"{name} {line}" for name in PIS for line in observe_node(self._stage, name)}
        lines |= {f"all {line}" for line in observe_announcements(self._stage)}
        lines = {line for line in lines if not (self._has_returned and re.match(AFTER_AN_UNDO, line))}
        return {line for line in lines if not any(re.match(known, line.partition(" ")[2]) for known in EXPLAINED)}

    def _compare(self, lived, moment):
        now = self._observe(moment)
        self.faults += [f"only before {moment}: {line}" for line in sorted(lived - now)]
        self.faults += [f"only after {moment}: {line}" for line in sorted(now - lived)]

    def _reboot_all(self):
        for name in PIS:
            self._stage.pi(name).run("sync")
        self._stage.world.cut_all()
        self._stage.world.boot_all()

    def _replace_card(self, name):
        self._owner.asks(f"node replace {name} --yes", 0)
        self._stage.world.flash(name, replace(card_of(self._stage, name), network_manager=True))
        self._stage.world.boot_all()
        self._change(f"node add {name} --yes")

    def _change(self, line):
        self._owner.asks(line, 0)
        self.faults += [f"{line} has left to up: {change}" for change in list_planned_changes(self._stage)]

    def key(self):
        self._change("key rotate --yes")

    def port(self):
        self._is_private = not self._is_private
        (self._stage.desk / "wiki/compose.yml").write_text(WIKI.replace("{private}", "127.0.0.1:" * self._is_private))
        needs_list = not self._is_private and "old_addresses" not in self._keys()
        self._owner.asks("up --yes", 2 if needs_list else 0)
        if needs_list:
            self.senders()

    def app(self):
        others = {app: place for app, place in self._list_containers().items() if app != "worker"}
        keys = {"compose": "worker", "address": "syslog", "size": "300 MB"}

        def add(editor):
            editor.add_table(("apps", "worker"), keys)
            editor.set(("apps", "worker", "nodes"), '["pi1", "pi2", "pi3"]')
            editor.set(("apps", "worker", "rehearse"), "false")

        self._toggle(("apps", "worker"), add)
        now = self._list_containers()
        self.faults += [f"{app} was restarted by another app's edit" for app in others if now.get(app) != others[app]]

    def guard(self):
        path = ("sites", "wiki.home", "allow")
        self._toggle(path, lambda editor: editor.set(path, '["10.77.0.0/24"]'))

    def senders(self):
        def add(editor):
            for port, senders in {"8080": "10.77.0.0/24", "5140/udp": "everyone", "8090": "203.0.113.0/24"}.items():
                editor.set(("old_addresses", OLD, "ports", port), f'["{senders}"]')

        self._toggle(("old_addresses",), add)

    def float(self):
        self._has_returned = "house" in self._keys()["addresses"]
        way = "--undo" if self._has_returned else "--new-address 10.77.0.21"
        self._change(f"float {OLD} {way} --yes")

    def failover(self):
        name = self._chance.choice(PIS)
        self._stage.pi(name).run("sync")
        self._stage.world.cut(name)
        self._stage.until(partial(gets_page, self._device, ADDRESSES["wiki"], 8080), "the wiki answers", PATIENCE_S)
        self._stage.world.boot_all()

    def flush(self):
        """Podman has other rules on each release of Debian, so both run a container."""
        for address, node in (("wiki", "pi2"), ("syslog", "pi3")):
            self._stage.picluster("move", address, "--to", node)
        self._check_clients("before a flush")
        before = self._observe_containers()
        for name in PIS:
            self._stage.pi(name).run("nft", "flush", "ruleset")
        self._check_clients("after a flush")
        self.faults += [f"a flush has changed {line}" for line in sorted(before ^ self._observe_containers())]

    def link(self):
        with self._stage.unplugged(self._chance.choice(PIS)):
            time.sleep(10)

    def lease(self):
        self._reserved["pi3"] = "10.77.0.33" if self._reserved == RESERVED else RESERVED["pi3"]
        self._router.close()
        self._router.enter_context(serving_dhcp(self._stage.world, self._reserved, "10.77.0.1"))
        self._stage.pi("pi3").run("nmcli", "connection", "up", "Wired connection 1")

    def play(self, events):
        self._begin()
        self._host_key = self._stage.host_key_at(OLD)
        self._check_clients("at first")
        for number, event in enumerate(events):
            print(f"== {time.strftime('%X')} {event}; {len(self.faults)} faults", flush=True)
            getattr(self, event)()
            self._check_clients(f"after event {number}, {event}")
        lived = self._observe("the end")
        assert {line.split()[1] for line in lived} == {*COMMANDS, "rule", "peer", "mDNS"}, "something is not observed"
        self._reboot_all()
        self._compare(lived, "the reboot")
        self._replace_card(self._chance.choice(PIS[1:]))
        self._compare(lived, "the new card")


def draw_events(chance):
    """Each happens once, and some a second time, which undoes an edit."""
    kinds = ["port", "app", "guard", "senders", "float", "failover", "flush", "link", "lease", "key"]
    events = kinds + chance.sample(kinds, 4)
    return chance.sample(events, len(events))


@pytest.mark.rare
@fresh(3, powered=False, world_type=World, hardware=Hardware(releases={"pi3": 12}), most_s=2_400.0)
def test_pis_with_a_history_are_like_pis_that_have_just_booted(stage):
    seed = int(os.environ.get("PICLUSTER_SEED") or random.randrange(10**6))
    chance = random.Random(seed)
    events = os.environ["PICLUSTER_EVENTS"].split() if "PICLUSTER_EVENTS" in os.environ else draw_events(chance)
    print(f"== seed {seed}: {' '.join(events)}", flush=True)
    if release := os.environ.get("PICLUSTER_RELEASE"):
        program = stage.world.directory / "program"
        shutil.rmtree(program / "picluster")
        unpack_release(RELEASES[release], program, whole=True)
    registry = Images()
    registry.put("plain:1", images.layer(), images.configuration("plain"))
    with serve_printer(stage), serving(registry, stage.world.controller), History(stage, chance) as history:
        try:
            history.play(events)
        finally:
            print("== faults:", *history.faults, sep="\n", flush=True)
        assert not history.faults, "\n".join((f"seed {seed}", *history.faults))
