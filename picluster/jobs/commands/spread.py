"""Run a command for each of many files, using the cores of all nodes.

    picluster spread -- ffmpeg -i {} {.}.mp4 ::: *.mov
    picluster spread -- python3 render.py {} ::: $(seq 500)
    picluster spread --dry-run -- ffmpeg -i {} {.}.mp4 ::: *.mov      show how many tasks each node would run at once
    picluster spread --example          render a Mandelbrot picture, and plot the speed-up

Write the command as for GNU parallel. Arguments that are local files are sent along, and files that a task
creates or changes come back. If a node fails, the others take its tasks. Run it again to continue after
Ctrl-C, or to process new files. See docs/guides/batch-jobs.md.

Exit code 0: all tasks succeeded; 1: some failed; 2: none succeeded.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from picluster.core.console.time_arguments import length_s
from picluster.core.model.inventory import Inventory, Node
from picluster.core.system.termination import as_interrupts
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import add_inventory_option
from picluster.jobs.file_names import name_in_folder, program
from picluster.jobs.slots import asked_for
from picluster.jobs.sources import Source, Task, split_words, total
from picluster.jobs.system.connection import OPTIONS, Connection
from picluster.jobs.system.nodes import Nodes
from picluster.provision.commands.chosen_nodes import add_limit, chosen, command_of, opened, target, trust_of
from picluster.provision.secrets import open_secrets
from picluster.provision.ssh.openssh import open_ssh_command
from picluster.provision.ssh.user_config import Configuration

FOR_PARALLEL = (
    ("--retries", "N", "run a failed command up to N times, on another node if possible"),
    ("--delay", "S", "wait so long between two starts"),
    ("--halt", "WHEN", "end early, such as now,fail=1"),
    ("--colsep", "REGEX", "split each input into {1}, {2} …"),
    ("--keep-order", None, "print the output in the order of the inputs"),
    ("--tag", None, "print the input before each line of output"),
    ("--link", None, "read several inputs in step"),
)
"""Options that GNU parallel gets as they are."""
SHORT = {"--keep-order": "-k", "--colsep": "-C"}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_inventory_option(parser)
    add_limit(parser)
    parser.add_argument("-j", "--jobs", type=jobs, default="100%", metavar="N", help="for each node: 2, 50%%, +1 or -1")
    parser.add_argument("--timeout", type=length_s, metavar="TIME", help="end a command that takes longer, such as 10m")
    for name, value, text in FOR_PARALLEL:
        flags = (SHORT[name], name) if name in SHORT else (name,)
        if value is None:
            parser.add_argument(*flags, action="store_true", help=text)
        else:
            parser.add_argument(*flags, metavar=value, help=text)
    parser.add_argument("-N", "--max-args", type=int, default=1, metavar="N", help="use N inputs for each task")
    parser.add_argument("-a", "--arg-file", action="append", default=[], metavar="FILE", help="read inputs from this file")
    parser.add_argument("-0", "--null", action="store_true", help="inputs in files end with a NUL instead of a new line")
    parser.add_argument("--basefile", "--bf", action="append", default=[], metavar="FILE", help="also send this file")
    parser.add_argument("--again", action="store_true", help="also repeat tasks that are done")
    parser.add_argument(
        "-v", "--verbose", action="store_true", help="show the standard error of all commands, not only failed"
    )
    parser.add_argument("--dry-run", action="store_true", help="only show how many tasks each node would run at once")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    parser.add_argument(
        "--example", type=int, nargs="?", const=1280, metavar="WIDTH", help="compute a picture with one node, and with all"
    )
    parser.add_argument("command", nargs=argparse.REMAINDER, metavar="-- COMMAND ::: INPUTS", help="as for GNU parallel")


def jobs(word: str) -> str:
    """Raises ValueError, which argparse reports."""
    asked_for(word, 1)
    return word


def run(arguments: argparse.Namespace) -> int:
    with as_interrupts():
        return run_example(arguments) if arguments.example else run_job(arguments)


def run_job(arguments: argparse.Namespace) -> int:
    task = read_task(arguments, str(Path.cwd()))
    if not task.count:
        raise PiclusterError("there are no inputs; name them after the command, such as ::: *.mov")
    path, inventory = opened(arguments)
    nodes = connected(path, inventory, chosen(inventory, arguments.limit), arguments, task.template)
    try:
        from picluster.jobs.commands.spread_job import Job  # noqa: PLC0415  as above
        from picluster.jobs.system.parallel import find_parallel  # noqa: PLC0415  loaded while the nodes are connected

        find_parallel()
        if arguments.dry_run:
            return show_plan(nodes, task.count)
        return Job(arguments, task, nodes).run()
    finally:
        nodes.close()


def run_example(arguments: argparse.Namespace) -> int:
    """The same job with more and more nodes."""
    from picluster.jobs.commands.spread_example import COMMAND, first_rows, make_pictures  # noqa: PLC0415  not for other jobs
    from picluster.jobs.commands.spread_job import Job  # noqa: PLC0415  as above
    from picluster.jobs.system.parallel import find_parallel  # noqa: PLC0415  as above

    find_parallel()
    path, inventory = opened(arguments)
    place = Path("mandelbrot").absolute()
    rows, template = first_rows(arguments.example), [*COMMAND, str(arguments.example)]
    arguments.again = True

    def compute(names: Sequence[str]) -> float | None:
        nodes = connected(path, inventory, chosen(inventory, names), arguments, template)
        nodes.settle()
        job = Job(arguments, Task(str(place), template, [Source(tuple(rows))], len(rows), options(arguments)), nodes)
        return None if job.run() else job.elapsed_s

    lines = make_pictures(place, arguments.example, [node.name for node in chosen(inventory, arguments.limit)], compute)
    print("\n".join(lines))
    return 0 if lines else 1


def options(arguments: argparse.Namespace) -> list[str]:
    """For GNU parallel."""
    words = [] if arguments.max_args == 1 else ["--max-args", str(arguments.max_args)]
    for name, value, _ in FOR_PARALLEL:
        given = getattr(arguments, name.removeprefix("--").replace("-", "_"))
        if given:
            words += [name] if value is None else [name, given]
    return words


# ── the inputs ──────────────────────────────────────────────────────────────────────────────────────────────────────────


def read_task(arguments: argparse.Namespace, here: str) -> Task:
    """The command and its inputs, in which files have the names that they get in the folder of a piece."""

    def read(file: str) -> list[str]:
        content = sys.stdin.buffer.read() if file == "-" else Path(file).read_bytes()
        end = b"\0" if arguments.null else b"\n"
        return [os.fsdecode(value) for value in content.removesuffix(end).split(end)] if content else []

    words = command_of(arguments.command)
    template, sources = split_words(words, read)
    sources = [*(Source(tuple(read(file))) for file in arguments.arg_file), *sources]
    if not sources:
        if sys.stdin is None or sys.stdin.isatty():
            raise PiclusterError("there are no inputs; name them after the command, such as ::: *.mov")
        sources = [Source(tuple(read("-")))]
    for value in (value for source in sources for value in source.values):
        if "*" in value and not Path(value).exists():
            raise PiclusterError(f"no file matches {value}")
    if not arguments.colsep:
        sources = [Source(tuple(sent_name(value, here) for value in source.values), source.in_step) for source in sources]
    home = str(Path.home())
    template = [sent_name(word, here) if word.startswith(f"{home}/") else word for word in template]
    count = total(sources, in_step=arguments.link, at_once=arguments.max_args)
    return Task(here, template, sources, count, options(arguments), [sent_name(file, here) for file in arguments.basefile])


def sent_name(value: str, here: str) -> str:
    with suppress(OSError, ValueError):  # too long for a name
        if value and Path(value).exists():
            return name_in_folder(value, here)
    return value


# ── the nodes ───────────────────────────────────────────────────────────────────────────────────────────────────────────


def connected(
    path: Path, inventory: Inventory, nodes: Sequence[Node], arguments: argparse.Namespace, template: Sequence[str]
) -> Nodes:
    """Begins to connect to them."""
    return Nodes([node.name for node in nodes], arguments.jobs, way_to(path, inventory, nodes, template))


def way_to(
    path: Path, inventory: Inventory, nodes: Sequence[Node], template: Sequence[str]
) -> Callable[[str, Callable[[Mapping[str, Any]], None]], Connection]:
    """Logs in to a node by its name, with the cluster's key and known host keys."""
    secrets, configuration = open_secrets(path), Configuration.load()
    trust = trust_of(inventory, secrets, lambda _node, _fingerprint: False)
    addresses = {address.name: str(address.address) for address in inventory.configuration.addresses}
    programs = program(template)
    by_name = {node.name: node for node in nodes}

    def connect(name: str, hear: Callable[[Mapping[str, Any]], None]) -> Connection:
        ssh, *words = open_ssh_command(target(by_name[name]), secrets.controller_key_path, trust, configuration)
        return Connection([ssh, *(word for option in OPTIONS for word in ("-o", option)), *words], programs, addresses, hear)

    return connect


def show_plan(nodes: Nodes, count: int) -> int:
    nodes.settle()
    width = max(map(len, nodes.members))
    for name, member in nodes.members.items():
        slots, why = member.slots(nodes.jobs)
        print(f"{name:<{width}}  {f'{slots} at once' if slots else 'nothing'}{f'  ({why})' if why else ''}")
    print(f"{count} pieces, {nodes.total_slots()} at once")
    return 0 if nodes.total_slots() else 2
