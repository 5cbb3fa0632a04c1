"""From what several journals tell to who held an address when."""

from __future__ import annotations

from collections.abc import Sequence

from hypothesis import example, given, settings
from hypothesis import strategies as some

from picluster.core.model.events import EventKind
from picluster.monitoring.history.holders import Span, State, compute_holder_spans
from picluster.monitoring.history.takeovers import Takeovers, drop_duplicate_takeovers
from tests.controller.stories import NODES, SECOND, Stack


def in_seconds(spans: Sequence[Span]) -> list[tuple[str, float]]:
    return [(span.holder or span.state.value, round(span.length_us / SECOND, 3)) for span in spans]


def told(stack: Stack, since_us: int) -> list[tuple[str, float]]:
    return in_seconds(compute_holder_spans("web", stack.story, since_us, stack.now_us))


def holding(stack: Stack, seconds: float = 3_600) -> Stack:
    """pi1 has it from the first moment on, for so long."""
    stack.take("pi1")
    stack.wait(seconds)
    return stack


def test_a_power_cut_is_told_whole_though_the_holders_journal_went_with_it() -> None:
    stack = holding(Stack())
    began_us = stack.truth[0].start_us if stack.truth else stack.now_us - 3_600 * SECOND
    stack.cut("pi1")
    stack.wait(0.15)
    stack.take("pi2")
    stack.wait(60)
    stack.boot("pi1")
    stack.wait(600)
    stack.look()
    assert told(stack, began_us) == [("pi1", 3_600), ("dark", 0.15), ("pi2", 660)]


def test_what_was_before_the_first_word_is_unknown_and_not_dark() -> None:
    stack = holding(Stack(), 100)
    stack.look()
    assert told(stack, stack.now_us - 300 * SECOND) == [("unknown", 200), ("pi1", 100)]
    assert in_seconds(compute_holder_spans("dns", stack.story, stack.now_us - SECOND, stack.now_us)) == [("unknown", 1)]


def test_who_took_it_long_before_holds_it_at_the_beginning() -> None:
    stack = holding(Stack(), 90_000)
    stack.look()
    assert told(stack, stack.now_us - 50 * SECOND) == [("pi1", 50)]


def test_whoever_lost_its_majority_leaves_it_dark_until_somebody_takes_it() -> None:
    stack = holding(Stack(), 100)
    stack.let_go(kind=EventKind.LOST)
    stack.wait(40)
    assert told(stack, stack.now_us - 140 * SECOND) == [("pi1", 100), ("dark", 40)]
    stack.take("pi1", "expired")
    stack.wait(10)
    stack.look()
    assert told(stack, stack.now_us - 150 * SECOND) == [("pi1", 100), ("dark", 40), ("pi1", 10)]


def test_a_holder_that_fell_silent_without_a_successor_leaves_it_dark() -> None:
    stack = holding(Stack(), 100)
    stack.cut("pi3")
    stack.cut("pi1")
    stack.wait(500)
    stack.look()
    assert told(stack, stack.now_us - 600 * SECOND) == [("pi1", 100), ("dark", 500)]


def test_a_node_that_is_cut_off_does_not_make_it_dark() -> None:
    """It hears the holder no more, and writes so; the holder itself knows better."""
    stack = holding(Stack(), 100)
    stack._write("pi3", EventKind.PEER_DOWN, node="pi1", ago_ms=2_500.0)
    stack.wait(100)
    stack.look()
    assert told(stack, stack.now_us - 200 * SECOND) == [("pi1", 200)]


def test_when_all_lose_their_power_with_their_journals_nobody_knows() -> None:
    stack = holding(Stack(), 100)
    for node in NODES:
        stack.cut(node)
    stack.wait(50)
    for node in NODES:
        stack.boot(node)
    stack.wait(1)
    stack.take("pi2")
    stack.wait(9)
    stack.look()
    assert told(stack, stack.now_us - 160 * SECOND) == [("unknown", 151), ("pi2", 9)]


def test_who_claimed_it_in_vain_has_never_held_it() -> None:
    stack = holding(Stack(), 100)
    stack.cut("pi1")
    stack.wait(0.2)
    stack.fail("pi3")
    stack.wait(0.05)
    stack.take("pi2", "expired")
    stack.wait(10)
    stack.look()
    assert stack.journals["pi2"][-2].event.took_ms == 50.0, "from that claim on"
    assert told(stack, stack.now_us - round(110.25 * SECOND)) == [("pi1", 100), ("dark", 0.25), ("pi2", 10)]


def test_a_holder_that_nobody_remembers_is_named_by_its_successor_and_its_time_is_unknown() -> None:
    stack = holding(Stack(), 100)
    stack.let_go("pi2")
    stack.wait(0.02)
    stack.take("pi2", "moved")
    stack.wait(30)
    stack.journals = {"pi1": stack.journals["pi1"], "pi2": [], "pi3": []}
    stack.journals["pi1"] = [one for one in stack.journals["pi1"] if one.event.kind is not EventKind.HELD]
    stack.cut("pi2")
    stack.wait(0.15)
    stack.take("pi3")
    stack.wait(5)
    stack.look()
    assert told(stack, stack.now_us - round(135.17 * SECOND)) == [
        ("pi1", 100),
        ("unknown", 30.02),
        ("dark", 0.15),
        ("pi3", 5),
    ]


# ── any history ─────────────────────────────────────────────────────────────────────────────────────────────────────

ACTIONS = ("take", "fail", "move", "lose", "cut", "boot")


def play(stack: Stack, action: str, node: str) -> None:
    """Do that, where it can be done."""
    if action == "boot" and node not in stack.running:
        stack.boot(node)
    elif action == "cut" and node in stack.running:
        stack.cut(node)
    elif action == "lose" and stack.holder:
        stack.let_go(kind=EventKind.LOST)
    elif action == "move" and stack.holder and node in stack.running - {stack.holder}:
        stack.let_go(node)
        stack.wait(0.02)
        stack.take(node, "moved")
    elif action in {"take", "fail"} and not stack.holder and node in stack.running and len(stack.running) > 1:
        (stack.take if action == "take" else stack.fail)(node)


def actions(*words: str) -> list[tuple[str, str, int]]:
    """With eleven seconds after each."""
    return [(action, node, 11) for action, node in map(str.split, words)]


@settings(deadline=None)
@example(actions("take pi2", "cut pi2", "boot pi2", "fail pi2", "take pi1"), (0, 0, 0), (0, 1))
@example(actions("take pi2", "lose pi2", "fail pi2", "take pi1", "cut pi2"), (0, 0, 0), (0, 1))
@example(actions("take pi2", "cut pi1", "cut pi2", "boot pi2", "fail pi2", "take pi2", "cut pi2"), (0, 0, 0), (0, 1))
@example(actions("take pi2", "cut pi2", "fail pi1", "take pi1", "boot pi2"), (0, -1, 0), (0, 1))
@given(
    actions=some.lists(
        some.tuples(some.sampled_from(ACTIONS), some.sampled_from(NODES), some.integers(11, 100_000)), max_size=25
    ),
    clocks_ms=some.tuples(*[some.integers(-20, 20)] * 3),
    window=some.tuples(some.floats(0, 1), some.floats(0, 1)),
)
def test_whatever_happens_nothing_untrue_is_told(
    actions: list[tuple[str, str, int]], clocks_ms: tuple[int, int, int], window: tuple[float, float]
) -> None:
    """Journals go with the power of their nodes, and clocks differ by some milliseconds."""
    stack = Stack({node: 1_000 * ms for node, ms in zip(NODES, clocks_ms, strict=True)})
    began_us = stack.now_us
    for action, node, seconds in actions:
        play(stack, action, node)
        stack.wait(seconds)
    stack.look()
    since_us, until_us = sorted(began_us + round(part * (stack.now_us - began_us)) for part in window)
    spans = compute_holder_spans("web", stack.story, since_us, until_us)
    edges = [since_us, *(span.end_us for span in spans)] if spans else [since_us]
    assert [span.start_us for span in spans] == edges[:-1], "one after the other"
    assert edges[-1] == until_us
    for span in spans:
        for true in stack.truth:
            common_us = min(span.end_us, true.end_us) - max(span.start_us, true.start_us)
            same = (span.state, span.holder) == (true.state, true.holder) or span.state is State.UNKNOWN
            assert same or common_us <= SECOND / 10, f"{span} is told, {true} is true"


# ── echoes ──────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_what_the_holder_tells_itself_the_others_need_not_tell() -> None:
    stack = holding(Stack({"pi2": -30_000}))
    stack.cut("pi1", forgets=False)
    stack.wait(0.15)
    stack.take("pi2")
    kinds = [(one.by, one.event.kind) for one in drop_duplicate_takeovers(stack.story, Takeovers())]
    assert (kinds.count(("pi1", EventKind.TOOK)), kinds.count(("pi2", EventKind.TOOK))) == (1, 1)
    assert not [kind for _, kind in kinds if kind is EventKind.HELD]


def test_of_a_holder_that_lost_its_journal_one_of_the_others_tells() -> None:
    stack = holding(Stack())
    stack.cut("pi1")
    heard = [one for one in drop_duplicate_takeovers(stack.story, Takeovers()) if one.event.kind is EventKind.HELD]
    assert [(one.event.node, one.event.address) for one in heard] == [("pi1", "web")]


def test_what_was_told_once_is_known_when_more_comes() -> None:
    stack = holding(Stack())
    takings = Takeovers()
    assert len(drop_duplicate_takeovers(stack.story, takings)) == 1
    stack.boot("pi3")  # it hears from pi1 again what it knew
    assert [one.event.kind for one in drop_duplicate_takeovers(stack.journals["pi3"][-2:], takings)] == [EventKind.STARTED]
