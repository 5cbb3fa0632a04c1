"""A plan as plain text. Callers add colours.

    pi4: nothing to do
    pi5: cannot be changed: its root file system is read-only. …
    42 changes on 3 of 5 nodes: host name, agent, ssh; --diff shows each
    You will notice:
      password login stops working; log in with `picluster ssh pi1`

What the owner will notice comes last, so that it is on the screen with the question. `--verbose` names each change once,
under the nodes that get it for the same reason. `--diff` also shows each diff once, with the names of its nodes.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.layout import format_table
from picluster.provision.plan import PLURALS, RESTART_NOTICE, Change, Detail, Plan

MAX_LABEL_WIDTH = 48
"""The most columns for the label of a change. A longer label moves its reason to the right."""
MOST_SUBJECTS = 2
"""A part of the plan that changes more things is only named."""
ChangeByNode = Mapping[str, Change]
"""One change, by the nodes that get it."""


def describe_plan(plan: Plan, *, diff: bool = False, verbose: bool = False) -> list[str]:
    verbose |= diff
    lines = list(_describe_in_detail(plan, diff=diff)) if verbose else []
    unchanged = (node for node in plan.nodes if node.problem or not node.changes)
    results = ((node.node, f"cannot be changed: {node.problem}" if node.problem else "nothing to do") for node in unchanged)
    lines += _prefix_with_nodes(results)
    lines += _prefix_with_nodes(
        (node.node, f"note: {note}") for node in plan.nodes for note in node.notes if verbose or not isinstance(note, Detail)
    )
    if changes := [change for node in plan.nodes for change in node.changes]:
        changed_nodes = sum(bool(node.changes) for node in plan.nodes)
        totals = f"{_format_count(len(changes), 'change')} on {changed_nodes} of {_format_count(len(plan.nodes), 'node')}"
        lines.append(totals if verbose else f"{totals}: {', '.join(_list_subjects(changes))}; --diff shows more")
    if effects := _describe_consequences(plan):
        lines += ["You will notice:", *(f"  {effect}" for effect in effects)]
    return lines + [line for refusal in plan.refusals for line in (f"✗ {refusal.reason}", f"    {refusal.way}")]


def _list_subjects(changes: Sequence[Change]) -> Iterator[str]:
    """Yield what is changed in each part, or only the part's name if that is much, or has files."""
    for part in dict.fromkeys(change.part for change in changes):
        own = [change for change in changes if change.part == part]
        subjects = dict.fromkeys(change.what for change in [change for change in own if change.version] or own)
        is_brief = len(subjects) <= MOST_SUBJECTS and not any(subject.startswith("/") for subject in subjects)
        yield from subjects if is_brief else [part]


def _describe_consequences(plan: Plan) -> list[str]:
    """Return a line for each thing that the user will notice, with the nodes unless all are concerned."""
    consequences = [
        (node.node, _describe_consequence(change)) for node in plan.nodes for change in node.changes if change.meaning
    ]
    consequences += [(node.node, "a reboot is needed") for node in plan.nodes if node.needs_reboot]
    lines = {notice: notice for notice in plan.notices}
    for text, nodes in _group_nodes_by_text(consequences).items():
        prefix = "" if len(nodes) == len(plan.nodes) > 1 else f"{_join_names(nodes)}: "
        lines[text] = prefix + text.replace("NODE", nodes[0])
    for singular, plural in PLURALS.items():
        names = {text: name for text in lines if (name := _find_name(singular, text))}
        if len(names) > 1:
            lines |= dict.fromkeys(names, plural.format(join_with_and(names.values())))
    return list(dict.fromkeys(lines.values()))


def _find_name(notice: str, text: str) -> str:
    """Return the name with which this notice gives the text, or an empty string."""
    match = re.fullmatch(notice.format(r"(\S+)"), text)
    return match[1] if match else ""


def _describe_consequence(change: Change) -> str:
    """Return what a change means for the user, followed by its label unless that is a path or is already mentioned."""
    is_clear = change.what.startswith("/") or change.what in change.meaning or _find_name(RESTART_NOTICE, change.meaning)
    return change.meaning if is_clear else f"{change.meaning} ({change.what})"


def _group_changes_by_nodes(plan: Plan) -> dict[tuple[str, ...], list[ChangeByNode]]:
    """Group the changes by the set of nodes that get them, with the largest set first."""
    shared_changes: dict[tuple[object, ...], dict[str, Change]] = {}
    for node in plan.nodes:
        occurrences: Counter[tuple[object, ...]] = Counter()
        for change in node.changes:
            key = (change.part, change.what, change.reason, change.reboot)
            occurrences[key] += 1
            shared_changes.setdefault((*key, occurrences[key]), {})[node.node] = change
    sections: dict[tuple[str, ...], list[ChangeByNode]] = {}
    for by_node in sorted(shared_changes.values(), key=len, reverse=True):
        sections.setdefault(tuple(by_node), []).append(by_node)
    return sections


def _describe_in_detail(plan: Plan, *, diff: bool) -> Iterator[str]:
    listed_nodes: set[str] = set()
    for nodes, changes in _group_changes_by_nodes(plan).items():
        same = "the same " if len(nodes) > 1 else ""
        more = "more " if listed_nodes.issuperset(nodes) else ""
        listed_nodes.update(nodes)
        yield f"{_join_names(nodes)}: {same}{_format_count(len(changes), f'{more}change')}"
        rows = format_table((_list_cells(by_node[nodes[0]]) for by_node in changes), indent="  ")
        for row, by_node in zip(rows, changes, strict=True):
            yield row
            yield from _format_diffs(by_node) if diff else ()


def _list_cells(change: Change) -> tuple[str, ...]:
    reason = change.reason + " (needs a reboot)" * change.reboot
    if len(change.what) > MAX_LABEL_WIDTH:
        return change.part, f"{change.what}  {reason}"
    return change.part, change.what, reason


def _format_diffs(by_node: ChangeByNode) -> Iterator[str]:
    """Yield the indented lines of a change's diff. If the nodes' diffs differ, each is headed by the names of its nodes."""
    nodes_by_diff = _group_nodes_by_text((node, change.diff) for node, change in by_node.items())
    for text, nodes in nodes_by_diff.items():
        if len(nodes_by_diff) > 1:
            yield f"      {_join_names(nodes)}:"
        yield from (f"      {line}" for line in text.splitlines())


def _prefix_with_nodes(texts: Iterable[tuple[str, str]]) -> list[str]:
    """Turn pairs of a node and a text into lines such as `pi1, pi2: text`, one for each distinct text."""
    return [f"{_join_names(nodes)}: {text}" for text, nodes in _group_nodes_by_text(texts).items()]


def _group_nodes_by_text(texts: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    nodes_by_text: dict[str, list[str]] = {}
    for node, text in dict.fromkeys(texts):
        nodes_by_text.setdefault(text, []).append(node)
    return nodes_by_text


def _join_names(nodes: Sequence[str]) -> str:
    return ", ".join(nodes)


def _format_count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"
