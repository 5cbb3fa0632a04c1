"""`picluster services` on a node: an agent on the workbench, behind its real control socket, is asked."""

import json
import select
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.agent.clients.cluster import Cluster
from picluster.agent.control import ControlServer, Reloads
from picluster.agent.system.control import ControlSocket
from picluster.cli.main import main
from picluster.core.model.executor_messages import Restart
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode, ServiceOrder, ServiceReport, ServiceState
from picluster.core.model.snapshot import DataView, ServiceNodeView, ServiceView
from picluster.errors import AccessError
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.prompts import Prompts
from picluster.services.commands.list_services import describe_service_states, print_service_states
from picluster.services.commands.logs import MergingWatcher, print_merged_logs
from picluster.services.commands.start_stop import report_service_result
from picluster.services.logs.remote.reader import Query
from tests.agent.support.workbench import Bench
from tests.controller.shells import Answering, inventory_of, nodes_of
from tests.dashboard.example import HEALTHY, HOUSE, SCENES

pytestmark = pytest.mark.slow

HOME = '[services.home]\nunit = "home.service"\naddress = "web"\n'


@pytest.mark.parametrize(
    ("data", "lines"),
    [
        (DataView(copied=True, copy_age_s=42), ["its copy is 42 s old"]),
        (DataView(copied=True, mirrored=True, copy_age_s=0), ["its copy has every write"]),
        (DataView(copied=True), []),
    ],
)
def test_the_age_of_the_copy_is_shown_once_for_an_app(data, lines):
    running = (ServiceNodeView("pi1", ServiceState.RUNNING),)
    database = ServiceView("news-db", "db.service", RunMode.ONCE, "web", running, app="news", data=data)
    snapshot = replace(HEALTHY, services=(database, replace(database, name="news-web", data=None)))
    assert [line.strip() for line in describe_service_states(snapshot) if "its copy" in line] == lines


class Node:
    """pi1, which holds the address and runs the service."""

    def __init__(self, run_dir):
        self.bench = Bench(more=HOME).holding()
        self.run_dir = run_dir
        self._socket = ControlSocket(run_dir)
        self._control = ControlServer(self.bench.agent, self._socket, Reloads(dict, dict))

    def type(self, *words, verb="services"):
        """The exit code of `picluster services …`, while the agent goes on."""
        with ThreadPoolExecutor(1) as pool:
            verb = pool.submit(main, [verb, *words, "--run-dir", str(self.run_dir)])
            while not verb.done():
                readable, _, _ = select.select(self._socket.filenos(), self._socket.filenos_to_write(), [], 0.02)
                self._control.serve(readable)
                if Restart("home") in self.bench.executor.asked:
                    self.bench.executor.say(ServiceReport("home", ServiceState.RUNNING, for_s=0))
                self.bench.run(50)
            return verb.result()

    def close(self):
        self._socket.close()


@pytest.fixture
def node():
    with tempfile.TemporaryDirectory(prefix="picluster-") as name:
        node = Node(Path(name) / "run")
        yield node
        node.close()


def test_a_service_is_listed_stopped_and_started(node, capsys):
    assert node.type() == 0
    assert "✓ home  runs on pi1, up " in capsys.readouterr().out
    assert node.type("stop", "home") == 0
    assert "! home stopped by hand" in capsys.readouterr().out, "no node of the bench has a card"
    assert node.bench.boot.orders == (ServiceOrder("home", 1, True, lasting=True),)
    assert node.type("--json") == 1
    [told] = json.loads(capsys.readouterr().out)
    assert (told["service"], told["runs"], told["stopped_by_hand"]) == ("home", False, True)
    assert node.type("restart", "home") == 2
    assert "picluster services start home" in capsys.readouterr().err
    assert node.type("start", "home") == 0
    assert "! home runs on pi1" in capsys.readouterr().out


@pytest.mark.parametrize(("link", "line"), [("http://a/", "open it: http://a/"), ("", "its address is 192.168.1.61")])
def test_an_app_without_a_site_shows_where_it_answers(link, line):
    service = replace(HOUSE.services[2], app="broker", link=link)
    assert line in "\n".join(describe_service_states(replace(HOUSE, services=(service,))))


def test_its_sites_are_listed(capsys):
    service = replace(SCENES["services"].services[0], sites=("http://photos.home/", "db.home:5432"))
    snapshot = replace(HEALTHY, services=(service,))
    assert "open it: http://photos.home/, db.home:5432" in "\n".join(describe_service_states(snapshot))
    print_service_states(snapshot, as_json=True)
    assert json.loads(capsys.readouterr().out)[0]["sites"] == ["http://photos.home/", "db.home:5432"]


def test_a_service_restarts_where_it_runs(node):
    assert node.type("restart", "home") == 0
    assert Restart("home") in node.bench.executor.asked


def test_maintenance_is_switched_on_and_off(node, capsys):
    """The other nodes are puppets, and say nothing of it."""
    assert node.type("on", "pi1", verb="maintenance") == 0
    assert capsys.readouterr().out.splitlines() == [
        "✓ pi1  in maintenance",
        "Services there will not be started, stopped or moved until you run picluster maintenance off",
    ]
    assert node.type() == 0
    assert "! pi1 has been in maintenance for " in capsys.readouterr().out
    assert node.type("restart", "home") == 2
    assert "systemctl with home.service" in capsys.readouterr().err
    assert node.type("off", "--json", verb="maintenance") == 0
    assert [one["maintenance_s"] for one in json.loads(capsys.readouterr().out)] == [None] * 3


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("stop",), "which service? Specify one: picluster services stop NAME"),
        (("stop", "hmoe"), "unknown service hmoe; the cluster has: home"),
    ],
)
def test_what_is_not_clear_is_asked_for(node, capsys, words, said):
    assert node.type(*words) == 2
    assert said in capsys.readouterr().err


def test_the_logs_of_all_nodes_that_are_up_are_merged_by_time(capsys):
    times_s = {"pi2": (1, 4), "pi3": (2, 5), "pi4": (3,)}
    scene = SCENES["services"]
    scene = replace(scene, nodes=tuple(replace(node, uptime_s=None) if node.name == "pi1" else node for node in scene.nodes))

    def enter(node):
        if node.name == "pi1":
            raise AccessError("no route to host")

        def program(line, _root):
            if "home-assistant.service" in line:
                return 0, [f"{time_s}.0 home: line {time_s}" for time_s in times_s[node.name]]
            return 0, [json.dumps({"ok": True, "status": {"cluster": to_plain(scene)}})]

        return Answering(program=program)

    nodes = nodes_of("pi1", "pi2", "pi3", "pi4")
    watcher = MergingWatcher(nodes)
    with NodePool(enter, Prompts(watcher)) as pool:
        cluster = Cluster(pool, replace(inventory_of("pi1"), nodes=nodes))
        assert print_merged_logs(cluster, watcher, Query("", ["home-assistant.service"], 4), "home") == 0
    output, errors = capsys.readouterr()
    assert [line[:4] + line[-1] for line in output.splitlines()] == ["pi3 2", "pi4 3", "pi2 4", "pi3 5"]
    assert (
        "pi1 is not responding, so its logs are missing. If it is on, log in to it and run: picluster logs home\n" in errors
    )


def test_logs_need_no_agent_if_every_node_answers(capsys):
    nodes = nodes_of("pi1", "pi2")
    shells = {node.name: Answering(program=lambda _line, _root: (0, ["1.0 home: a line"])) for node in nodes}
    watcher = MergingWatcher(nodes)
    with NodePool(lambda node: shells[node.name], Prompts(watcher)) as pool:
        assert print_merged_logs(Cluster(pool, inventory_of(*shells)), watcher, Query("", ["home.service"], 4), "home") == 0
    assert capsys.readouterr().out.count("a line") == 2
    assert [len(shell.commands) for shell in shells.values()] == [1, 1]


def test_every_service_says_how_it_is_why_it_runs_there_and_what_then(capsys):
    assert list(describe_service_states(SCENES["services"])) == [
        "✓ home    runs on pi3, up 2 min",
        "          web moved to pi3 2 min ago because pi1 fell silent",
        "          if this Pi fails, pi1 takes over",
        "! names   runs on pi2, up 3 d; unhealthy on pi4: no answer for router.lan",
        "          see its log: picluster services logs names",
        "          dns is held by pi2",
        "          no failover: unhealthy on pi4: no answer for router.lan",
        "! photos  stopped by hand",
        "          start it again: picluster services start photos",
    ]
    assert print_service_states(HEALTHY, as_json=False) == 0
    assert "no services" in capsys.readouterr().out


@pytest.mark.parametrize(("state", "code"), [(ServiceState.RUNNING, 0), (ServiceState.UNHEALTHY, 1)])
def test_a_restart_has_failed_if_the_service_does_not_come_back_on_one_of_its_nodes(state, code, capsys):
    nodes = (ServiceNodeView("pi1", state, 5, ""), ServiceNodeView("pi2", ServiceState.RUNNING, 90, ""))
    assert (
        report_service_result(ServiceView("names", "dnsmasq.service", RunMode.EVERYWHERE, "dns", nodes), "restart") == code
    )
    assert ("✓" in "".join(capsys.readouterr())) == (code == 0)
