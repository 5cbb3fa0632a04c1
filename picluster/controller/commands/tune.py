"""Measure the delay and packet loss between the voters, and recommend the shortest safe lease.

    sudo picluster tune                                  on a node: measure for a minute and print a report
    sudo picluster tune --json > pi1.json                save the measurement; do this on each candidate
    picluster tune --from pi1.json pi2.json --apply      write a lease that is safe for all of them to the inventory

It recommends the shortest lease that keeps false failovers per year within --moves-a-year. Measuring does not disturb
the cluster. --apply changes only the timers in this machine's inventory, and reloads a local agent. See
docs/guides/tune.md.

Exit code 0: a lease is recommended; 1: no allowed lease is safe on this network; 2: nothing could be measured or written.
"""

from __future__ import annotations

import difflib
import json
import math
import sys
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from picluster.agent.configuration import AgentConfiguration, Mode, read_configuration
from picluster.agent.requests import Measure, Reload
from picluster.core.console.command import Command
from picluster.core.console.options import Options, flag, option, several
from picluster.core.console.time_arguments import parse_duration_s
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.serialization import Plain, from_plain, to_plain
from picluster.core.model.text_encoding import decode
from picluster.core.system.files import replace_file
from picluster.errors import ControlError, InventoryError, Mistake, PiclusterError
from picluster.failover.tuning.advice import Advice, Adviser
from picluster.failover.tuning.gate_time import gate_holds_ms
from picluster.failover.tuning.measurement import Measurement
from picluster.failover.tuning.text import describe_advice, find_changed_timers
from picluster.inventory import load
from picluster.inventory.commands.inventory_option import find_inventory, inventory_option
from picluster.inventory.editing import set_failover_timers
from picluster.inventory.files import read_document, read_inventory

CONFIG = Path("/etc/picluster/agent.toml")


def positive(text: str) -> float:
    """Parse an argument as a finite number above zero, or as a duration in seconds. Raises ValueError, for which the usage
    error shows the name of this function."""
    number = parse_duration_s(text)
    if not 0 < number < math.inf:
        raise ValueError(text)
    return number


class TuneOptions(Options):
    config: Path | None = option("--config", parse=Path, help=f"the agent's configuration (default: {CONFIG})")
    inventory: Path | None = inventory_option(
        "with --from, the inventory", "on a node, the agent's; elsewhere, the only one found"
    )
    seconds: float = option("--seconds", parse=positive, default=60.0, metavar="S", help="how long to measure (default: 60)")
    files: tuple[Path, ...] = several(
        "--from", parse=Path, metavar="FILE", help="use measurements saved with --json instead of measuring"
    )
    moves_a_year: float = option(
        "--moves-a-year",
        parse=positive,
        default=1.0,
        metavar="N",
        help="acceptable number of false failovers per year (default: 1)",
    )
    json: bool = flag("--json", help="print the measurements and the recommendation as JSON")
    apply: bool = flag(
        "--apply",
        exclusive="action",
        help="write the recommended lease to the inventory and reload this machine's agent",
    )
    dry_run: bool = flag("--dry-run", exclusive="action", help="show a diff of what --apply would write")


@frozen_dataclass
class TunedCluster:
    """The cluster whose lease is chosen."""

    inventory: Inventory
    path: Path
    agent: AgentConfiguration | None
    """The agent of this machine; None on a controller."""


def run(options: TuneOptions) -> int:
    """Measure the network or read saved measurements, print the recommended lease, apply it if asked, and return the exit
    code.

    The code is 1 if no lease can be recommended. Applying rewrites this machine's inventory; a dry run shows the diff.
    """
    if options.files:
        cluster = find_cluster_to_tune(options.config, options.inventory)
        measurements = [
            measurement for path in options.files for measurement in read_saved_measurements(path, cluster.inventory.cluster)
        ]
    else:
        settings = read_local_agent_configuration(options.config, options.inventory)
        cluster = TunedCluster(settings.inventory, settings.inventory_file, settings)
        measurements = [measure_with_agent(settings, options.seconds)]
    try:
        adviser = Adviser(measurements, cluster.inventory.configuration, gate_holds_ms)
    except ValueError as error:
        raise PiclusterError(str(error)) from error
    advice = adviser.advise(options.moves_a_year)
    print(json.dumps(to_plain(advice), indent=2) if options.json else describe_advice(advice))
    if options.apply or options.dry_run:
        apply_recommended_timers(cluster, advice, dry=options.dry_run)
    return 0 if advice.recommended is not None else 1


def has_agent(config: Path | None) -> bool:
    """Return whether this machine has an agent's configuration, or `--config` names one in another place."""
    return config not in (None, CONFIG) or CONFIG.exists()


def read_local_agent_configuration(config: Path | None, inventory_path: Path | None) -> AgentConfiguration:
    """Return the configuration of this machine's agent. Raises PiclusterError if there is none, or if an inventory is
    named."""
    if inventory_path is not None or not has_agent(config):
        why = "only an agent can measure" if has_agent(config) else "no agent is installed on this machine"
        raise PiclusterError(f"{why}. Log in to a node with `picluster ssh NODE`, and run: sudo picluster tune")
    return read_configuration(config or CONFIG)


def find_cluster_to_tune(config: Path | None, inventory_path: Path | None) -> TunedCluster:
    """Return the cluster to which saved measurements are applied: that of the local agent, or that of the inventory which is
    named or found on a controller.

    `config` is the agent's configuration file, or None for the usual one. It is ignored if `inventory_path` is given.
    """
    if inventory_path is None and has_agent(config):
        settings = read_configuration(config or CONFIG)
        return TunedCluster(settings.inventory, settings.inventory_file, settings)
    path = find_inventory(inventory_path)
    return TunedCluster(read_inventory(path), path, None)


# ── measuring ───────────────────────────────────────────────────────────────────────────────────────────────────────


def measure_with_agent(settings: AgentConfiguration, seconds: float) -> Measurement:
    """Have this machine's agent measure delay and loss to the voters for `seconds`, show its progress, and return the
    result."""
    from picluster.agent.system.control import follow  # noqa: PLC0415  only nodes have an agent
    from picluster.failover.system.gate import tick_ns  # noqa: PLC0415

    with closing(follow(settings.run_dir, Measure(seconds), timeout_s=10.0)) as answers:
        for answer in answers:
            if "measured" in answer:
                show_on_terminal("\n")
                tick = tick_ns() if settings.mode is Mode.KERNEL else 0
                return replace(parse_measurement(answer["measured"], "the agent's response"), tick_ns=tick)
            if "measuring" in answer:
                show_on_terminal(f"\r{describe_progress(answer['measuring'])}")
    raise ControlError("the agent closed the connection before the measurement ended. Run picluster tune again")


def describe_progress(progress: dict[str, Plain]) -> str:
    """Return a line with the elapsed time, the rounds, the losses and the longest wait of a running measurement."""
    longest_ms = float(str(progress["longest_us"])) / 1_000
    rounds = progress["rounds"]
    failed = progress["failed"]
    return (
        f"{progress['seconds']:>6} of {progress['of']} s: {rounds} rounds, {failed} lost, longest wait {longest_ms:.1f} ms "
    )


def show_on_terminal(text: str) -> None:
    """Print the text on standard error without a newline, but only if that is a terminal."""
    if sys.stderr is not None and sys.stderr.isatty():
        print(text, end="", file=sys.stderr, flush=True)


def read_saved_measurements(path: Path, cluster: str) -> Iterator[Measurement]:
    """Yield the measurements of a file that `--json` has printed. Raises PiclusterError if it is invalid or of another
    cluster."""
    text = decode(path.read_bytes(), str(path)).text
    try:
        document = json.loads(text)
    except ValueError as error:
        raise make_format_error(str(path)) from error
    entries = document.get("measurements") if isinstance(document, dict) else None
    if not isinstance(entries, list) or not entries:
        raise make_format_error(str(path))
    for entry in entries:
        measurement = parse_measurement(entry, str(path))
        if measurement.cluster != cluster:
            raise PiclusterError(f"{path} was measured in another cluster, {measurement.cluster}")
        yield measurement


def parse_measurement(entry: Plain, source: str) -> Measurement:
    """Convert decoded JSON to a measurement. Raises a PiclusterError that names `source` if the format differs."""
    try:
        return from_plain(Measurement, entry)
    except (TypeError, ValueError) as error:
        raise make_format_error(source) from error


def make_format_error(source: str) -> PiclusterError:
    """Return the error which says that `source` is not a measurement of this version."""
    return PiclusterError(f"{source} was not written by this version of `picluster tune --json`; measure again")


# ── applying ────────────────────────────────────────────────────────────────────────────────────────────────────────


def apply_recommended_timers(cluster: TunedCluster, advice: Advice, *, dry: bool) -> None:
    """Write the recommended timers to this machine's inventory, and reload the local agent if there is one.

    With `dry`, only show a diff. All messages go to standard error, since standard output may have JSON. The old file is
    kept as a backup. Nothing is written if no other timers are recommended. Raises InventoryError if the file's timing has
    changed since it was read.
    """
    new_timers = find_changed_timers(advice)
    path = cluster.path.resolve()
    if not new_timers or advice.recommended is None:
        print("\nnothing to change", file=sys.stderr)
        return
    document = read_document(path)
    text = document.text
    new_text = set_failover_timers(text, str(path), new_timers)
    if load(new_text, str(path)).configuration.timing != advice.recommended.timing:
        problem = "it has changed since it was read"
        raise InventoryError([Mistake(str(path), None, "failover", problem, "Run the command again")])
    if dry:
        diff = difflib.unified_diff(text.splitlines(), new_text.splitlines(), str(path), str(path), lineterm="", n=2)
        print("\n" + "\n".join(diff), file=sys.stderr)
        return
    backup_path = replace_file(path, document.encode(new_text))
    print(f"\n{path} was saved; the previous version is {backup_path}", file=sys.stderr)
    settings = cluster.agent
    if settings is None:
        print(f"to apply it to the nodes, run: picluster up {cluster.path}", file=sys.stderr)
        return
    from picluster.agent.system.control import ask  # noqa: PLC0415  only nodes have an agent

    ask(settings.run_dir, Reload())
    print(f"the agent on {settings.node.name} now uses it\n{describe_manual_rollout(settings)}", file=sys.stderr)


def describe_manual_rollout(settings: AgentConfiguration) -> str:
    """Return instructions for bringing the new timers to the other nodes."""
    others = [name for name in settings.inventory.node_names if name != settings.node.name]
    if not others:
        return "there are no other nodes"
    return (
        f"the other nodes do not yet, because each reads its own copy: {', '.join(others)}.\n"
        "Set the same values in the inventory that you use for `picluster up`, then run it. Otherwise the next `up`\n"
        f"restores the old values. If you do not use `up`, copy {settings.inventory_file.resolve()} to each node, in any\n"
        "order, and run on each: systemctl reload picluster"
    )


COMMAND = Command(TuneOptions, run)
