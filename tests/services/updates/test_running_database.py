"""Which containers an update restarts, and whether the plan and a rollback say so."""

import re
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.controller.plan.node_planner import build_node_plan
from picluster.core.console import dialogue
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory import load
from picluster.inventory.groups import group_of
from picluster.provision.facts import UnitFact
from picluster.provision.node_context import NodeImage
from picluster.provision.plan import Plan
from picluster.provision.plan_text import describe_plan
from picluster.provision.steps import Blob
from picluster.services.commands import rollback
from picluster.services.updates.planner import UpdatePlanner, describe_effects
from picluster.services.updates.record import LastUpdate, TrialEnding
from picluster.services.updates.requests import GetLastUpdate, StageRollback
from picluster.services.updates.update import UpdateContext
from tests.provision.example_nodes import BOOKWORM, INVENTORY, MATERIAL, NOW_S
from tests.services.updates.played_pi import Behaviour, app
from tests.services.updates.test_changes import record_steps
from tests.services.updates.test_deployment import Nodes
from tests.support.tables import cases

pytestmark = pytest.mark.slow
VOLUMES = '[volumes.shop]\nnodes = ["pi1", "pi2"]\nkeep = "10 s"\n[volumes.logs]\nnodes = ["pi1", "pi2"]\nkeep = "10 s"\n'
PART = '[services.{}]\nimage = "{}:1"\naddress = "web"\napp = "shop"\n'
WEB = PART.format("web", "notes") + 'volumes = ["shop/web:/data", "logs/web:/log"]\n'
DB = PART.format("db", "postgres") + 'volumes = ["shop/db:/data"]\n'
CACHE = PART.format("cache", "redis") + 'volumes = ["shop/cache:/data"]\n'
SIDECAR = PART.format("side", "redis") + 'network = "container:web"\n'
SHOP = VOLUMES + DB + WEB
COLOUR = 'environment = { COLOUR = "red" }\n'


def plan(text, facts, new_images=()):
    cluster = load(INVENTORY + text, "home.toml")
    images = {}
    for name in ("notes", "postgres", "postgres-exporter", "redis"):
        number = ("2" if name in new_images else "1") * 64
        images[f"docker.io/library/{name}:1"] = NodeImage(
            f"docker.io/library/{name}:1", number, b"{}", number, (Blob(b"a"),)
        )
    material = replace(MATERIAL, images=images, inventory_text=(INVENTORY + text).encode())
    node = build_node_plan(cluster, cluster.node("pi1"), material, facts, now_s=NOW_S)
    return cluster, Plan((node,)).limit_to_parts(["services"]).nodes


def deploy(before, new_images=(), edit="", **states):
    """Return what the owner reads, and the containers that the node is told to restart."""
    facts = record_steps(plan(before, BOOKWORM)[1][0].steps)
    units = {f"container-{name}.service": UnitFact("loaded", "static", state) for name, state in states.items()}
    facts = replace(facts, units=facts.units | units)
    cluster, nodes = plan(before + edit, facts, new_images)
    deployment = UpdatePlanner(cluster.services).plan(nodes, {"pi1": facts})
    notices = describe_effects(cluster.services, nodes, deployment.updates, {"pi1": facts})
    deployment.carry_out(UpdateContext(rollout := Nodes(), "first"), ["pi1"])
    [(offer, _)] = rollout.offers
    restarted = {service.name for service in cluster.services if service.unit in {*offer.units} - {*offer.running}}
    return "\n".join(describe_plan(Plan(deployment.describe(), tuple(notices)))), restarted


def list_announced_restarts(text):
    [names] = re.findall(r"(?m)^  (?:pi\d: )?(.*) (?:is|are) unavailable while", text)
    return set(re.split(", | and ", names))


@cases(
    "text, new_images, restarted, told",
    {
        "the usual app": (SHOP, ["notes"], {"web"}, "db keeps running"),
        "services that are written by hand": (SHOP.replace('app = "shop"\n', ""), ["notes"], {"web"}, "db keeps running"),
        "a store saves when it stops": (SHOP + CACHE, ["notes"], {"web", "cache"}, "db keeps running"),
        "a new database": (SHOP, ["postgres"], {"web", "db"}, "db gets a new image"),
        "named like a database": (SHOP.replace("postgres", "postgres-exporter"), ["notes"], {"web", "db"}, "web gets"),
        "a mirror": (SHOP.replace("10 s", "every write", 1), ["notes"], {"web", "db"}, "db restarts too"),
        "no copies": (SHOP.replace(', "pi2"]\nkeep = "10 s"', "]"), ["notes"], {"web", "db"}, "db restarts too"),
        "two volumes": (SHOP.replace('db:/data"', 'db:/data", "logs/db:/log"'), ["notes"], {"web", "db"}, "one volume"),
        "no volume": (SHOP.replace('volumes = ["shop/db:/data"]', ""), ["notes"], {"web", "db"}, "db restarts too"),
        "it needs the app": (VOLUMES + WEB + DB + 'after = ["web"]\n', ["notes"], {"web", "db"}, "it needs web"),
        "in its network": (VOLUMES + WEB + DB + 'network = "container:web"\n', ["notes"], {"web", "db"}, "it needs web"),
    },
)
def test_the_plan_names_what_a_new_image_restarts(text, new_images, restarted, told):
    said, really_restarted = deploy(text, new_images)
    assert list_announced_restarts(said) == really_restarted == restarted
    assert told in said
    assert ("keeps running" in said) is ("db" not in restarted)


def test_new_settings_also_restart_a_container_in_the_same_network():
    said, restarted = deploy(VOLUMES + DB + SIDECAR + WEB, edit=COLOUR)
    assert list_announced_restarts(said) == restarted == {"web", "side"}
    assert "so that all their data" not in said


def test_the_plan_names_containers_that_do_not_run_now():
    assert "cache starts again" in deploy(SHOP + CACHE, ["notes"], cache="inactive")[0]
    assert "shop gets a new version" in deploy(SHOP, edit=COLOUR, web="failed", db="inactive")[0]


# ── on the node ─────────────────────────────────────────────────────────────────────────────────────────────────────────

RUNNING = {"names": ("db", "jobs", "wiki"), "changed": ("wiki",), "running": ("container-db.service",)}


@pytest.fixture
def shop(pi_with):
    return pi_with(app("db", "jobs", "wiki"))


def list_started(pi):
    return sorted(name for name, _, _ in pi.starts)


@pytest.mark.parametrize(("with_data", "restarted"), [(True, ["db", "jobs", "wiki"]), (False, ["jobs", "wiki"])])
def test_the_database_restarts_only_for_other_data(shop, with_data, restarted):
    assert shop.update(**RUNNING).verdict is TrialEnding.PROVEN
    assert (list_started(shop), shop.kept_data) == (["jobs", "wiki"], ["old"])
    assert shop.send(GetLastUpdate("wiki", ("wiki",))).running == RUNNING["running"]
    shop.starts.clear()
    shop.send(StageRollback("wiki", "back", 9, with_data))
    assert (shop.attempt("back").verdict, list_started(shop)) == (TrialEnding.PROVEN, restarted)
    assert shop.data == ("old" if with_data else "old new old")


@cases(
    "mishap",
    {
        "the new version crashes": lambda pi: pi.behaviours.update({("wiki", "new"): Behaviour(crashes_s=2)}),
        "it crashes the database": lambda pi: pi.after(5, lambda: setattr(pi.units["db"], "state", "failed failed")),
        "the trial is killed": lambda pi: pi.after(5, pi.kill_trial),
    },
)
def test_an_undo_stops_the_database_and_restores_its_data(shop, mishap):
    mishap(shop)
    with suppress(ProvisionError):
        assert shop.update(**RUNNING).verdict is TrialEnding.UNDONE
    shop.wait(5)
    assert [start for start in shop.starts if start[0] == "db"] == [("db", "old", "old")]
    assert (shop.data, set(shop.serving.values()), len(shop.serving)) == ("old", {"old"}, 3)


def test_a_database_that_is_down_is_started(shop):
    shop.units["db"].state = "failed failed"
    assert (shop.update(**RUNNING).verdict, list_started(shop)) == (TrialEnding.PROVEN, ["db", "jobs", "wiki"])


# ── the choices of a rollback ───────────────────────────────────────────────────────────────────────────────────────────


def plan_rollback(*, keeps_data):
    inventory = load(INVENTORY + SHOP, "home.toml")
    units = ("container-db.service", "container-web.service")
    last = LastUpdate("1", "db", changed=("web",), units=units, running=units[:1], uses_data=True, has_data=True)
    group = group_of(inventory.services, "web")
    return rollback._plan_rollback(inventory, group, ["pi1"], {"pi1": last}, [], [], keeps_data=keeps_data)


def test_a_rollback_names_its_restarts_and_the_other_choice():
    with_data, without = (plan_rollback(keeps_data=keeps_data).lines for keeps_data in (False, True))
    assert (with_data[0].endswith("restarts db and web"), without[0].endswith("restarts web")) == (True, True)
    assert "--keep-data" in with_data[-1]


@cases(
    "yes, keep_data, answer, keeps_data",
    {
        "Enter": (False, False, "", None),
        "y": (False, False, "Y", False),
        "k": (False, False, "k", True),
        "a typo": (False, False, "j", None),
        "--yes": (True, False, None, False),
        "--keep-data": (False, True, "y", True),
        "--keep-data and Enter": (False, True, "", None),
        "both options": (True, True, None, True),
    },
)
def test_the_question_of_a_rollback_offers_both_choices(monkeypatch, yes, keep_data, answer, keeps_data):
    for module in (rollback, dialogue):
        monkeypatch.setattr(module, "ask_at_terminal", lambda _question, **_options: answer)
    options = SimpleNamespace(yes=yes, keep_data=keep_data)
    assert rollback._ask_for_choice(plan_rollback(keeps_data=keep_data), options) is keeps_data


def test_without_a_terminal_a_rollback_names_both_options():
    with pytest.raises(PiclusterError, match="--yes --keep-data"):
        rollback._ask_for_choice(plan_rollback(keeps_data=False), SimpleNamespace(yes=False, keep_data=False))
