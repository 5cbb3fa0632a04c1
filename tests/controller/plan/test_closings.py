"""A plan names what it closes: once, and only if somebody could have used it."""

from dataclasses import replace

import pytest

from picluster.agent.install.agent import INVENTORY
from picluster.agent.install.closings import Closing, record_closings
from picluster.controller.plan.closings import list_closings
from picluster.inventory import load
from picluster.provision.compare import compare_resources
from picluster.provision.facts import Facts, FileFact
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Plan
from picluster.provision.plan_text import describe_plan

CLUSTER = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n'
WITH_HELLO = f'{CLUSTER}[services.hello]\nunit = "hello.service"\nrun = "everywhere"\n'
PORT = Closing("port 80 of hello", "closes", lambda earlier: bool(earlier.services))
NOTICE = ["  pi1: port 80 of hello closes"]


def make_facts(inventory):
    return Facts(files={INVENTORY: FileFact("", 0o644, "root:root", inventory.encode())})


def apply(facts, *closings):
    """Return the plan's notices, and the facts afterwards."""
    resource = record_closings(NodeContext(None, None, None, facts, 0.0), "test", closings)
    plan = compare_resources("pi1", [resource], facts)
    facts = replace(facts, stamps={**facts.stamps, **{step.name: step.value for step in plan.steps}})
    assert not compare_resources("pi1", [resource], facts).changes
    return describe_plan(Plan((plan,)))[2:], facts


def test_a_closing_is_named_once_and_again_after_it_was_opened():
    facts = make_facts(WITH_HELLO)
    for closings, expected in (([PORT], NOTICE), ([PORT], []), ([], []), ([PORT], NOTICE)):
        notices, facts = apply(facts, *closings)
        assert notices == expected


def test_what_never_worked_is_not_named_then_or_later():
    for before in (Facts(), make_facts(CLUSTER)):
        notices, facts = apply(before, PORT)
        assert notices == []
        assert apply(replace(make_facts(WITH_HELLO), stamps=facts.stamps), PORT)[0] == []


WEB = f'{CLUSTER}[addresses.web]\naddress = "192.168.1.60"\n'
NOTES = '[addresses.notes]\naddress = "192.168.1.61"\n[services.notes]\nimage = "a"\naddress = "notes"\n'
SITE = f'{WEB}{NOTES}ports = ["8000:80"]\n[sites."notes.home"]\nservice = "notes"\n'
LOGIN = f'{SITE}users = "family"\n'
IN_NODE_NETWORK = f'{WEB}{NOTES}network = "host"\n'
HTTPS = "the site notes.home now redirects to https://notes.home/ before it asks for the password. To keep plain HTTP, set"
CLOSED = "port 8000 of notes is now open only to the Pis and to linked apps. To keep it open, set open_port = true in"


@pytest.mark.parametrize(
    ("before", "after", "beginnings"),
    [
        (LOGIN, LOGIN, [HTTPS, CLOSED]),
        (SITE, LOGIN, [HTTPS, CLOSED]),
        (WEB, LOGIN, []),
        (f"{LOGIN}https_only = true", LOGIN, [CLOSED]),
        (LOGIN, f"{LOGIN}https_only = false\nopen_port = true", []),
        (SITE, f'{SITE}allow = ["reserved"]', []),
        (IN_NODE_NETWORK, IN_NODE_NETWORK, ["the address 192.168.1.61 now leads only to notes."]),
        (WEB, IN_NODE_NETWORK, []),
    ],
)
def test_an_upgrade_or_an_edit_names_each_port_and_login_that_it_closes(before, after, beginnings):
    inventory = load(after, "home.toml")
    notices, _ = apply(make_facts(before), *list_closings(inventory, inventory.nodes[0]))
    beginnings = [*beginnings, "the status page now answers only private and on-link clients"]
    assert len(notices) == len(beginnings), notices
    assert all(notice.startswith(f"  pi1: {beginning}") for notice, beginning in zip(notices, beginnings, strict=True)), (
        notices
    )
