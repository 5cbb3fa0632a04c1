"""What each effect does, and what a failure stops: the contracts in `picluster.failover.effects`, and safety rule 6."""

from types import SimpleNamespace

import pytest

from picluster.agent.effect_runner import EffectRunner
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.messages import Grant
from picluster.errors import KernelError
from picluster.failover import effects as to
from picluster.failover.voter import Holder

SECOND, NOW_NS = 10**9, 100 * 10**9
HOLD, ANNOUNCE, LET_GO = to.Hold("web", NOW_NS + SECOND), to.Announce("web", NOW_NS + 1), to.LetGo("web")
TOOK, SEND = to.Emit(Event(EventKind.TOOK, Severity.INFO, "", "web")), to.Send("pi2", None)
LONGER, LONGER_DNS = (to.Hold(name, HOLD.until_ns + 1) for name in ("web", "dns"))
GRANT = to.Send("pi2", Grant("web", 1))
COPY, REFUSED = to.CopyData("web", "pi2"), KernelError("refused")


class Part:
    """Stands for one of the runner's neighbours: notes each call, and returns or raises its answer."""

    def __init__(self, name, calls, answers, **attributes):
        self.__dict__.update(attributes, _name=name, _calls=calls, _answers=answers)

    def __getattr__(self, method):
        def call(*_, **_options):
            self._calls.append(name := f"{self._name}.{method}")
            if isinstance(answer := self._answers.get(name, ()), Exception):
                raise answer
            return answer

        return call


def runner_with(answers):
    calls, thing = [], SimpleNamespace
    answers.setdefault("kernel.hold", True)
    moving = [thing(moving_volumes=answers.get("volumes", ()))]
    runner = EffectRunner(
        thing(now_ns=lambda: NOW_NS),
        Part("kernel", calls, answers),
        Part("member", calls, answers),
        Part("wire", calls, answers, identity=Holder("pi1", 7), inventory=thing(gateway="192.0.2.1")),
        Part("services", calls, answers, handovers=Part("data", calls, answers), list_services_to_copy=lambda _: moving),
        thing(get_floating_address=lambda name: thing(name=name, interface="eth0")),
        Part("terms", calls, answers),
        emit=lambda event: calls.append(event.kind.name),
        refusal=lambda *_: answers.get("refusal", ""),
        before_release=lambda _: calls.append("last-look"),
    )
    return runner, calls


@pytest.mark.parametrize(
    ("effects", "answers", "expected"),
    [
        (
            [to.Prepare("web"), HOLD, ANNOUNCE, TOOK],
            {},
            "kernel.prepare kernel.hold services.hold_addresses kernel.announce TOOK",
        ),
        ([HOLD, ANNOUNCE, TOOK], {"kernel.hold": False}, "kernel.hold member.handle_hold_failure"),
        ([HOLD, ANNOUNCE, to.Probe("dns")], {"kernel.hold": REFUSED}, "kernel.hold member.handle_hold_failure kernel.probe"),
        ([to.Announce("web", NOW_NS)], {}, ""),
        ([ANNOUNCE, TOOK], {"kernel.announce": REFUSED}, "kernel.announce NOT_COVERED TOOK"),
        (
            [HOLD, LET_GO, SEND],
            {},
            "kernel.hold services.hold_addresses last-look kernel.let_go services.release_address wire.send",
        ),
        (
            [to.Hold("web", NOW_NS + SECOND // 20), LET_GO],
            {},
            "kernel.hold services.hold_addresses kernel.let_go services.release_address",
        ),
        (
            [LET_GO, SEND, to.LetGo("dns"), TOOK],
            {"kernel.let_go": REFUSED},
            "kernel.let_go member.handle_let_go_failure LOST " * 2,
        ),
        ([to.Send("pi1", None)], {}, "member.receive"),
        ([to.Answer(Holder("pi2", 8), None)], {"member.receive": [SEND]}, "member.receive wire.send"),
        ([to.RememberTerm(1, "web")], {}, "terms.record_term member.handle_term_remembered"),
        ([to.AskGateway("web", 1)], {}, "kernel.ask_gateway"),
        ([to.Probe("web")], {"kernel.probe": REFUSED}, "kernel.probe member.set_problem"),
        ([to.StopServices("web")], {"services.stop_services": True}, "services.stop_services"),
        ([to.StopServices("web")], {}, "services.stop_services member.handle_services_stopped"),
        ([to.EndRequests("web")], {}, "services.start_draining member.handle_requests_ended"),
        ([to.ResumeServices("web")], {}, "services.resume_services"),
        ([COPY], {"volumes": ["pages"]}, "data.request_copy"),
        ([COPY], {"volumes": ["pages"], "refusal": "no image"}, "data.forget member.handle_data_copied"),
        ([COPY], {}, "services.explain_pinned_address data.forget member.handle_data_copied"),
    ],
)
def test_what_is_done_in_which_order(effects, answers, expected):
    runner, calls = runner_with(dict(answers))
    runner.run(effects)
    assert calls == expected.split()


@pytest.mark.parametrize(
    ("meanwhile", "expected"), [([], ["kernel.let_go", "services.release_address", "RELEASED"]), ([HOLD], [])]
)
def test_an_address_that_the_kernel_kept_is_removed_once_unless_it_is_held_again(meanwhile, expected):
    runner, calls = runner_with(answers := {"kernel.let_go": REFUSED})
    runner.run([LET_GO])
    del answers["kernel.let_go"]
    runner.run(meanwhile)
    calls.clear()
    runner.retry_address_removals()
    runner.retry_address_removals()
    assert calls == expected


@pytest.mark.parametrize(("later_ns", "expected"), [(5 * SECOND - 1, []), (5 * SECOND, ["member.set_problem"])])
def test_a_mute_interface_gets_another_chance_after_5_s(later_ns, expected):
    runner, calls = runner_with({"kernel.probe": REFUSED})
    runner.run([to.Probe("web")])
    calls.clear()
    runner.retry_interfaces(NOW_NS + later_ns)
    assert calls == expected


@pytest.mark.parametrize(
    ("effects", "expected"),
    [
        ([LONGER, GRANT, LONGER_DNS, GRANT], "wire.send_together kernel.begin_renewals kernel.hold kernel.hold HOLD"),
        ([LONGER, ANNOUNCE], "kernel.hold HOLD kernel.announce"),
        ([LONGER, HOLD], "kernel.hold HOLD kernel.hold HOLD"),
        ([LONGER, LET_GO, SEND], "last-look kernel.let_go services.release_address wire.send"),
        ([GRANT, SEND, GRANT], "wire.send_together wire.send wire.send_together"),
    ],
)
def test_a_batch_joins_only_renewals_and_never_holds_what_it_has_let_go(effects, expected):
    runner, calls = runner_with({})
    runner.run([HOLD, to.Hold("dns", HOLD.until_ns)])
    calls.clear()
    with runner.batch():
        runner.run(effects)
    assert calls == expected.replace("HOLD", "services.hold_addresses").split()


def test_a_batch_sends_and_renews_nothing_after_an_address_could_not_be_removed():
    runner, calls = runner_with({"kernel.let_go": REFUSED})
    runner.run([to.Hold("dns", HOLD.until_ns)])
    calls.clear()
    with runner.batch():
        runner.run([LET_GO, GRANT, LONGER_DNS])
    assert calls == ["kernel.let_go", "member.handle_let_go_failure", "LOST"]
