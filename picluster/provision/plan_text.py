"""A plan as plain text: for `--dry-run`, and with the diffs of files for `--diff`. Callers add colours.

    You will notice:
      pi1, pi2, pi3: password login ends; log in with `picluster ssh pi1`

    pi1, pi2, pi3: the same 14 changes
      system    host name                is raspberrypi
      packages  package iw               missing
      …
    pi1: 1 more change
      services  /etc/zigbee.yaml         missing
    pi4: nothing to do
    pi5: cannot be changed: its root file system is read-only. …
    43 changes on 3 of 5 nodes; 1 node cannot be changed

Each change is named once, under the nodes that get it for the same reason. Their files may still differ, such as in the
node's name: each diff is shown once, with the names of its nodes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from picluster.provision.plan import Change, Plan

__all__ = ["told"]

WIDEST = 48
"""Columns for the setting; a longer one moves its reason to the right."""
SCREEN_LINES = 22
Shared = Mapping[str, Change]
"""One change, by the nodes that get it."""


def told(plan: Plan, *, diff: bool = False) -> list[str]:
    """The lines, without line ends."""
    effects = [*(f"  {notice}" for notice in plan.notices), *_effects(plan)]
    lines = ["You will notice:", *effects, ""] if effects else []
    lines += [line for refusal in plan.refusals for line in (f"✗ {refusal.reason}", f"    {refusal.way}")]
    named: set[str] = set()
    for nodes, changes in _sections(plan).items():
        same, more = "the same " * (len(nodes) > 1), "more " * named.issuperset(nodes)
        lines += [f"{_names(nodes)}: {same}{_count(len(changes), f'{more}change')}", *_table(changes, diff=diff)]
        named.update(nodes)
    unchanged = (node for node in plan.nodes if node.problem or not node.changes)
    results = ((node.node, f"cannot be changed: {node.problem}" if node.problem else "nothing to do") for node in unchanged)
    lines += _with_nodes(results)
    lines += _with_nodes((node.node, f"note: {note}") for node in plan.nodes for note in node.notes)
    hint = "; what you will notice is at the top" if effects and len(lines) > SCREEN_LINES else ""
    return lines if plan.empty else [*lines, _sum(plan) + hint]


def _effects(plan: Plan) -> Iterator[str]:
    """The consequences for users."""
    found = [(node.node, _effect(change)) for node in plan.nodes for change in node.changes if change.meaning]
    found += [(node.node, "a reboot is needed") for node in plan.nodes if node.reboot]
    for text, nodes in _by_text(found).items():
        yield f"  {_names(nodes)}: {text.replace('NODE', nodes[0])}"


def _effect(change: Change) -> str:
    """With the thing that it is about, unless that is a file."""
    is_clear = change.what.startswith("/") or change.what in change.meaning
    return change.meaning if is_clear else f"{change.meaning} ({change.what})"


def _sections(plan: Plan) -> dict[tuple[str, ...], list[Shared]]:
    """The changes by the nodes that get them, the largest group of nodes first."""
    shared: dict[tuple[object, ...], dict[str, Change]] = {}
    for node in plan.nodes:
        seen: Counter[tuple[object, ...]] = Counter()
        for change in node.changes:
            key = (change.part, change.what, change.reason, change.reboot)
            seen[key] += 1
            shared.setdefault((*key, seen[key]), {})[node.node] = change
    sections: dict[tuple[str, ...], list[Shared]] = {}
    for by_node in sorted(shared.values(), key=len, reverse=True):
        sections.setdefault(tuple(by_node), []).append(by_node)
    return sections


def _table(changes: Sequence[Shared], *, diff: bool) -> Iterator[str]:
    samples = [next(iter(by_node.values())) for by_node in changes]
    part_width = max(len(change.part) for change in samples)
    what_width = min(max(len(change.what) for change in samples), WIDEST)
    for change, by_node in zip(samples, changes, strict=True):
        reboot = " (needs a reboot)" if change.reboot else ""
        yield f"  {change.part:<{part_width}}  {change.what:<{what_width}}  {change.reason}{reboot}"
        if diff:
            yield from _diffs(by_node)


def _diffs(by_node: Shared) -> Iterator[str]:
    by_diff = _by_text((node, change.diff) for node, change in by_node.items())
    for text, nodes in by_diff.items():
        if len(by_diff) > 1:
            yield f"      {_names(nodes)}:"
        yield from (f"      {line}" for line in text.splitlines())


def _with_nodes(texts: Iterable[tuple[str, str]]) -> list[str]:
    return [f"{_names(nodes)}: {text}" for text, nodes in _by_text(texts).items()]


def _by_text(texts: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    """For pairs of a node and a text: each text with its nodes."""
    found: dict[str, list[str]] = {}
    for node, text in dict.fromkeys(texts):
        found.setdefault(text, []).append(node)
    return found


def _sum(plan: Plan) -> str:
    changes = sum(len(node.changes) for node in plan.nodes)
    changed = sum(bool(node.changes) for node in plan.nodes)
    stuck = sum(bool(node.problem) for node in plan.nodes)
    reboots = [node.node for node in plan.nodes if node.reboot]
    words = [f"{_count(changes, 'change')} on {changed} of {_count(len(plan.nodes), 'node')}"] if changes else []
    words += [f"a reboot of {_names(reboots)}"] if reboots else []
    words += [f"{_count(stuck, 'node')} cannot be changed"] if stuck else []
    return "; ".join(words)


def _names(nodes: Sequence[str]) -> str:
    return ", ".join(nodes)


def _count(number: int, what: str) -> str:
    return f"{number} {what}{'' if number == 1 else 's'}"
