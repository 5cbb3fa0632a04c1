"""The result of a check: a verdict, its evidence, and the fix."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from picluster.core.conditions.condition import Condition
from picluster.core.conditions.services import UP_COMMAND
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.vitals import Rating
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode


@frozen_dataclass
class Finding:
    verdict: Rating
    seen: str
    """The evidence, in words."""
    fix: str = ""
    """What to do about it, in words; may be empty where the command is enough."""
    command: str = ""
    """The command that fixes the problem, to be run on this machine; empty if the fix is manual."""
    about: str = ""
    """The node; empty where it is about the cluster or the network."""


CheckFunction = Callable[[Evidence], Iterable[Finding]]
"""A function from evidence to findings. It yields nothing where the check does not apply, as without Wi-Fi."""


def good(observation: str) -> Finding:
    """Return a finding that says that the check has passed. `observation` says what was seen."""
    return Finding(Rating.GOOD, observation)


def hint(observation: str, fix: str, command: str = "") -> Finding:
    """Return a good finding with advice: nothing is wrong, but something should be done soon. `observation` says what was
    seen, `fix` what to do, and `command` is a command line that does it."""
    return Finding(Rating.GOOD, observation, fix, command)


def warning(observation: str, fix: str = "", command: str = "", about: str = "") -> Finding:
    """Return a finding with the verdict WARNING. `about` names the node, if the finding is about one. `observation` says
    what was seen, `fix` what to do, and `command` is a command line that does it."""
    return Finding(Rating.WARNING, observation, fix, command, about)


def bad(observation: str, fix: str = "", command: str = "", about: str = "") -> Finding:
    """Return a finding with the verdict BAD. `about` names the node, if the finding is about one. `observation` says what
    was seen, `fix` what to do, and `command` is a command line that does it."""
    return Finding(Rating.BAD, observation, fix, command, about)


def unknown(reason: str, fix: str = "", command: str = "") -> Finding:
    """Return a finding that says that the check could not be made, and why. `fix` says what to do about it, and `command` is
    a command line that does it."""
    return Finding(Rating.UNKNOWN, reason, fix, command)


def condition_to_finding(condition: Condition, evidence: Evidence, observation: str = "") -> Finding:
    """Convert a cluster condition to a finding, with its fix as a command for this inventory. A merely informative condition
    becomes a good finding. One whose fix is `picluster doctor` gets neither advice nor command.

    `observation` replaces the condition's own text if it is given.
    """
    verdict = {Severity.INFO: Rating.GOOD, Severity.WARNING: Rating.WARNING, Severity.BAD: Rating.BAD}[condition.severity]
    command = condition.command
    if command == "picluster doctor":  # another check has the fix
        return Finding(verdict, observation or condition.text)
    if evidence.place and command.startswith("picluster "):
        command += f" {evidence.place}" if command == UP_COMMAND else f" -i {evidence.place}"
    elif evidence.place and command and condition.nodes:
        command = evidence.build_root_command(command, ",".join(condition.nodes))
    return Finding(verdict, observation or condition.text, condition.advice, command)


def choose_best_snapshot(evidence: Evidence) -> ClusterSnapshot | None:
    """Return the cluster snapshot of the agent that sees the most living voters, or None if no agent has one."""
    snapshots = [examined.snapshot for examined in evidence.patients if examined.snapshot is not None]
    return max(snapshots, key=lambda snapshot: len(snapshot.quorum.alive), default=None)


def for_each_node(check_node: Callable[[ExaminedNode, Evidence], Iterable[Finding]]) -> CheckFunction:
    """Turn a check of one node into a check that runs on every examined node, and labels each finding with its node.
    `check_node` is called with the node and all evidence."""

    def check_all_nodes(evidence: Evidence) -> Iterator[Finding]:
        for examined in evidence.patients:
            yield from (replace(finding, about=examined.node) for finding in check_node(examined, evidence))

    return check_all_nodes
