"""picluster as a contestant: the job's resources, compared and carried out by the controller's pool, as by `picluster up`.

    python -m benchmarks.provisioning.pool DIRECTORY {apply,check}

All nodes are asked side by side, the plan is told, and what is different is done; then those that were changed are asked
once more, for what does not stick has failed. What `picluster up` does about agents (who restarts when, and whether a
majority hears them) has no counterpart here: the job has none. `check` changes nothing. The exit code is 1 where a node
failed.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from benchmarks.provisioning.hosts import KNOWN_HOSTS, Host, hosts_from
from benchmarks.provisioning.recipe import Recipe
from picluster.controller.plan.applying import STEPS_S
from picluster.core.model.inventory import Node
from picluster.errors import AccessError
from picluster.provision.compare import build_facts_query, compare_resources
from picluster.provision.facts import Facts
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S, StepCounts, apply_steps, ask_facts, label_steps
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.progress import Progress
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import NodePlan, Plan
from picluster.provision.plan_text import describe_plan
from picluster.provision.resources import Resource
from picluster.provision.ssh.credentials import Credentials
from picluster.provision.ssh.host_keys import HostKeyVerifier
from picluster.provision.ssh.shell import connect
from picluster.provision.ssh.user_config import SshTarget, UserSshConfig

WHO = "the benchmark"

Resources = Callable[[str], Sequence[Resource]]
"""What the node of this name should have."""


def main(directory: Path, what: str) -> int:
    hosts = {host.name: host for host in hosts_from(directory / "hosts.json")}
    recipe = Recipe(directory)
    with NodePool(WayIn(directory, hosts).open, Prompts(Onlooker())) as pool:
        site = JobNodes(pool, list(hosts), lambda name: recipe.resources(hosts[name]))
        failures = site.plan() if what == "check" else site.provision()
    for name, why in failures.items():
        print(f"{name}: failed: {why}")
    return 1 if failures else 0


class Onlooker:
    """Says nothing, and answers nothing: a benchmark has nobody at the terminal."""

    def handle_progress(self, progress: Progress) -> None: ...

    def tick(self) -> None: ...

    def answer(self, question: str, *, secret: bool) -> str:  # noqa: ARG002  a watcher's
        raise AccessError(f"nobody is there to answer: {question}")


class WayIn:
    """Logs in as the hosts say, one key and one password for all that have the same."""

    def __init__(self, directory: Path, hosts: Mapping[str, Host]) -> None:
        self._hosts = hosts
        self._trust = HostKeyVerifier(directory / KNOWN_HOSTS, {}, lambda _node, _fingerprint: False)
        self._configuration = UserSshConfig.load()
        self._credentials = {_shown(host): _credentials(host) for host in hosts.values()}

    def open(self, node: Node) -> Shell:
        """Raises AccessError."""
        host = self._hosts[node.name]
        target = SshTarget(node.name, (host.address,), host.port, host.user)
        return connect(target, self._credentials[_shown(host)], self._trust, self._configuration)


def _shown(host: Host) -> tuple[Path, str]:
    return host.key, host.sudo_password


def _credentials(host: Host) -> Credentials:
    return Credentials(host.key, lambda _question: host.sudo_password)


@dataclass(frozen=True, slots=True)
class Seen:
    """What a node was like, and what follows from it."""

    facts: Facts
    plan: NodePlan


class JobNodes:
    """The nodes of a job, and a pool that works on them. Both actions tell the plan, and return why what node failed."""

    def __init__(self, pool: NodePool, names: Sequence[str], resources: Resources) -> None:
        self._pool = pool
        self._nodes = [Node(name) for name in names]
        self._resources = {name: resources(name) for name in names}

    def plan(self) -> dict[str, str]:
        """What is to be done."""
        return self._survey()[1]

    def provision(self) -> dict[str, str]:
        """Do it."""
        seen, failures = self._survey()
        due = [node for node in self._nodes if node.name in seen and seen[node.name].plan.steps]

        def task(node: Node, shell: Shell) -> StepCounts:
            steps = label_steps(seen[node.name].plan.changes)
            there = seen[node.name].facts.blobs
            return apply_steps(shell, node.name, steps, there, WHO, self._pool.prompts.emit)

        done = self._pool.run_on_each(due, task, STEPS_S, "applying")
        failures |= {name: str(outcome.failure) for name, outcome in done.items() if not outcome.ok}
        again, lost = self._look([node for node in due if done[node.name].ok])
        loose = {name: ", ".join(change.what for change in one.plan.changes) for name, one in again.items()}
        return failures | lost | {name: f"does not stick: {what}" for name, what in loose.items() if what}

    def _survey(self) -> tuple[dict[str, Seen], dict[str, str]]:
        seen, failures = self._look(self._nodes)
        print("\n".join(describe_plan(Plan(tuple(one.plan for one in seen.values())), diff=True)))
        return seen, failures

    def _look(self, nodes: Sequence[Node]) -> tuple[dict[str, Seen], dict[str, str]]:
        """One question to each of them, side by side; and why some have no answer."""

        def task(node: Node, shell: Shell) -> Seen:
            resources = self._resources[node.name]
            facts = ask_facts(shell, build_facts_query(resources))
            return Seen(facts, compare_resources(node.name, resources, facts))

        outcomes = self._pool.run_on_each(nodes, task, FACTS_TIMEOUT_S, "asking")
        seen = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}
        failures = {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}
        return seen, failures | {name: one.plan.problem for name, one in seen.items() if one.plan.problem}


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), sys.argv[2]))
