"""Orders across power cuts, with three whole agents in virtual time."""

from dataclasses import replace

import pytest

from picluster.agent.clients.agents import Agents
from picluster.agent.control import ControlServer, Reloads
from picluster.agent.requests import StartService, StopService
from picluster.core.model.executor_messages import Hold, Restart
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.services.commands.start_stop import carry_out_order
from tests.agent.support.three_agents import NAMES, ThreeAgents
from tests.agent.support.workbench import SECOND, inventory

HOME = '[services.home]\nunit = "home.service"\naddress = "web"\n'
STOP = StopService("home", lasting=True)
BRIEF_STOP = StopService("home")
START = StartService("home")


class Card:
    def __init__(self):
        self.stored = self.wanted = frozenset()
        self.problem = ""
        self.paused_until_ns = 0

    def store(self, orders):
        self.wanted = frozenset(orders)


class House(ThreeAgents):
    def __init__(self, services=HOME, older=()):
        self.cards = {name: Card() for name in NAMES if name not in older}
        self.off = set()
        self.inventory = inventory(more=services)
        super().__init__(self.inventory, seed=1)
        self.client = Agents(self.send, lambda seconds: self.run(seconds * 1_000), lambda: self.clock.ns / SECOND)
        self.run(2_000)  # a peer may miss the first report, and get the next after 1.5 s

    def _ports(self, name):
        return replace(super()._ports(name), orders=self.cards.get(name))

    def _turn(self, name):
        if name not in self.off:
            super()._turn(name)
            card = self.cards.get(name)
            if card and not card.problem and self.clock.ns >= card.paused_until_ns:
                card.stored = card.wanted

    def send(self, _node, request):
        return ControlServer(self.agents[min({*NAMES} - self.off)], None, Reloads(dict, dict))._handle_request(0, request)

    def order(self, *requests):
        for request in requests:
            self.send(None, request)
            self.run(300)

    def cut_and_boot(self, *names):
        self.off = {*NAMES} - {*names}
        for name in NAMES:
            self.restart(name, self.inventory)

    def asked(self, kind):
        requests = (request for agent in self.agents.values() for request in agent.ports.executor.asked)
        return [request for request in requests if isinstance(request, kind)]

    def until_held(self):
        for _ in range(200):
            self.run(100)
            if self.holders:
                return
        pytest.fail("nobody takes the address")

    def stops(self):
        """All that executors were told since the boot."""
        return {task.stopped for hold in self.asked(Hold) for task in hold.tasks}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("requests", "stays_stopped"),
    [
        ([], False),
        ([STOP], True),
        ([STOP, START], False),
        ([BRIEF_STOP], False),
        ([STOP, BRIEF_STOP, BRIEF_STOP], True),
        ([BRIEF_STOP, STOP], True),
        ([STOP, START, BRIEF_STOP], False),
    ],
)
def test_what_counts_after_all_were_off(requests, stays_stopped):
    house = House()
    house.order(*requests)
    house.cut_and_boot(*NAMES)
    house.until_held()
    assert house.stops() == {stays_stopped}, "and it is known as soon as the address is held"


def test_a_brief_stop_outlasts_the_boot_of_one_node():
    house = House()
    house.order(BRIEF_STOP)
    house.restart("pi1", house.inventory)
    house.run(2_000)
    [order] = house.agents["pi1"].ports.boot.orders
    assert (order.stopped, order.lasting) == (True, False)


@pytest.mark.parametrize(("before", "missed"), [(STOP, START), (START, STOP)])
def test_a_node_that_missed_the_order_waits_for_it_though_it_has_the_lease(before, missed):
    house = House()
    house.order(before)
    house.off = {"pi1"}
    house.order(missed)
    house.cut_and_boot("pi1", "pi2")
    house.agents["pi2"].messenger.send_services = lambda *_: None  # its reports are lost, and its votes are not
    house.until_held()
    house.run(3_000)
    assert (house.holders, house.stops()) == (["pi1"], set())
    del house.agents["pi2"].messenger.send_services
    house.run(3_000)
    assert house.stops() == {missed is STOP}


def test_voters_that_know_no_services_only_delay_the_start():
    house = House()
    house.cut_and_boot("pi1", "pi2")
    house.agents["pi2"].services.use_inventory(inventory())
    house.until_held()
    house.run(12_000)
    assert house.stops() == {False}


@pytest.mark.parametrize("state", [ServiceState.STOPPING, ServiceState.RUNNING])
def test_a_service_that_an_outdated_card_has_stopped_is_started_once(state):
    """A unit still runs while its requests end."""
    house = House(HOME + 'run = "everywhere"\n')
    house.order(STOP)
    house.off = {"pi1"}
    house.order(START)
    house.cut_and_boot(*NAMES)
    executor = house.agents["pi1"].ports.executor
    executor.say(ServiceReport("home", state))
    house.run(2_000)
    executor.say(ServiceReport("home", ServiceState.STOPPED))
    house.run(5_000)
    assert house.asked(Restart) == [Restart("home")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("faults", "sign", "words"),
    [
        ({}, "✓", "until picluster services start home"),
        ({"pi3": "off"}, "✓", "until picluster services start home"),
        (dict.fromkeys(NAMES, 10), "✓", "until picluster services start home"),
        ({"pi1": "full"}, "✓", "pi1 has not saved this request (No space left on device)"),
        ({"pi3": "older"}, "✓", "picluster on pi3 is too old to save requests"),
        ({"pi2": "older", "pi3": "older"}, "!", "may be lost"),
        ({"pi2": "full", "pi3": "off"}, "✗", "has not reached pi3"),
        ({"pi2": "full", "pi3": 600}, "✗", "its card is not responding"),
    ],
)
def test_stop_says_success_only_if_most_cards_have_the_order(faults, sign, words, capsys):
    house = House(older=[name for name, fault in faults.items() if fault == "older"])
    for name, fault in faults.items():
        if fault == "off":
            house.off.add(name)
        elif fault == "full":
            house.cards[name].problem = "No space left on device"
        elif fault != "older":
            house.cards[name].paused_until_ns = house.clock.ns + fault * SECOND
    code = carry_out_order(house.client, "stop", ["home"], "home")
    printed = " ".join(capsys.readouterr().out.split())
    assert (printed[0], code) == (sign, int(sign == "✗"))
    assert words in printed
    assert (sum(bool(card.stored) for card in house.cards.values()) >= 2) is (sign == "✓")
