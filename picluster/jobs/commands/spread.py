"""Run a command for each of many files, using the cores of all nodes.

    picluster spread -- ffmpeg -i {} {.}.mp4 ::: *.mov                convert each video on a node with a free core
    picluster spread -- python3 render.py {} ::: $(seq 500)           run a script once for each of 500 numbers
    picluster spread --dry-run -- ffmpeg -i {} {.}.mp4 ::: *.mov      show how many tasks each node would run at once
    picluster spread --example                                        render a Mandelbrot picture, and plot the speed-up

Write the command as for GNU parallel. Local files named as arguments are copied to the node, and files that a task
creates or changes are copied back. If a node fails, the others take its tasks. Run the command again to continue
after Ctrl-C, or to process new files. See docs/guides/batch-jobs.md.

Exit code 0: all tasks succeeded; 1: some failed; 2: none succeeded.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from picluster.core.console.command import Command
from picluster.core.console.options import JsonOption, Options, flag, option, remainder, repeated
from picluster.core.console.time_arguments import parse_duration_s
from picluster.core.model.inventory import Inventory, Node
from picluster.core.system.termination import interrupt_on_termination
from picluster.core.texts.layout import format_table
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.jobs.file_names import list_required_programs, name_in_folder
from picluster.jobs.settings import JobSettings
from picluster.jobs.slots import count_requested_slots
from picluster.jobs.sources import Source, Task, count_pieces, split_command_and_sources
from picluster.jobs.system.connection import SSH_OPTIONS, Connection
from picluster.jobs.system.node_pool import NodePool
from picluster.provision.commands.chosen_nodes import (
    LimitOption,
    load_host_key_verifier,
    locate_ssh_target,
    open_inventory,
    select_nodes,
)
from picluster.provision.secrets import open_secrets
from picluster.provision.ssh.openssh import build_openssh_command
from picluster.provision.ssh.user_config import UserSshConfig


def parse_job_count(text: str) -> str:
    """Return a valid value of `--jobs` unchanged, or raise ValueError."""
    count_requested_slots(text, 1)
    return text


class TaskOptions(Options):
    """The options that say how inputs become pieces. They are those of GNU parallel."""

    retries: str | None = option(
        "--retries", metavar="N", help="try each command up to N times, on another node if possible (default: 1)"
    )
    delay: str | None = option("--delay", metavar="S", help="wait this many seconds between starting tasks (default: 0)")
    halt: str | None = option(
        "--halt", metavar="WHEN", help="end the job early on this condition, such as now,fail=1 (default: never)"
    )
    colsep: str | None = option("-C", "--colsep", metavar="REGEX", help="split each input at this pattern into {1}, {2} …")
    keep_order: bool = flag("-k", "--keep-order", help="print the output in the order of the inputs")
    tag: bool = flag("--tag", help="print the input before each line of output")
    link: bool = flag("--link", help="pair the values of several input lists by position, instead of using all combinations")
    max_args: int = option(
        "-N", "--max-args", parse=int, default=1, metavar="N", help="use N inputs for each task (default: 1)"
    )
    arg_file: tuple[str, ...] = repeated("-a", "--arg-file", metavar="FILE", help="read inputs from this file")
    null: bool = flag("-0", "--null", help="inputs in files end with a NUL instead of a newline")
    basefile: tuple[str, ...] = repeated("--basefile", "--bf", metavar="FILE", help="send this file along with every task")

    def build_parallel_arguments(self) -> list[str]:
        """Return the options that GNU parallel gets as they are."""
        arguments = [] if self.max_args == 1 else ["--max-args", str(self.max_args)]
        values = {"--retries": self.retries, "--delay": self.delay, "--halt": self.halt, "--colsep": self.colsep}
        for name, value in values.items():
            if value:
                arguments += [name, value]
        flags = {"--keep-order": self.keep_order, "--tag": self.tag, "--link": self.link}
        return [*arguments, *(name for name, is_given in flags.items() if is_given)]


class SpreadOptions(TaskOptions, InventoryOption, LimitOption, JsonOption):
    jobs: str = option(
        "-j",
        "--jobs",
        parse=parse_job_count,
        default="100%",
        metavar="N",
        help="how many tasks each node runs at once: a count, or relative to its cores, as in 50% or -1 (default: 100%)",
    )
    timeout: float | None = option(
        "--timeout",
        parse=parse_duration_s,
        metavar="TIME",
        help="kill a task that takes longer than this, such as 10m (default: no limit)",
    )
    again: bool = flag("--again", help="also rerun tasks that finished in an earlier run")
    verbose: bool = flag("-v", "--verbose", help="show the standard error of all tasks, not just those that fail")
    dry_run: bool = flag("--dry-run", help="only show how many tasks each node would run at once")
    example: int | None = option(
        "--example",
        parse=int,
        metavar="WIDTH",
        bare=1280,
        help="render a picture of this width (default: 1280) on an increasing number of nodes, and plot the speed-up",
    )
    command: tuple[str, ...] = remainder("-- COMMAND ::: INPUTS", help="the command and its inputs, in GNU parallel syntax")


def run(options: SpreadOptions) -> int:
    settings = JobSettings(options.jobs, options.timeout, again=options.again, verbose=options.verbose, in_json=options.json)
    with interrupt_on_termination():
        if options.example and options.dry_run:
            raise PiclusterError("--example does not support --dry-run, so nothing was done. To run it, omit that option")
        if options.example:
            return compute_example(
                options.inventory, options.limit, options.example, options.build_parallel_arguments(), settings
            )
        task = read_task(options.command, options, str(Path.cwd()))
        return spread_task(options.inventory, options.limit, task, settings, dry_run=options.dry_run)


def spread_task(
    inventory_path: Path | None, limit: Sequence[str], task: Task, settings: JobSettings, *, dry_run: bool
) -> int:
    """Connect to the nodes that `limit` selects and run the task on them, or with `dry_run` print their slots. Return the
    exit code. Raises PiclusterError if the task has no inputs."""
    if not task.count:
        raise PiclusterError("there are no inputs; list them after the command, such as ::: *.mov")
    path, inventory = open_inventory(inventory_path)
    nodes = start_connecting(path, inventory, select_nodes(inventory, limit), settings.jobs, task.template)
    try:
        from picluster.jobs.commands.spread_job import Job  # noqa: PLC0415  loaded while the nodes are connected
        from picluster.jobs.system.parallel import find_parallel  # noqa: PLC0415  loaded while the nodes are connected

        find_parallel()
        if dry_run:
            return show_plan(nodes, task.count)
        return Job(settings, task, nodes).run()
    finally:
        nodes.close()


def compute_example(
    inventory_path: Path | None, limit: Sequence[str], width: int, parallel_arguments: Sequence[str], settings: JobSettings
) -> int:
    """Render the Mandelbrot example with more and more of the nodes that `limit` selects, and print the speed-ups. The
    picture, `width` pixels wide, and a plot are written into `./mandelbrot`. Return 0, or 1 if a run fails."""
    from picluster.jobs.commands import spread_example  # noqa: PLC0415  not for other jobs
    from picluster.jobs.commands.spread_job import Job  # noqa: PLC0415  as above
    from picluster.jobs.system.parallel import find_parallel  # noqa: PLC0415  as above

    find_parallel()
    path, inventory = open_inventory(inventory_path)
    directory = Path("mandelbrot").absolute()
    rows = spread_example.list_first_rows(width)
    template = [*spread_example.COMMAND, str(width)]

    def time_job(names: Sequence[str]) -> float | None:
        """Render the picture on these nodes, and return the seconds that it took, or None after a failure."""
        nodes = start_connecting(path, inventory, select_nodes(inventory, names), settings.jobs, template)
        nodes.wait_for_logins()
        job = Job(
            replace(settings, again=True),
            Task(str(directory), template, [Source(tuple(rows))], len(rows), parallel_arguments),
            nodes,
        )
        return None if job.run() else job.elapsed_s

    lines = spread_example.make_pictures(directory, width, [node.name for node in select_nodes(inventory, limit)], time_job)
    print("\n".join(lines))
    return 0 if lines else 1


# ── the inputs ──────────────────────────────────────────────────────────────────────────────────────────────────────────


def read_task(arguments: Sequence[str], options: TaskOptions, working_dir: str) -> Task:
    """Return the task that the command line describes. Without any inputs there, they are read from standard input.
    `working_dir` is the job's local directory, which the folder of a piece stands for.

    Files have the names that they get in the folder of a piece. Raises PiclusterError if there are no inputs, or a pattern
    matches no file.
    """

    def read_inputs(file: str) -> list[str]:
        """Return the inputs in a file, one for each line or NUL. `-` means standard input."""
        content = sys.stdin.buffer.read() if file == "-" else Path(file).read_bytes()
        separator = b"\0" if options.null else b"\n"
        return [os.fsdecode(value) for value in content.removesuffix(separator).split(separator)] if content else []

    template, sources = split_command_and_sources(arguments, read_inputs)
    sources = [*(Source(tuple(read_inputs(file))) for file in options.arg_file), *sources]
    if not sources:
        if sys.stdin is None or sys.stdin.isatty():
            raise PiclusterError("there are no inputs; list them after the command, such as ::: *.mov")
        sources = [Source(tuple(read_inputs("-")))]
    for value in (value for source in sources for value in source.values):
        if "*" in value and not Path(value).exists():
            raise PiclusterError(f"no file matches {value}")
    if not options.colsep:
        sources = [
            Source(tuple(to_remote_name(value, working_dir) for value in source.values), source.in_step)
            for source in sources
        ]
    home = str(Path.home())
    template = [
        to_remote_name(argument, working_dir) if argument.startswith(f"{home}/") else argument for argument in template
    ]
    count = count_pieces(sources, in_step=options.link, at_once=options.max_args)
    return Task(
        working_dir,
        template,
        sources,
        count,
        options.build_parallel_arguments(),
        [to_remote_name(file, working_dir) for file in options.basefile],
    )


def to_remote_name(argument: str, working_dir: str) -> str:
    """Return the name that an existing local file gets in the folder of a piece. Any other argument is returned unchanged.
    `working_dir` is the local directory that this folder stands for."""
    with suppress(OSError, ValueError):  # the value is too long for a file name
        if argument and Path(argument).exists():
            return name_in_folder(argument, working_dir)
    return argument


# ── the nodes ───────────────────────────────────────────────────────────────────────────────────────────────────────────


def start_connecting(
    inventory_path: Path, inventory: Inventory, nodes: Sequence[Node], jobs: str, template: Sequence[str]
) -> NodePool:
    """Start connecting to the nodes in the background, and return their pool. `jobs` is the value of `--jobs`, which sets
    each node's slots. `template` is the job's command; the nodes check that its program is installed."""
    return NodePool([node.name for node in nodes], jobs, make_connector(inventory_path, inventory, nodes, template))


def make_connector(
    inventory_path: Path, inventory: Inventory, nodes: Sequence[Node], template: Sequence[str]
) -> Callable[[str, Callable[[Mapping[str, Any]], None]], Connection]:
    """Return a function that logs in to a node by its name, with the cluster's key and known host keys. `template` is the
    job's command; the node checks that its program is installed."""
    secrets = open_secrets(inventory_path)
    configuration = UserSshConfig.load()
    trust = load_host_key_verifier(inventory, secrets, lambda _node, _fingerprint: False)
    addresses = {address.name: str(address.address) for address in inventory.configuration.addresses}
    programs = list_required_programs(template)
    by_name = {node.name: node for node in nodes}

    def connect(name: str, on_state: Callable[[Mapping[str, Any]], None]) -> Connection:
        """Start the job runner on the named node over SSH. `on_state` receives what the node reports about itself."""
        ssh, *ssh_arguments = build_openssh_command(
            locate_ssh_target(inventory, by_name[name], configuration, asks_by_name=False),
            secrets.controller_key_path,
            trust,
            configuration,
        )
        return Connection(
            [ssh, *(argument for option in SSH_OPTIONS for argument in ("-o", option)), *ssh_arguments],
            programs,
            addresses,
            on_state,
        )

    return connect


def show_plan(nodes: NodePool, piece_count: int) -> int:
    """Wait for the logins, and print how many pieces each node would run at once. Return 0, or 2 if no node can run any."""
    nodes.wait_for_logins()
    rows = []
    for name, member in nodes.members.items():
        slots, reason = member.count_slots(nodes.jobs)
        rows.append((name, f"{slots} at once" if slots else "nothing", f"({reason})" if reason else ""))
    print(*format_table(rows), sep="\n")
    print(f"{piece_count} tasks, {nodes.total_slots()} at once")
    return 0 if nodes.total_slots() else 2


COMMAND = Command(SpreadOptions, run)
