"""Each piece of advice is a command that parses and fits the state, and a test follows it: here, if three agents suffice."""

import re
import shlex
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from picluster.agent.requests import Standby, StopService
from picluster.cli.command_line import parse_line
from picluster.cli.verbs import COMPOSE_WORDS
from picluster.core.conditions.cluster import list_conditions, list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.conditions.services import NODE_FAULTS
from picluster.core.conditions.survival import judge_survival
from picluster.core.conditions.workloads import list_workloads
from picluster.core.model.services import ServiceState
from picluster.core.stop_owners import StopOwner
from picluster.core.texts.headlines import list_headlines
from picluster.services.commands.list_services import describe_overview
from picluster.services.commands.maintenance import switch_maintenance
from tests.agent.hosting.test_owned_stops import Home
from tests.core.conditions.snapshots import FAILED, MISSING, NAMES, RUNNING, STOPPED, cluster, once
from tests.core.conditions.test_kinds import KINDS
from tests.support.tables import cases

VALUES = {
    Code.LAYER_LARGE: ("wiki", "pi1", "wiki/web", "1 GB"),
    Code.FRESH_LAYER: ("it crashed", "0a1b2c3d"),
    Code.VOLUME_FULL: ("wiki", "100", "size"),
    Code.VOLUME_LOW: ("wiki", "92", "card"),
}
COMMAND = re.compile(r"picluster (.+?)(?=$|[.,;:)]| (?:with|names|can) )")
APPLIES = {
    "active": lambda snapshot: any(node.state.value == "standby" for node in snapshot.nodes),
    "maintenance off": lambda snapshot: any(node.maintenance_s is not None for node in snapshot.nodes),
    "services start": lambda snapshot: any(view.stopped and not view.stopped_for for view in snapshot.services),
    "up --force-recreate": lambda snapshot: snapshot.quorum.is_held,
    "node remove": lambda snapshot: snapshot.quorum.is_held,
    "backup": lambda snapshot: any(view.data for view in snapshot.services),
}
"""What these commands need, or they refuse."""


def part(*reports, name="wiki-web"):
    return once(*reports, name=name, app="wiki")


def list_snapshots():
    yield from ((f"{kind.value} {number}", row[0]) for kind, rows in KINDS.items() for number, row in enumerate(rows))
    for code in Code:
        reason = make_reason(code, *VALUES.get(code, ("wiki", "wiki")))
        for state in (RUNNING, FAILED):
            yield f"{code.value} {state.value}", cluster(part((state, reason)))


def list_commands(condition):
    """Return the words of its command, and of those within its advice."""
    assert not condition.command or COMMAND.fullmatch(condition.command)
    return [shlex.split(line) for text in (condition.advice, condition.command) for line in COMMAND.findall(text)]


def parse(words):
    verb, *rest = ["services", *words] if words[0] in COMPOSE_WORDS else words
    return parse_line(verb, rest)


def test_each_command_parses_and_fits_its_state():
    parsed = set()
    for name, snapshot in list_snapshots():
        known_names = {*NAMES, "wiki", "wiki/web", "0a1b2c3d", *(view.name for view in snapshot.services)}
        for condition in list_conditions(snapshot):
            assert "{" not in condition.fix, name
            for words in list_commands(condition):
                if (line := " ".join(words)) not in parsed:
                    parsed.add(line)
                    parse(words)
                operands = {
                    word for word in words[1 + (words[0] in ("services", "node", "maintenance")) :] if word[0] != "-"
                }
                assert operands <= known_names, (name, line)
                assert all(applies(snapshot) for start, applies in APPLIES.items() if line.startswith(start)), (name, line)
    assert {"recover", "doctor", "restore wiki", "restart wiki-web", "up --force-recreate wiki/web"} < parsed


FOLLOWED = {
    "core/conditions/test_advice.py": ("To end it", "To start it:"),
    "machines/cluster/test_advice.py": (
        "See its last lines",
        "See its log",
        "To find out why",
        "Delete files in /run",
        "Delete files on that card",
        "stop that program",
        "To set those files aside",
        "To try them again",
        "To make one",
        "To see why",
        "Add a second destination",
        "picluster doctor names the directory",
        "remove size from",
        "To choose its data",
    ),
    "machines/apps/test_data_of_an_app.py": ("To start it anyway", "To see what is left", "To restore or delete that data"),
    "machines/apps/test_rehearsed_takeovers.py": ("Fix that on", "/etc/fstab"),
    "machines/apps/test_updates_of_an_app.py": ("To bring it up to date",),
    "machines/cluster/test_worst_days.py": ("permanently lost", "Set an address from", "To finish it: picluster recover"),
    "machines/layers/test_broken_layers.py": ("If a leftover file is the cause",),
    "machines/reach/test_witness.py": ("For details",),
    "machines/services/test_backup.py": ("To finish it: picluster restore",),
    "machines/services/test_mirrors.py": ("Move it to the node that was interrupted",),
}
"""Words of the advice, by the test that does what it says."""
NOT_FOLLOWED = {
    "it asks for hardware": ("Check its power", "Check its cable", "Replace that card", "a Pi with more memory"),
    "it asks for nothing": ("They are copied when",),
    "no test fills a mirror, or the card of a volume that grows": ("set a larger size", "see what else is using"),
    "only 0.9.0 has replaced layers by itself": ("To restore them",),
    "the lab has no NFS or SMB": ("Check that the server is on",),
    "each volume in the lab can hold an overlay": ("To reset them at each start",),
}


def test_each_piece_of_advice_has_a_test_that_follows_it():
    fixes = {condition.fix for _, snapshot in list_snapshots() for condition in list_conditions(snapshot)} - {""}
    listed = [words for table in (FOLLOWED, NOT_FOLLOWED) for row in table.values() for words in row]
    assert [fix for fix in fixes if not any(words in fix for words in listed)] == []
    assert [words for words in listed if not any(words in fix for fix in fixes)] == []
    assert [file for file in FOLLOWED if not (Path(__file__).parents[2] / file).exists()] == []


CAUSES = {
    ConditionKind.NODE_STANDBY: lambda client: client.ask("pi3", Standby()),
    ConditionKind.MAINTENANCE: lambda client: switch_maintenance(client, on=True, nodes=()),
    ConditionKind.SERVICE_STOPPED: lambda client: client.ask(None, StopService("home")),
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", CAUSES)
def test_the_command_ends_its_condition(kind, tmp_path, monkeypatch):
    """Only the way to the agents is replaced."""
    home = Home(tmp_path)
    client = home.connect("a1")

    @contextmanager
    def connect_to_agent(_inventory, node):
        yield partial(client.ask, node)

    monkeypatch.setattr("picluster.agent.commands.remote_agent.connect_to_agent", connect_to_agent)
    for module in ("maintenance", "orders"):
        monkeypatch.setattr(f"picluster.services.commands.{module}.connect_to_local_agent", lambda _folder: client)
    CAUSES[kind](client)
    home.run(2_000)
    [condition] = list_conditions_of_kind(client.fetch_snapshot(), kind)
    [words] = list_commands(condition)
    command, options = parse([*words, f"--run-dir={tmp_path}"])
    assert command.run(options) == 0
    home.run(2_000)
    assert list_conditions(client.fetch_snapshot()) == ()


@pytest.mark.parametrize("fault", NODE_FAULTS)
@cases(
    "others, own",
    {
        "it also crashes": ((), (Code.KEEPS_CRASHING,)),
        "its layer cannot be mounted": ((), (Code.LAYER_SUSPECTED,)),
        "another part crashes without it": ((part((FAILED, Code.KEEPS_CRASHING), name="wiki-app"),), ()),
    },
)
def test_a_fault_of_the_node_is_not_blamed_on_a_layer(fault, others, own):
    snapshot = cluster(*others, part((FAILED, *own, fault)))
    [down] = list_conditions_of_kind(snapshot, ConditionKind.SERVICE_DOWN)
    assert down.fix
    assert "--force-recreate" not in " ".join((down.fix, *describe_overview(snapshot)))


UNSEEN = (MISSING, Code.NO_EXECUTOR)


def test_an_app_behind_a_silent_executor_is_unknown_and_not_down():
    snapshot = cluster(once(UNSEEN))
    assert [row.state for row in list_workloads(snapshot)] == ["unknown"]
    assert [(one.word, one.text) for one in list_headlines(snapshot)] == [("UNKNOWN", "The state of wiki is unknown.")]
    shown = " ".join(describe_overview(snapshot))
    assert ("runs nowhere" in shown, "picluster doctor" in shown) == (False, True)


@cases(
    "snapshot",
    {
        "its own Pi knows": cluster(once(STOPPED, UNSEEN)),
        "no Pi has its address": cluster(once(UNSEEN), holder=None),
        "its site does not answer": cluster(once(UNSEEN, down_sites=("http://wiki.home/",))),
    },
)
def test_a_silent_executor_hides_no_outage(snapshot):
    assert judge_survival(snapshot).word == "DOWN"


def test_a_one_off_command_is_not_called_a_stop_in_progress():
    owner = StopOwner("a1", "services run", "pi@desk", pins_address=True)
    first, *_ = describe_overview(cluster(once(ServiceState.STOPPING, stopped=True, stopped_for=owner)))
    assert first.endswith("stopped for picluster services run (pi@desk), with processes on pi1")
