"""A seeded history of the commands that change a cluster, with a balanced site, DNS, and edits that are not applied.

After each command, `up` has nothing to do but those edits, and clients see exactly the present members.
"""

import socket
from contextlib import ExitStack, contextmanager, suppress

from picluster.lab.booted.stock_system import PASSWORD
from tests.machines.cluster.test_worst_days import Owner
from tests.machines.reach.clients import find_house, open_socket
from tests.machines.support.dns_client import DNS, knows
from tests.machines.support.fresh import PROMPT, WEB, YES, card_of
from tests.machines.support.plans import list_planned_changes
from tests.notifications.receiver import receiving

SPARE = "pi4"
UNIT = """[Service]
RuntimeDirectory=greeter
ExecStartPre=/bin/sh -c 'echo %H >/run/greeter/index.html'
ExecStart=/usr/bin/python3 -m http.server 8080 --directory /run/greeter
[Install]
WantedBy=multi-user.target
"""
SECTIONS = """
[services.greeter]
unit = "greeter.service"
run = "everywhere"
files = { "/etc/systemd/system/greeter.service" = "greeter.service" }
check = { tcp = 8080 }

[sites."greeter.home"]
service = "greeter"
port = 8080
"""
WAITING_SECTION = '\n[addresses.later]\naddress = "10.77.0.90"\n'
RUNNING = "systemctl list-units --plain --no-legend --state=active 'picluster*' 'greeter*' 'second*' 'haproxy*' 'dnsmasq*'"
PATIENCE_S = 60.0


def draw_events(chance):
    """The fourth Pi joins, and leaves at the end. Everything else happens in between, in any order."""
    events = ["vote", "replace", "rotate", "notify", "up_of_one_service", "power_cut", "rejoin_while_one_is_off"]
    return ["join", *chance.sample(events, len(events)), "leave", "power_cut"]


class MemberHistory:
    def __init__(self, stage, chance):
        self._stage, self._chance = stage, chance
        self._owner = Owner(stage)
        self._house = find_house(stage)
        self._members = ["pi1", "pi2", "pi3"]

    def play(self, events):
        desk = self._stage.desk
        (desk / "greeter.service").write_text(UNIT)
        (desk / "home.toml").write_text((desk / "home.toml").read_text() + SECTIONS)
        self._owner.asks(f"services add dns --yes --set address={DNS}", 0)
        self._owner.asks("up --yes", 0)
        for event in events:
            print(f"== {event}", flush=True)
            with self._waiting_edits():
                getattr(self, event)()
                self._check_clients()
            assert list_planned_changes(self._stage) == [], f"{event} has left this to `up`"

    @contextmanager
    def _waiting_edits(self):
        """No command applies these. The file of DNS belongs to a service that changes with the members."""
        edits = {
            self._stage.desk / "greeter.service": lambda text: text.replace("echo %H", "echo edited"),
            self._stage.desk / "dns/dnsmasq.conf": lambda text: f"{text}host-record=edited.lan,10.77.0.90\n",
        }
        before = {path: path.read_text() for path in edits if self._chance.random() < 0.7}
        for path, text in before.items():
            path.write_text(edits[path](text))
        inventory = self._stage.desk / "home.toml"
        inventory.write_text(inventory.read_text() + WAITING_SECTION * (self._chance.random() < 0.7))
        yield
        for name in self._members:
            files = "cat /etc/dnsmasq.d/picluster.conf /etc/systemd/system/greeter.service /etc/picluster/cluster.toml"
            text = self._stage.pi(name).run("sh", "-c", files)
            assert not [word for word in ("edited", "10.77.0.90") if word in text], f"{name} has got an edit"
        is_edited = WAITING_SECTION in inventory.read_text()
        inventory.write_text(inventory.read_text().replace(WAITING_SECTION, ""))
        for path, text in before.items():
            path.write_text(text)
        if is_edited:  # the Pis have the settings in other words
            assert {line.split()[1] for line in list_planned_changes(self._stage)} <= {
                "/etc/picluster/cluster.toml",
                "picluster",
            }
            self._owner.asks("up --yes", 0)

    def _list_greeters(self, address):
        names = set()
        for _ in range(16):
            with open_socket(self._house, address) as link, suppress(OSError):
                link.connect((address, 80))
                link.sendall(b"GET / HTTP/1.0\r\nHost: greeter.home\r\n\r\n")
                names.add(b"".join(iter(lambda link=link: link.recv(4096), b"")).decode().split()[-1])
        return sorted(names)

    def _check_clients(self):
        stage = self._stage
        for address in (WEB, *map(stage.world.address, self._members)):
            what = f"the site at {address} uses {self._members}"
            stage.until(lambda address=address: self._list_greeters(address) == self._members, what, PATIENCE_S)
        assert stage.settled(nodes=self._members).quorum.spare_votes, "no plan of this history gives up failover"
        with suppress(socket.timeout):  # the first question may have to find the address
            knows(stage.world.controller, "pi1.lan")
        assert [name for name in stage.names if knows(stage.world.controller, f"{name}.lan")] == self._members
        if SPARE not in self._members:
            assert [line for line in stage.pi(SPARE).run("sh", "-c", RUNNING).splitlines() if ".slice" not in line] == []

    def _add(self, code):
        logins = [(YES, "y"), (PROMPT, PASSWORD)]
        self._owner.asks(f"node add {SPARE} --address {self._stage.world.address(SPARE)} --yes", code, logins)
        self._members.append(SPARE)

    def join(self):
        self._add(0)

    def leave(self):
        self._owner.asks(f"node remove {SPARE} --yes", 0)
        self._members.remove(SPARE)

    def vote(self):
        assert SPARE not in self._stage.settled(nodes=self._members).quorum.voters
        self._owner.asks(f"node add {SPARE} --voter --yes", 0)
        assert SPARE in self._stage.settled(nodes=self._members).quorum.voters

    def replace(self):
        name = self._chance.choice(self._members[:3])
        with self._stage.begun("node", "replace", name, "--yes", "--wait", "5m") as replacing:
            assert self._stage.says(replacing, f"image flash {name}")
            self._stage.world.flash(name, card_of(self._stage, name))
            self._stage.world.plug(name)
            said = replacing.communicate(timeout=600)[0]
        print(said, flush=True)
        assert replacing.returncode == 0, said

    def rotate(self):
        self._owner.asks("key rotate --yes", 0)

    def up_of_one_service(self):
        desk = self._stage.desk
        (desk / "second.service").write_text(UNIT.replace("greeter", "second").replace("8080", "8081"))
        sections = SECTIONS.replace("greeter", "second").replace("8080", "8081")
        (desk / "home.toml").write_text((desk / "home.toml").read_text() + sections)
        self._owner.asks("up second --yes", 0)
        assert knows(self._stage.world.controller, "second.home")

    def notify(self):
        with ExitStack() as stack:
            with self._stage.world.controller.enter():
                inbox = stack.enter_context(receiving("10.77.0.4"))
            self._owner.asks(f"notify add --server={inbox.url} --yes", 0)

    def power_cut(self):
        for name in self._stage.names:
            self._stage.pi(name).run("sync")
        self._stage.world.cut_all()
        self._stage.world.boot_all()

    def rejoin_while_one_is_off(self):
        self.leave()
        self._check_clients()
        name = self._chance.choice(self._members)
        self._stage.pi(name).run("sync")
        self._stage.world.cut(name)
        self._add(1)
        self._stage.world.boot_all()
        self._owner.asks(f"node add {name} --yes", 0)
