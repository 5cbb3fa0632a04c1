"""The steps of a planned handover: it loses nothing or does not happen, and nothing is released while a service may run."""

from dataclasses import replace
from ipaddress import ip_address
from random import Random

import pytest

from picluster.core.model.inventory import Candidate, Configuration, FloatingAddress
from picluster.core.model.membership import PeerView
from picluster.core.model.messages import Claim, Grant, Offer, Release
from picluster.core.model.timing import Timing
from picluster.failover.effects import CopyData, Emit, EndRequests, LetGo, ResumeServices, Send, StopServices
from picluster.failover.member import Member

NODES = ("pi1", "pi2", "pi3")
PLAIN = FloatingAddress("web", ip_address("192.0.2.50"), "eth0", tuple(map(Candidate, NODES)))
DOOR, ONCE = replace(PLAIN, drained=True), replace(PLAIN, once=True)
COPIED = replace(ONCE, copied=True)
RETURNING = replace(COPIED, failback=True, candidates=(Candidate("pi1", 1), Candidate("pi2", 2)))
WELL = PeerView(fit=True, standby=False, holds=frozenset(), well_since_ns=0)
UNABLE = replace(WELL, unable=frozenset({"web"}))
WORDS = {StopServices: "stop", ResumeServices: "resume", EndRequests: "drain", LetGo: "let go"}


class Holder:
    """pi1, just after it has taken the address. pi2 grants each claim at once."""

    def __init__(self, floating):
        configuration = Configuration(1, NODES, (floating,), Timing(lease_ms=5_000, renewal_ms=2_000))
        self.member = Member(
            "pi1", 7, configuration, now_ns=0, votes_from_ns=0, remembered_term_us=5 * 10**6, chance=Random(0)
        )
        self.now_ns = 0
        while not self.member.report_leases(self.now_ns):
            self._tick()
        self.do("look")

    def _tick(self):
        self.now_ns = max(self.now_ns, self.member.deadline_ns)
        effects = self.member.tick(self.now_ns)
        for effect in effects:
            if isinstance(effect, Send) and isinstance(claim := effect.message, Claim):
                effects += self.member.receive(self.now_ns, "pi2", 8, Grant("web", claim.number, claim.ask))
        return effects

    def _wait(self, length_s):
        end_ns, effects = self.now_ns + round(float(length_s) * 1e9), []
        while self.member.deadline_ns <= end_ns:
            effects += self._tick()
        self.now_ns = end_ns
        return effects

    def do(self, step):
        member, now_ns, (verb, *words) = self.member, self.now_ns, step.split()
        return {
            "wait": self._wait,
            "look": lambda: member.update_peers(now_ns, {"pi2": WELL, "pi3": WELL}),
            "pi2-dies": lambda: member.update_peers(now_ns, {"pi3": WELL}),
            "others-fail": lambda: member.update_peers(now_ns, {"pi2": UNABLE, "pi3": UNABLE}),
            "pi2-boots": lambda: member.update_peers(
                now_ns, {"pi2": replace(WELL, has_reported=False, well_since_ns=now_ns)}
            ),
            "alone": lambda: member.update_peers(now_ns, {}),
            "move": lambda to: member.move(now_ns, "web", to),
            "evade": lambda to: member.hand_over_to_best(now_ns, "web", [to]),
            "standby": lambda: member.set_standby(now_ns, True),
            "active": lambda: member.set_standby(now_ns, False),
            "shutdown": lambda: member.stop(now_ns),
            "unfit": lambda: member.set_problem(now_ns, "link", "no link"),
            "fit": lambda: member.set_problem(now_ns, "link", ""),
            "obstacle": lambda: member.set_obstacles(now_ns, {"web": "no link"}),
            "service-fails": lambda: member.set_unable(now_ns, {"web": "failed"}),
            "copied": lambda: member.handle_data_copied(now_ns, "web", ""),
            "copy-fails": lambda: member.handle_data_copied(now_ns, "web", "no space"),
            "stopped": lambda: member.handle_services_stopped(now_ns, "web"),
            "drained": lambda: member.handle_requests_ended(now_ns, "web"),
            "epoch": lambda number: member.handle_peer_epoch(now_ns, int(number)),
        }[verb](*words)


def word_for(effect):
    match effect:
        case CopyData(successor=successor):
            return f"copy {successor}"
        case Send(to, Offer()):
            return f"offer {to}"
        case Send("pi2", Release()):
            return "release"
    return WORDS.get(type(effect))


UNTIL_STOPPED = "move pi2: copy pi2; copied: stop; stopped: copy pi2"
STORIES = [
    # Each step has what the holder does then, after a colon.
    (PLAIN, "move pi3: offer pi3; wait 0.019; wait 0.001: let go, release"),
    (PLAIN, "alone; standby: let go, release"),
    (PLAIN, "unfit: let go, release"),
    (PLAIN, "obstacle: let go, release"),
    (PLAIN, "epoch 100; epoch 101: let go, release"),
    (PLAIN, "wait 9.9; service-fails; wait 0.1; look: offer pi2"),
    (COPIED, "wait 10; alone; service-fails; pi2-boots; others-fail; look: stop"),
    (COPIED, "wait 10; pi2-boots; wait 9.9; service-fails; wait 0.1; service-fails: stop"),
    (PLAIN, "wait 10; look; others-fail; service-fails; evade pi3"),
    (DOOR, "move pi3: drain; drained: offer pi3"),
    (DOOR, "move pi3: drain; wait 9.9; move pi2; wait 0.1: offer pi2"),
    (DOOR, "wait 10; service-fails: offer pi2"),
    (ONCE, "stopped; copied; drained; move pi3: stop; wait 20; stopped: offer pi3"),
    (ONCE, "move pi2: stop; move pi3; stopped: offer pi3"),
    (ONCE, "standby: stop; pi2-dies; stopped: offer pi3"),
    (ONCE, "unfit; wait 1.9; obstacle; wait 0.1: stop; stopped: offer pi2"),
    (ONCE, "unfit; wait 1.9; fit; wait 9"),
    (ONCE, "epoch 101: let go; wait 1"),
    (COPIED, f"{UNTIL_STOPPED}; look; copied: offer pi2; move pi2: offer pi2"),
    (COPIED, f"{UNTIL_STOPPED}; copy-fails: resume; copied"),
    (COPIED, f"{UNTIL_STOPPED}; pi2-dies: resume"),
    (COPIED, f"{UNTIL_STOPPED}; move pi3: copy pi3; copied: offer pi3"),
    (COPIED, f"{UNTIL_STOPPED}; copied: offer pi2; move pi3: copy pi3; wait 1; epoch 101: let go"),
    (COPIED, "move pi2: copy pi2; active; wait 300; copy-fails: resume"),
    (COPIED, "move pi2: copy pi2; copied: stop; pi2-dies: resume; stopped"),
    (COPIED, "standby: copy pi2; active: resume"),
    (COPIED, "evade pi3: copy pi3; evade pi2; copied: stop; stopped: copy pi3; copied: offer pi3"),
    (COPIED, "shutdown: copy pi2; move pi3; copy-fails: stop; stopped: offer pi2; move pi3"),
    (COPIED, "shutdown: copy pi2; wait 239.9; wait 0.1: stop"),
    (COPIED, "alone; shutdown: stop; stopped: let go, release"),
    (COPIED, "unfit; wait 2: stop; stopped: offer pi2"),
    (RETURNING, "wait 29.9; look; wait 0.1; look: copy pi2; look"),
    (
        RETURNING,
        "wait 30; look: copy pi2; copy-fails: resume; wait 14.9; look; wait 0.1; look: copy pi2; "
        "copy-fails: resume; wait 29.9; look; wait 0.1; look: copy pi2",
    ),
]


@pytest.mark.parametrize(("floating", "story"), STORIES)
def test_what_the_holder_does_at_each_step(floating, story):
    holder, told = Holder(floating), []
    for part in story.split("; "):
        step = part.partition(":")[0]
        words = ", ".join(filter(None, map(word_for, holder.do(step))))
        told.append(f"{step}: {words}" if words else step)
    assert "; ".join(told) == story


@pytest.mark.parametrize(
    ("step", "event", "leaving"),
    [
        ("copied", "web is leaving (standby): stopping its services, then pi2 takes over", ("web",)),
        ("copy-fails", "web stays here (standby cancelled): no space", ()),
    ],
)
def test_a_standby_ends_with_its_cancelled_handover(step, event, leaving):
    holder = Holder(COPIED)
    holder.do("standby")
    assert [effect.event.text for effect in holder.do(step) if isinstance(effect, Emit)] == [event]
    assert (holder.member.leaving_addresses(), holder.member.is_handing_over, holder.member.standby) == (
        leaving,
        bool(leaving),
        bool(leaving),
    )


@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        (Member.tick, ()),
        (Member.receive, ("pi2", 8, Grant("web", 1, False))),
        (Member.update_peers, ({},)),
        (Member.handle_services_stopped, ("web",)),
        (Member.handle_data_copied, ("web", "")),
        (Member.handle_requests_ended, ("web",)),
        (Member.handle_foreign_claim, ("web", "02:00:00:00:00:01")),
        (Member.restore_removed_address, ("web",)),
        (Member.handle_gateway_answer, ("web", 1)),
        (Member.handle_silent_nodes, ((),)),
        (Member.set_unable, ({},)),
        (Member.set_obstacles, ({"web": "no link"},)),
        (Member.hand_over_to_best, ("web", ["pi2"])),
        (Member.reconfigure, (Configuration(2, NODES, (ONCE,)),)),
    ],
)
def test_whatever_wakes_a_holder_at_the_end_of_its_lease_it_lets_go_first(method, arguments):
    holder = Holder(ONCE)
    assert method(holder.member, holder.now_ns + 5 * 10**9, *arguments)[:1] == [LetGo("web", may_return=True)]
