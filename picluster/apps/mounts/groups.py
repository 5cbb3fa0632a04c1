"""Sorts projects into groups that get one floating address."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping


def form_groups(ports: Mapping[str, Collection[str]], ties: Iterable[Iterable[str]]) -> dict[str, list[str]]:
    """Return the group of each project. Those of one tie are in one group, unless two of its members would need one port.

    `ports` has the published ports of each project. The members of a group share one list, and keep that order.
    """
    groups = {project: {project} for project in ports}
    taken = {project: set(numbers) for project, numbers in ports.items()}
    for tie in ties:
        firsts: list[str] = []
        for project in tie:
            if any(groups[first] is groups[project] for first in firsts):
                continue
            first = next((first for first in firsts if taken[first].isdisjoint(taken[project])), None)
            if first is None:
                firsts.append(project)
                continue
            joining = groups[project]
            groups[first].update(joining)
            taken[first].update(taken[project])
            groups |= dict.fromkeys(joining, groups[first])
            taken |= dict.fromkeys(joining, taken[first])
    members: dict[int, list[str]] = {}
    for project, group in groups.items():
        members.setdefault(id(group), []).append(project)
    return {project: members[id(group)] for project, group in groups.items()}
