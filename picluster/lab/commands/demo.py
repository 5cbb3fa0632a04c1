"""Run a cluster of virtual Pis on this machine. Pull a plug, and watch another Pi take over.

    picluster demo                       open the dashboard of three virtual Pis
    picluster demo --nodes 5 --script    inject faults into five Pis, and print the outages

The demo needs no Pi, no root and no configuration. In a terminal it opens the dashboard, where `?` lists the keys.
Without a terminal, or with --script, it injects several faults and prints the outages. See
docs/start/demo.md.

Exit code 0: success; 1: two Pis answered at once, or none took over.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.core.console.command import Command
from picluster.core.console.options import Options, flag, option
from picluster.core.portable.terminal import Terminal
from picluster.dashboard.asciicast import Recording
from picluster.errors import PiclusterError
from picluster.lab.backend import Mode, ModeChoice, choose_mode, exit_at_once_on_interrupt, run_lab
from picluster.lab.cluster_files import FEWEST_PIS, MOST_PIS, Stack

if TYPE_CHECKING:
    from picluster.lab.world import World


class DemoOptions(Options):
    nodes: int = option(
        "--nodes",
        parse=int,
        default=FEWEST_PIS,
        help=f"the number of Pis, {FEWEST_PIS} to {MOST_PIS} (default: %(default)s)",
    )
    mode: str = option(
        "--mode",
        choices=[mode.value for mode in Mode],
        default="auto",
        help="how the Pis are connected; auto uses namespaces if they work, otherwise loopback (default: auto)",
    )
    script: bool = flag("--script", help="inject faults without the dashboard, and print the outages")
    json: bool = flag("--json", help="run as with --script, and print the results as JSON")
    picture: Path | None = option(
        "--picture",
        parse=Path,
        metavar="FILE",
        help="run as with --script, and save an SVG of the dashboard after a Pi's power is cut",
    )
    animation: Path | None = option(
        "--animation", parse=Path, metavar="FILE", help="cut one Pi's power, and save the takeover as an animated SVG"
    )
    record: Path | None = option(
        "--record", parse=Path, metavar="FILE", help="record the dashboard in this file, for `asciinema play` (asciicast v2)"
    )
    keep_logs: Path | None = option(
        "--keep-logs", parse=Path, metavar="DIR", help="copy the agents' logs into this folder when the demo ends"
    )


def run(options: DemoOptions) -> int:
    """Start a lab, play the demo in it with keys, as a script or as an animation, and return the exit code. `--json`,
    `--picture` or the lack of a terminal imply the script. A PiclusterError during the demo is printed with the ends of the
    logs, and gives 1. Pictures, a recording and copies of the logs are written if the options ask for them."""
    stack = Stack(options.nodes, diary=True)
    with exit_at_once_on_interrupt():
        print(f"starting {stack.size} virtual Pis …", file=sys.stderr if options.json else sys.stdout, flush=True)
        from picluster.lab.commands import demo_players  # noqa: PLC0415  takes seconds on a busy computer
        from picluster.lab.demo import report as demo_report  # noqa: PLC0415  as above

    choice = choose_mode(Mode(options.mode))
    scripted = options.script or options.json or options.picture or not Terminal.usable()
    # The paths are resolved before the lab gets its own file system.
    picture = options.picture.resolve() if options.picture else None
    keep_logs = options.keep_logs.resolve() if options.keep_logs else None
    play: Callable[[World, ModeChoice], int] = partial(demo_players.play_script, as_json=options.json, picture=picture)
    if options.animation:
        play = partial(demo_players.play_animation, options.animation.resolve())
    elif not scripted:
        recording = Recording(options.record.open("w", encoding="utf-8"), "picluster demo") if options.record else None
        stack = replace(stack, has_apps=True)
        play = partial(demo_players.play_interactively, demo_players.open_status_page_port(), recording)

    def play_and_keep_logs(world: World) -> int:
        try:
            return play(world, choice)
        except PiclusterError as error:
            print(f"picluster demo: {error}\n{demo_report.read_log_tails(world.logs)}", file=sys.stderr)
            return 1
        finally:
            if keep_logs:
                world.copy_logs(keep_logs)

    return run_lab(choice.mode, stack, play_and_keep_logs)


COMMAND = Command(DemoOptions, run)
