"""A plan names what it closes: once, and only if somebody could have used it."""

from dataclasses import replace

from picluster.agent.install.agent import INVENTORY
from picluster.agent.install.closings import Closing, record_closings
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
