"""What `node remove` hands to whom, what it refuses, and that the guard of `up` accepts each of its edits."""

from dataclasses import replace

import pytest

from picluster.controller.edits.holdings import Holdings, collect_used_volumes
from picluster.controller.emptying.edits import add_heirs, drop_node, read_notes, remove_notes, write_notes
from picluster.controller.emptying.plan import Situation, plan_emptying
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import (
    ClusterSnapshot,
    FloatingView,
    NodeState,
    NodeView,
    QuorumView,
    ServiceNodeView,
    ServiceView,
)
from picluster.inventory import load
from picluster.inventory.editing import remove_node_from_inventory
from picluster.inventory.loader import load_for_nodes
from picluster.inventory.stored import StoredInventory
from picluster.inventory.survival import list_possible_hosts
from tests.controller.edits.house import PLACE, App, House
from tests.support.tables import cases

GB = 10**9
HEAD = '[cluster]\nname = "home"\n[quorum]\nvoters = ["pi1", "pi2", "pi3"]\n[addresses.web]\naddress = "192.168.1.50"\n'
TWO = 'nodes = ["pi2", "pi1"]\n'
HERE = 'nodes = ["pi2"]\nkeep = "here"\n'
DATA = "web: {image: a, volumes: ['./data:/data']}"
BARE = "web: {image: a}"
STICK = "web: {image: a, volumes: ['./data:/data'], devices: ['/dev/ttyUSB0:/dev/ttyUSB0']}"
TUNNEL = STICK.replace("ttyUSB0", "net/tun")
SHARE = "web: {image: a, volumes: ['/mnt/nas/films:/data']}"
UNIT = '[addresses.d]\naddress = "192.168.1.90"\n{}[services.d]\nunit = "d.service"\naddress = "d"\nvolumes = ["d"]\n'
EVERYWHERE = '[services.e]\nunit = "e.service"\nrun = "everywhere"\nvolumes = ["e"]\n[volumes.e]\n'


class Home:
    """Pis of which pi2 leaves. Each app is the services of its Compose file, and its further keys."""

    def __init__(self, folder, size=4, more="", **apps):
        self.source = str(folder / "home.toml")
        self.text = HEAD + "".join(f"[nodes.pi{number}]\n" for number in range(1, size + 1))
        for number, (name, (services, keys)) in enumerate(apps.items(), 61):
            (folder / name).mkdir()
            (folder / name / "compose.yml").write_text(f"services: {{{services}}}")
            address = "" if keys.startswith("address") else f'address = "192.168.1.{number}"\n'
            self.text += f'[apps.{name}]\ncompose = "{name}"\n{address}{keys}\n'
        self.text += more

    def plan(self, **facts):
        return plan_emptying(observe(self.text, self.source, **facts))

    def empty(self, **facts):
        """Return the inventory without pi2."""
        plan = self.plan(**facts)
        assert plan.obstacles == ()
        text = drop_node(add_heirs(self.text, "pi2", plan.transfers), "pi2", plan.transfers)
        return remove_node_from_inventory(text, self.source, "pi2")


def observe(text, source, node="pi2", *, off=(), stopped=(), unable=(), standby=(), holdings=(), **fields):
    """Each app runs on the first of its Pis that is on."""
    inventory = load(text, source)
    states = dict.fromkeys(off, NodeState.SILENT) | dict.fromkeys(standby, NodeState.STANDBY)
    nodes = tuple(NodeView(one.name, one.role, True, states.get(one.name, NodeState.READY)) for one in inventory.nodes)
    services, addresses = [], {}
    for service in inventory.services:
        hosts = [name for name in list_possible_hosts(inventory, service) if name not in (*off, *unable)]
        hosts.sort(key=lambda name: name != node)
        reports = [ServiceNodeView(name, ServiceState.RUNNING) for name in hosts[:1] if service.app_name not in stopped]
        reports += [ServiceNodeView(name, ServiceState.STOPPED) for name in hosts[1:]]
        lack = (make_reason(Code.NO_DEVICE, "/dev/ttyUSB0"),)
        reports += [ServiceNodeView(name, ServiceState.MISSING, reasons=lack) for name in unable]
        services.append(ServiceView(service.name, service.unit, service.run, service.address, tuple(reports)))
        addresses[service.address] = FloatingView(service.address, "", (), next(iter(hosts), None))
    snapshot = ClusterSnapshot("home", "", nodes, tuple(addresses.values()), QuorumView((), (), 0), services=tuple(services))
    usual = Holdings(inventory, free={PLACE: 20 * GB})
    answers = {name: replace(usual, **dict(holdings).get(name, {})) for name in inventory.node_names if name not in off}
    return replace(Situation(node, text, inventory, inventory, (), snapshot, answers), **fields)


def list_hosts(text, source):
    inventory = load(text, source)
    return {
        service.app_name: "".join(name[2:] for name in list_possible_hosts(inventory, service))
        for service in inventory.services
    }


MOVABLE = {
    "an app with data": ({"a": (DATA, TWO)}, {"a": "14"}),
    "no mounts": ({"a": (BARE, TWO)}, {"a": "14"}),
    "the default nodes": ({"a": (DATA, "")}, {"a": "14"}),
    "no mounts, and all nodes by default": ({"a": (BARE, "")}, {"a": "134"}),
    "at an address of the inventory": ({"a": (DATA, f'address = "web"\n{TWO}')}, {"a": "14"}),
    "no mounts, at an address of the inventory": ({"a": (BARE, 'address = "web"\n')}, {"a": "134"}),
    "two apps at one address": ({"a": (DATA, TWO), "b": (DATA, f'address = "a"\n{TWO}')}, {"a": "14", "b": "14"}),
    "a neighbour without the key": ({"a": (DATA, TWO), "b": (DATA, 'address = "a"\n')}, {"a": "14", "b": "14"}),
    "two apps are spread": ({"a": (DATA, TWO), "b": (DATA, TWO)}, {"a": "14", "b": "13"}),
    "three replicas stay three": ({"a": (DATA, 'nodes = ["pi1", "pi2", "pi3"]')}, {"a": "134"}),
    "an app elsewhere": ({"a": (DATA, 'nodes = ["pi1", "pi3"]')}, {"a": "13"}),
    "a mirror": ({"a": (DATA, f'{TWO}keep = "every write"')}, {"a": "14"}),
    "no replica": ({"a": (DATA, HERE)}, {"a": "4"}),
    "one node": ({"a": (BARE, 'nodes = ["pi2"]')}, {"a": "4"}),
    "disks": ({"a": (DATA, f'{TWO}disks = {{ pi1 = "A1", pi2 = "B2" }}')}, {"a": "14"}),
    "one disk": ({"a": (DATA, f'{TWO}disks.pi2 = "B2"')}, {"a": "14"}),
    "a stick on both": ({"a": (STICK, TWO)}, {"a": "14"}),
    "a unit": ({"more": f'{UNIT.format("")}[volumes.d]\n{TWO}keep = "10 s"\n'}, {"d": "14"}),
    "a unit without a replica": ({"more": f'{UNIT.format("")}[volumes.d]\nnodes = ["pi2"]'}, {"d": "4"}),
    "candidates and priorities": (
        {
            "more": UNIT.format('candidates = ["pi1", "pi2"]\npriorities = { pi2 = 200 }\n')
            + f'[volumes.d]\n{TWO}keep = "10 s"\n'
        },
        {"d": "14"},
    ),
    "data on each Pi": ({"more": f'{EVERYWHERE}nodes = ["pi1", "pi2", "pi3"]\n'}, {"e": "134"}),
    "a volume that nothing uses": ({"more": f"[volumes.old]\n{TWO}"}, {}),
    "no spare Pi": ({"size": 3, "a": (DATA, 'nodes = ["pi1", "pi2", "pi3"]')}, {"a": "13"}),
}


@cases("apps, hosts", MOVABLE)
def test_each_app_keeps_as_many_pis_and_its_settings(tmp_path, apps, hosts):
    home = Home(tmp_path, **apps)
    text = home.empty()
    assert list_hosts(text, home.source) == hosts
    before, after = (collect_used_volumes(load(one, home.source)).values() for one in (home.text, text))
    assert [replace(one, nodes=(), disks=()) for one in before] == [replace(one, nodes=(), disks=()) for one in after]


@pytest.mark.parametrize("case", MOVABLE)
def test_the_plan_names_every_section_that_its_edits_change(tmp_path, case):
    home = Home(tmp_path, **MOVABLE[case][0])
    plan = home.plan()

    def list_sections(text):
        tables = StoredInventory.read(load_for_nodes(text, home.source)[1].decode()).tables
        return {
            (kind, name): keys
            for kind in ("addresses", "volumes", "services")
            for name, keys in tables.get(kind, {}).items()
        }

    before = list_sections(home.text)
    for text in (add_heirs(home.text, "pi2", plan.transfers), home.empty()):
        changed = {name for name, keys in list_sections(text).items() if keys != before[name]}
        assert changed - {("volumes", "old")} <= plan.sections


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize("case", MOVABLE)
def test_a_run_after_an_interruption_ends_with_the_same_file(tmp_path, case, line_end):
    home = Home(tmp_path, **MOVABLE[case][0])
    home.text = (home.text.rstrip() + "\n").replace("\n", line_end)
    expected = home.empty()
    transfers = [transfer for transfer in home.plan().transfers if transfer.lists]
    first = write_notes(add_heirs(home.text, "pi2", transfers), "pi2", transfers)
    for home.text in (first, drop_node(first, "pi2", transfers)):
        assert remove_notes(home.empty(), "pi2") == expected
        assert read_notes(home.text, "pi22") == {}


FULL = {"free": {PLACE: GB // 100}}
LARGE = {"filled": {f"{PLACE}/a/live": 30 * GB}}


@cases(
    "apps, facts, hosts",
    {
        "a full Pi is passed over": ({"a": (DATA, TWO)}, {"holdings": {"pi4": FULL}}, {"a": "13"}),
        "no Pi has room": ({"a": (DATA, TWO)}, {"holdings": {"pi2": LARGE}}, {"a": "1"}),
        "a Pi that is off": ({"a": (DATA, TWO)}, {"off": ["pi4"]}, {"a": "13"}),
        "a Pi on standby": ({"a": (DATA, TWO)}, {"standby": ["pi4"]}, {"a": "13"}),
        "the Pi with the backups": ({"a": (DATA, TWO), "more": '[backup]\nto = "pi4"\n'}, {}, {"a": "13"}),
        "the Pi with the device": ({"a": (TUNNEL, HERE)}, {"devices": {"pi3": {"/dev/net/tun"}}}, {"a": "3"}),
        "the Pi with the share": (
            {"a": (SHARE, f'{TWO}shares = ["/mnt/nas"]')},
            {"holdings": {"pi3": {"mounts": ("/", "/mnt/nas")}, "pi4": {"mounts": ("/",)}}},
            {"a": "13"},
        ),
        "a dead Pi": ({"a": (DATA, TWO)}, {"off": ["pi2"], "is_gone": True}, {"a": "14"}),
    },
)
def test_the_heir_can_take_the_app(tmp_path, apps, facts, hosts):
    home = Home(tmp_path, **apps)
    assert list_hosts(home.empty(**facts), home.source) == hosts


@cases(
    "apps, facts, said",
    {
        "a stick": ({"a": (STICK, TWO)}, {"unable": ["pi1"]}, "a needs /dev/ttyUSB0. Provide it on pi1"),
        "another stick of that name": ({"a": (STICK, HERE)}, {"devices": {"pi4": {"/dev/ttyUSB0"}}}, "needs /dev/ttyUSB0"),
        "a stick of a service without data": (
            {"more": '[services.s]\nunit = "s.service"\naddress = "web"\ndevices = ["/dev/ttyUSB0"]\n'},
            {"unable": ["pi1", "pi3", "pi4"]},
            "no other Pi can run s; pi1 cannot run s: no /dev/ttyUSB0",
        ),
        "a share": ({"a": (SHARE, 'nodes = ["pi2"]\nshares = ["/mnt/nas"]')}, {}, "a needs /mnt/nas"),
        "a folder of the Pi": ({"a": (DATA, 'nodes = ["pi2"]\nvolumes = { data = "/home/pi/a" }')}, {}, "/home/pi/a of pi2"),
        "its only disk": ({"a": (DATA, f'{HERE}disks = {{ pi2 = "B2" }}')}, {}, "on the disk B2"),
        "no room for the only copy": ({"a": (DATA, HERE)}, {"holdings": {"pi2": LARGE}}, "only pi2 has the data of a"),
        "a mirror without a spare Pi": ({"a": (DATA, f'{TWO}keep = "every write"')}, {"off": ["pi3", "pi4"]}, "two Pis"),
        "a data move while a Pi is off": ({"a": (DATA, HERE)}, {"off": ["pi3"]}, "Turn on pi3"),
        "a stopped app": ({"a": (DATA, TWO)}, {"stopped": ["a"]}, "picluster services start a"),
        "data of the only instance": ({"more": f'{EVERYWHERE}nodes = ["pi2"]\n'}, {}, "only pi2 has the data of e"),
        "a silent Pi": ({"a": (DATA, TWO)}, {"off": ["pi2"]}, "add --gone"),
        "a silent Pi with the backups": ({"more": '[backup]\nto = "pi2"\n'}, {"off": ["pi2"]}, "add --gone"),
        "a gone Pi that is heard": ({"a": (DATA, TWO)}, {"is_gone": True}, "omit --gone"),
        "the only copy is gone": ({"a": (DATA, HERE)}, {"off": ["pi2"], "is_gone": True}, "picluster recover"),
        "no agent": ({"a": (DATA, TWO)}, {"snapshot": None}, "no agent responds"),
        "an edit of its volume waits": ({"a": (DATA, TWO)}, {"differences": ("volumes.a", "services.a")}, "[volumes.a] are"),
    },
)
def test_what_cannot_move_is_named_with_its_fix(tmp_path, apps, facts, said):
    [obstacle] = Home(tmp_path, **apps).plan(**facts).obstacles
    assert said in obstacle


def test_all_obstacles_are_listed_at_once(tmp_path):
    home = Home(tmp_path, a=(STICK, HERE), b=(DATA, TWO), c=(DATA, TWO), d=(DATA, f'{HERE}disks = {{ pi2 = "B2" }}'))
    assert [obstacle.split()[0] for obstacle in home.plan(stopped=["c"]).obstacles] == ["a", "c", "d"]


def test_an_app_that_is_not_installed_yet_only_has_its_list_edited(tmp_path):
    home = Home(tmp_path, a=(DATA, TWO))
    running = load(home.text.partition("[apps.a]")[0], home.source)
    plan = home.plan(running=running, differences=("addresses.a", "volumes.a"), stopped=["a"])
    assert (plan.obstacles, plan.sections, plan.volumes, len(plan.transfers)) == ((), frozenset(), (), 1)


@cases(
    "voters, off, heir",
    {
        "a voter": ("123", (), "pi4"),
        "the first spare Pi is off": ("123", ("pi4",), "pi5"),
        "no spare Pi is on": ("123", ("pi4", "pi5"), ""),
        "no voter": ("134", (), ""),
        "one of four": ("1234", (), ""),
        "the only one": ("2", (), "pi1"),
    },
)
def test_the_vote_goes_to_a_spare_pi_if_that_keeps_the_number_odd(tmp_path, voters, off, heir):
    home = Home(tmp_path, size=5)
    names = ", ".join(f'"pi{number}"' for number in voters)
    home.text = home.text.replace('"pi1", "pi2", "pi3"', names).replace("[quorum]", "epoch = 2\n[quorum]")
    assert home.plan(off=off).vote_heir == heir


@pytest.mark.slow
@pytest.mark.parametrize(
    "app",
    [App(), App(unit="one"), App(keep="every write"), App(keep="", nodes=("pi1",)), App(candidates=("pi1", "pi2"))],
    ids=["copied", "a unit", "a mirror", "no replica", "candidates"],
)
def test_the_guard_accepts_both_edits_and_the_app_keeps_its_data(tmp_path, app):
    class Edited:
        def __init__(self, text):
            self.text, self.address = text, app.address

    house = House(tmp_path, app)
    plan = plan_emptying(observe(app.text, "home.toml", "pi1"))
    first = add_heirs(app.text, "pi1", plan.transfers)
    assert (house.runs_on, house.up(Edited(first)).refusals) == ("pi1", ())
    house.move("pi2")
    assert house.up(Edited(drop_node(first, "pi1", plan.transfers))).refusals == ()
    house.power("pi1", on=False)
    count = house.count
    house.live()
    assert (house.runs_on, house.faults, house.count > count) == ("pi2", [], True)
