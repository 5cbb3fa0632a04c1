"""What sites bring to a node, and what goes with them."""

from dataclasses import replace

import pytest

from picluster.controller.plan.new_apps import find_new_apps
from picluster.inventory import load
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.provision.facts import ListenerFact
from picluster.provision.plan import Plan
from picluster.provision.plan_text import describe_plan
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.sites.checks import check_ports
from picluster.sites.taken_ports import STAMP, describe_rivals, find_rivals
from tests.provision.example_nodes import BOOKWORM, MATERIAL, apply_steps, plan
from tests.services.install.test_desired_services import settled

CLUSTER = """
[cluster]
name = "home"
[addresses.web]
address = "192.168.1.200"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[services.photos]
unit = "photos.service"
run = "everywhere"
"""
SITES = '[sites."photos.home"]\nservice = "photos"\nport = 2342\n'
DRAIN = "picluster-drain-photos.service"
OURS = ("haproxy", "picluster-drain")
SECRETS = {f"root-certificates/{name}": b"for devices\n" for name in ("certificates.html", "home-root.crt")}
SECRETS["sites/family.users.cfg"] = b"userlist family\n"


def planned(facts, sites=SITES, **certificates):
    units = {**MATERIAL.units, "picluster-executor.service": "[Service]\n"}
    secrets = {**SECRETS, **{f"sites/{name}.home.pem": text for name, text in certificates.items()}}
    material = replace(MATERIAL, inventory_text=(CLUSTER + sites).encode(), units=units, service_secrets=secrets)
    return plan("pi1", facts, load(CLUSTER + sites, "home.toml"), material)


def states(found):
    """What is done to units."""
    return {step.name: step.state for step in found.steps if isinstance(step, ChangeUnit) and step.state}


def test_a_second_run_has_nothing_to_do_and_a_new_certificate_closes_no_connection():
    after = apply_steps(BOOKWORM, planned(BOOKWORM, photos=b"one").steps)
    assert [change.what for change in planned(after, photos=b"one").changes if change.part == "services"] == []
    assert states(planned(after, photos=b"two")) == {"haproxy.service": "reloaded"}


def test_a_new_site_restarts_no_service():
    before = apply_steps(BOOKWORM, planned(BOOKWORM, "").steps)
    assert "photos.service" not in states(planned(before))


def test_all_of_it_goes_with_the_last_site_wherever_up_was_cut_off():
    without = settled(apply_steps(BOOKWORM, planned(BOOKWORM, "").steps))
    steps = planned(BOOKWORM).steps
    for count in {*range(0, len(steps), 5), len(steps)}:
        left = settled(
            apply_steps(apply_steps(BOOKWORM, steps[:count]), planned(apply_steps(BOOKWORM, steps[:count]), "").steps)
        )
        assert {path for path in left.files if any(name in path for name in OURS)} == set(), f"cut off after {count}"
        assert left.files.keys() == without.files.keys()
        assert all(left.units[unit].active != "active" for unit in (DRAIN, "haproxy.service") if unit in left.units)


def test_only_root_reads_the_hashes_and_a_first_login_closes_no_connection():
    before = apply_steps(BOOKWORM, planned(BOOKWORM).steps)
    with_login = planned(before, f'{SITES}users = "family"\n')
    assert states(with_login)["haproxy.service"] == "reloaded"
    assert apply_steps(before, with_login.steps).files["/etc/haproxy/users/family.cfg"].mode == 0o600


def test_the_reverse_proxy_waits_while_a_container_has_its_ports():
    traefik = tuple(ListenerFact("0.0.0.0", port, "docker-proxy", "docker.service", "traefik") for port in ("443", "80"))
    old_pi = replace(BOOKWORM, listeners=traefik, host_name="oldpi")
    first = planned(old_pi, photos=b"one")
    notices = "\n".join(describe_plan(Plan((first,)))).partition("You will notice")[2]
    assert "Docker's container traefik has ports 80 and 443" in notices
    assert "replaces the host name oldpi" in notices
    assert states(first)["haproxy.service"] == "stopped"
    waiting = apply_steps(old_pi, first.steps)
    assert waiting.stamps[STAMP]
    assert [change.what for change in planned(waiting, photos=b"one").changes if change.part == "services"] == []
    assert {
        step.state for step in planned(waiting, photos=b"two").steps if hasattr(step, "state") and "haproxy" in step.name
    } == {"reloaded"}
    free = replace(waiting, listeners=())
    serving = apply_steps(free, planned(free, photos=b"one").steps)
    assert (serving.stamps[STAMP], serving.units["haproxy.service"].active) == ("", "active")
    for facts, words in ((old_pi, "traefik has"), (waiting, "docker stop traefik"), (free, "ports are free")):
        [finding] = check_ports(ExaminedNode("pi1", facts), Evidence([], load(CLUSTER + SITES, "home.toml")))
        assert words in finding.seen + finding.fix


@pytest.mark.parametrize(
    ("listeners", "conflict"),
    [
        ({"nginx": "*"}, "nginx.service has port 80"),
        ({"nginx": "127.0.0.1"}, "nginx.service has port 80"),
        ({"nginx": "[::1]"}, ""),
        ({"photos": "*"}, ""),
        ({"haproxy": "127.0.0.1", "nginx": "[::]"}, ""),
    ],
)
def test_only_a_foreign_program_in_its_way_keeps_the_reverse_proxy_out(listeners, conflict):
    facts = [ListenerFact(address, "80", name, f"{name}.service") for name, address in listeners.items()]
    assert describe_rivals(find_rivals(facts, load(CLUSTER + SITES, "home.toml"))) == conflict


def test_a_taken_port_for_plain_tcp_keeps_out_only_a_reverse_proxy_that_does_not_serve_yet():
    sites = f'{SITES}[sites."db.home"]\nto = "192.168.1.20:5432"\nlisten = 5432\n'
    database = ListenerFact("*", "5432", "postgres")
    fresh = replace(BOOKWORM, listeners=(database,))
    assert apply_steps(fresh, planned(fresh, sites).steps).stamps[STAMP] == "postgres has port 5432"
    reverse_proxy = ListenerFact("*", "80", "haproxy", "haproxy.service")
    serving = replace(apply_steps(BOOKWORM, planned(BOOKWORM).steps), listeners=(database, reverse_proxy))
    assert states(planned(serving, sites))["haproxy.service"] == "reloaded"


def test_the_reverse_proxy_is_announced_only_once():
    inventory = load(CLUSTER + SITES, "home.toml")
    assert "front-door" in find_new_apps(inventory, {"pi1": BOOKWORM})
    assert find_new_apps(inventory, {"pi1": apply_steps(BOOKWORM, planned(BOOKWORM).steps)}) == {}
