"""What `[services.NAME]` brings to a node, in which order, and what goes when it leaves the inventory."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace

import pytest

from picluster.controller.plan.desired_state import build_fact_question
from picluster.controller.plan.node_planner import build_follow_up_question
from picluster.core.model.inventory import Inventory
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import slice_of
from picluster.core.unit_steps import RUNTIME
from picluster.inventory import load
from picluster.provision.facts import Facts, UnitFact
from picluster.provision.node_context import SourceFile
from picluster.provision.plan import NodePlan, Plan
from picluster.provision.plan_text import describe_plan
from picluster.provision.remote.steps.apt import InstallPackages
from picluster.provision.remote.steps.units import ChangeUnit, RefreshUnit
from picluster.provision.restarts import hash_dependencies
from tests.controller.plan.test_desired_state import what, written
from tests.provision.example_nodes import BOOKWORM, MATERIAL, RUNS, a_file, apply_steps, node, plan

pytestmark = pytest.mark.slow

HOME = """
[services.home]
unit = "home.service"
address = "web"
packages = ["home-package", "htop"]
files = { "/etc/systemd/system/home.service" = "home/unit", "/etc/home.conf" = "home/conf" }
secrets = { "/etc/home.password" = "home-password" }
start_s = 90
"""
NAMES = """
[services.names]
unit = "dnsmasq.service"
address = "web"
run = "everywhere"
packages = ["dnsmasq"]
files = { "/etc/dnsmasq.d/home.conf" = "names.conf" }
"""
ZIGBEE = """
[services.zigbee]
unit = "zigbee.service"
address = "web"
devices = ["/dev/zigbee"]
memory_mb = 1000
"""
CLUSTER = """
[cluster]
name = "home"
[system]
packages = ["htop"]
[addresses.web]
address = "192.168.1.200"
candidates = ["pi1", "pi2"]
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
"""
PASSWORD = b"only-for-home\n"
DROP_IN = "/etc/systemd/system/home.service.d/picluster.conf"
EXECUTOR = "picluster-executor.service"
WITH_SERVICES = replace(
    MATERIAL,
    units={**MATERIAL.units, EXECUTOR: "[Service]\n"},
    service_files={
        "home/unit": SourceFile(b"[Service]\nExecStart=/bin/sleep 1000\n", 0o644),
        "home/conf": SourceFile(b"colour = green\n", 0o755),
        "names.conf": SourceFile(b"domain=lan\n", 0o644),
    },
    service_secrets={"home-password": PASSWORD},
)


def inventory(*services: str) -> Inventory:
    return load("".join((CLUSTER, *services)), "home.toml")


def planned(facts: Facts, *services: str, name: str = "pi1", files: Mapping[str, SourceFile] | None = None) -> NodePlan:
    text = "".join((CLUSTER, *services))
    sources = {**WITH_SERVICES.service_files, **(files or {})}
    material = replace(WITH_SERVICES, inventory_text=text.encode(), service_files=sources)
    return plan(name, facts, load(text, "home.toml"), material)


def done(facts: Facts, *services: str) -> Facts:
    """After `up` and a reboot."""
    after = apply_steps(facts, planned(facts, *services).steps)
    return replace(after, files={**after.files, "/proc/cgroups": a_file("memory 0 60 1\n")})


def of_services(found: NodePlan) -> list[str]:
    """Each member has the list of restrictions, since it has a status page."""
    return [change.what for change in found.changes if change.part == "services" and change.what != "list of restrictions"]


def settled(facts: Facts) -> Facts:
    """Without stamps of nothing: they say as much as none."""
    return replace(facts, stamps={name: value for name, value in facts.stamps.items() if value != hash_dependencies(())})


def test_nothing_but_the_lease_may_start_what_runs_once() -> None:
    found = planned(BOOKWORM, HOME)
    assert written(found)[DROP_IN].splitlines()[1:] == [
        "[Service]",
        f"ExecCondition=+{RUNTIME} admit home",
        f"Slice={slice_of('home')}",
        "TimeoutStartSec=90",
        "TimeoutStopSec=20",
    ]
    steps = [to_plain(step) for step in found.steps]
    (there,) = [index for index, step in enumerate(steps) if step.get("path") == DROP_IN]
    installs = [index for index, step in enumerate(found.steps) if isinstance(step, InstallPackages)]
    assert found.steps[there + 1] == ChangeUnit("home.service"), "systemd reads it"
    assert there + 1 < min(installs)
    assert not [step for step in steps if step.get("name") == "home.service" and (step.get("enabled") or step.get("state"))]


def test_what_is_said_of_other_units_of_a_package_is_there_before_the_package() -> None:
    other = "/etc/systemd/system/other.service.d/home.conf"
    found = planned(BOOKWORM, HOME.replace("files = {", f'files = {{ "{other}" = "home/conf",'))
    steps = [to_plain(step) for step in found.steps]
    places = [index for index, step in enumerate(steps) if step.get("path") == other]
    installs = [index for index, step in enumerate(steps) if "home-package" in step.get("names", ())]
    assert (len(places), len(installs)) == (1, 1)
    assert places < installs


def test_packages_of_services_never_come_without_their_conditions() -> None:
    only = Plan((planned(BOOKWORM, HOME),)).limit_to_parts(["packages"])
    names = [name for step in only.nodes[0].steps if isinstance(step, InstallPackages) for name in step.names]
    assert "home-package" not in names
    assert "htop" not in names, "the inventory names it for the system, too"


@pytest.mark.parametrize("services", [(HOME,), (NAMES,), (HOME, NAMES)], ids=["once", "everywhere", "both"])
def test_the_second_run_has_nothing_to_do(services: tuple[str, ...]) -> None:
    after = done(BOOKWORM, *services)
    assert what(planned(after, *services)) == []


@pytest.mark.parametrize("every", [7, pytest.param(1, marks=pytest.mark.scenario)])
def test_cut_off_after_any_step_it_arrives_and_can_be_taken_back(every: int) -> None:
    steps = planned(BOOKWORM, HOME, NAMES).steps
    whole = settled(apply_steps(BOOKWORM, steps))
    for count in range(0, len(steps), every):
        half = apply_steps(BOOKWORM, steps[:count])
        assert settled(apply_steps(half, planned(half, HOME, NAMES).steps)) == whole, f"cut off after {count} steps"
        left = done(half)
        ours = {path for path in left.files if "home.service" in path or path.startswith(("/etc/home", "/etc/dnsmasq"))}
        assert ours == set(), f"cut off after {count} steps"


def test_what_runs_everywhere_starts_with_its_files() -> None:
    found = planned(BOOKWORM, NAMES)
    (change,) = [change for change in found.changes if change.what == "dnsmasq"]
    (step,) = [step for step in change.steps if isinstance(step, ChangeUnit)]
    assert (step.enabled, step.state) == (True, "restarted"), "its package has started it without them"
    assert EXECUTOR in [to_plain(step).get("name") for step in found.steps]


@pytest.mark.parametrize("state", ["static", "indirect", "alias", "generated", "enabled"])
@pytest.mark.parametrize("unit", ["names.service", "names@lan.service"])
def test_what_runs_everywhere_starts_at_boot_until_it_is_removed(unit: str, state: str) -> None:
    """Units in these states count as enabled, although no target may want them."""
    names = NAMES.replace("dnsmasq.service", unit)
    path = f"/etc/systemd/system/multi-user.target.d/picluster-{unit}.conf"
    after = done(BOOKWORM, names)
    files = {name: file for name, file in after.files.items() if name != path}
    earlier_release = replace(after, files=files, units={**after.units, unit: replace(RUNS, enabled=state)})
    found = planned(earlier_release, names)
    assert of_services(found) == [path], "and nothing restarts"
    assert written(found)[path].splitlines()[1:] == ["[Unit]", f"Wants={unit}"]
    assert path in of_services(planned(after))
    assert path not in done(after).files


@pytest.mark.parametrize(
    ("source", "once", "everywhere"),
    [("home/conf", "reloaded", None), ("home/unit", "restarted", None), ("names.conf", None, "reloaded")],
)
def test_a_changed_file_reaches_the_service_that_reads_it(source: str, once: str | None, everywhere: str | None) -> None:
    after = done(BOOKWORM, HOME, NAMES)
    found = planned(after, HOME, NAMES, files={source: SourceFile(b"changed\n", 0o644)})
    states = {step.name: step.state for step in found.steps if "state" in to_plain(step)}
    assert (states.get("home.service"), states.get("dnsmasq.service")) == (once, everywhere)
    assert [bool(change.version) for change in found.changes] == [False, True, False]
    assert found.changes[2].meaning == "", "a service that does not run here, or reads it without a restart"


def test_people_are_told_that_a_service_restarts() -> None:
    after = done(BOOKWORM, HOME)
    running = replace(after, units={**after.units, "home.service": RUNS})
    found = planned(running, HOME, files={"home/unit": SourceFile(b"changed\n", 0o644)})
    assert found.changes[2].meaning == "home is unavailable while it restarts"


def test_other_timeouts_restart_nothing() -> None:
    found = planned(done(BOOKWORM, HOME), HOME.replace("start_s = 90", "start_s = 91"))
    assert of_services(found) == [DROP_IN]


def test_a_service_that_runs_already_has_to_start_under_its_lease() -> None:
    """The executor would not find it in its slice, and never end it."""
    facts = replace(BOOKWORM, units={**BOOKWORM.units, "home.service": RUNS})
    found = planned(facts, HOME)
    told_to = [step.state for step in found.steps if isinstance(step, RefreshUnit)]
    assert told_to == ["stopped", ""], "once, before the agent knows of it"
    (change,) = [change for change in found.changes if change.what == DROP_IN]
    assert change.meaning == "home.service is running: it will be stopped, then started on the node that holds its address"


def test_what_left_the_inventory_is_stopped_and_taken_back() -> None:
    after = done(BOOKWORM, HOME, NAMES)
    found = planned(after, NAMES)
    gone = [DROP_IN, "/etc/home.conf", "/etc/home.password", "/etc/systemd/system/home.service"]
    assert of_services(found) == ["home.service", *sorted(gone)]
    (stop,) = [to_plain(step) for step in found.steps if to_plain(step).get("name") == "home.service"]
    assert (stop["enabled"], stop["state"]) == (False, "stopped")
    order = [to_plain(step).get("name") for step in found.steps]
    assert order.index("picluster.service") < order.index("home.service"), "the agent no longer wants it"
    last = planned(done(after, NAMES))
    assert "picluster-executor" in what(last), "no service is left"
    assert what(planned(done(done(after, NAMES)))) == []


def test_a_file_that_a_service_loses_is_a_change_for_it() -> None:
    after = done(BOOKWORM, NAMES)
    found = planned(after, NAMES.replace('files = { "/etc/dnsmasq.d/home.conf" = "names.conf" }', ""))
    assert of_services(found) == ["/etc/dnsmasq.d/home.conf", "version of names", "dnsmasq"]


def test_only_candidates_get_anything() -> None:
    assert of_services(planned(BOOKWORM, HOME, NAMES, name="pi3")) == []
    free = NAMES.replace('address = "web"\n', "")
    assert "dnsmasq" in of_services(planned(BOOKWORM, free, name="pi3"))


def test_a_node_without_the_device_is_no_candidate_and_says_so() -> None:
    found = planned(replace(BOOKWORM, memory_bytes=900_000_000), ZIGBEE)
    assert of_services(found) == []
    assert "cannot run zigbee: it has no /dev/zigbee" in found.notes
    with_stick = frozenset({"/dev/zigbee"})
    small = planned(replace(BOOKWORM, devices=with_stick, memory_bytes=900_000_000), ZIGBEE)
    assert "cannot run zigbee: it has 900 MB of memory, but needs 1000 MB" in small.notes
    able = planned(replace(BOOKWORM, devices=with_stick, memory_bytes=4_000_000_000), ZIGBEE)
    assert of_services(able)
    assert not [note for note in able.notes if "zigbee" in note]


def test_a_stick_that_is_unplugged_for_a_moment_leaves_the_condition_in_place() -> None:
    with_stick = replace(BOOKWORM, devices=frozenset({"/dev/zigbee"}))
    after = done(with_stick, ZIGBEE)
    assert of_services(planned(replace(after, devices=frozenset()), ZIGBEE)) == []


@pytest.mark.parametrize("name", ["pi1", "pi3"])
def test_one_question_is_enough(name: str) -> None:
    stack = inventory(HOME, NAMES, ZIGBEE)
    asked = build_fact_question(stack, node(name, stack), WITH_SERVICES)
    with_stick = replace(BOOKWORM, devices=frozenset({"/dev/zigbee"}))
    for facts in (BOOKWORM, with_stick, done(BOOKWORM, HOME, NAMES, ZIGBEE)):
        assert build_follow_up_question(stack, node(name, stack), WITH_SERVICES, facts, asked) is None


def test_secrets_are_shown_nowhere() -> None:
    found = planned(BOOKWORM, HOME)
    (step,) = [step for step in found.steps if to_plain(step).get("path") == "/etc/home.password"]
    assert (step.mode, step.owner, step.secret) == (0o600, "root:root", True)
    shown = json.dumps([Plan((found,)).as_json(), describe_plan(Plan((found,)), diff=True)])
    assert PASSWORD.decode().strip() not in shown + repr(WITH_SERVICES)
    assert "colour = green" in shown


def test_the_executor_waits_for_its_unit() -> None:
    """Also where this version has none."""
    without = replace(MATERIAL, units={name: text for name, text in MATERIAL.units.items() if name != EXECUTOR})
    found = plan("pi1", BOOKWORM, inventory(ZIGBEE), without)
    assert "picluster-executor" not in what(found)
    assert UnitFact("loaded", "enabled", "active") == RUNS


def test_what_was_stopped_by_hand_is_not_started() -> None:
    """The executor would stop it again, and `up` say that it does not stick."""
    after = done(BOOKWORM, NAMES)
    orders = a_file("boot\n3 stopped names\n")
    stopped = replace(
        after,
        files={**after.files, "/run/picluster/service-orders": orders},
        units={**after.units, "dnsmasq.service": UnitFact("loaded", "enabled", "inactive")},
    )
    assert what(planned(stopped, NAMES)) == []
    changed = planned(stopped, NAMES, files={"names.conf": SourceFile(b"domain=home\n", 0o644)})
    assert [change.reason for change in changed.changes if change.what == "dnsmasq"] == [
        "has changed, but was stopped manually"
    ]
    assert not [step for step in changed.steps if to_plain(step).get("state")]
    removed = replace(stopped, units={**after.units, "dnsmasq.service": UnitFact("loaded", "disabled", "inactive")})
    [enabling] = [step for step in map(to_plain, planned(removed, NAMES).steps) if step.get("enabled")]
    assert (enabling["name"], enabling.get("state", "")) == ("dnsmasq.service", "")
    started = a_file("boot\n4 started names\n")
    wanted = replace(stopped, files={**stopped.files, "/run/picluster/service-orders": started})
    assert what(planned(wanted, NAMES)) == ["dnsmasq"]
