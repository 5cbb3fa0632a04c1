"""Explain the status LEDs, or show each board's LEDs now.

    picluster lights                  explain what the colours, patterns and button mean
    picluster lights home --show      draw every board's LEDs once
    picluster lights home --watch     show every board's LEDs live; `q` quits
    picluster lights home --wiring    show which GPIO pins to connect on each node

The LEDs on screen are based on the states that the nodes report. See docs/guides/lights.md.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from pathlib import Path

from picluster.agent.commands.observer_session import ObserverOptions, observe_cluster, open_feed
from picluster.core.console.canvas import Frame
from picluster.core.console.command import Command
from picluster.core.console.diff_renderer import DiffRenderer
from picluster.core.console.glyphs import choose_glyphs
from picluster.core.console.options import flag
from picluster.core.portable.terminal import Terminal
from picluster.core.texts.layout import format_table
from picluster.inventory.commands.inventory_option import find_inventory, inventory_option
from picluster.inventory.files import read_inventory
from picluster.lights.boards import BOARDS, Wiring, wiring_of
from picluster.lights.button import STAGES
from picluster.lights.commands.picture import draw_boards, draw_pin_header, print_boards, wires_of
from picluster.lights.state_colours import IDENTIFYING, LIGHTS, LOST, NO_AGENT, SERVICE_DOWN

REDRAW_S = 0.125


class LightsOptions(ObserverOptions):
    inventory: Path | None = inventory_option("the cluster's inventory", also_word=True)
    show: bool = flag("--show", exclusive="how", help="show the current LEDs of all boards")
    watch: bool = flag("--watch", exclusive="how", help="show the LEDs of all boards live, until you press q")
    wiring: bool = flag("--wiring", exclusive="how", help="show which GPIO pins each node's LEDs and button use")


def run(options: LightsOptions) -> int:
    """Print the legend of the LEDs, or as the options say the nodes' wiring or their LEDs, once or live."""
    if not (options.show or options.watch or options.wiring):
        print("\n".join(describe_lights_and_button()))
        return 0
    path = find_inventory(options.inventory)
    wirings = {node.name: wiring_of(node) for node in read_inventory(path).nodes}
    if options.wiring:
        print("\n".join(line for node, wiring in wirings.items() for line in describe_wiring(node, wiring)))
        return 0
    glyphs = choose_glyphs(sys.stdout.encoding)
    if not (options.watch and Terminal.usable()):
        print_boards(observe_cluster(options)[0], wirings, glyphs)
        return 0
    feed = open_feed(options)
    painter = DiffRenderer.for_this_terminal()
    try:
        with Terminal() as terminal:
            while not terminal.closed and "q" not in terminal.keys(REDRAW_S):
                if terminal.take_redraw():
                    painter.forget()
                columns, rows = terminal.size
                frame = Frame(columns, glyphs)
                lines = draw_boards(feed.latest(), wirings, frame, time.monotonic_ns())[:rows]
                terminal.write(painter.paint([*lines, *[frame.draw_blank_row()] * (rows - len(lines))]))
    finally:
        feed.close()
    return 0


def describe_wiring(node: str, wiring: Wiring) -> Iterator[str]:
    yield f"{node}: {BOARDS[wiring.board].title}"
    yield from (*draw_pin_header(wiring), *map(str, wires_of(wiring)), "")


def describe_lights_and_button() -> Iterator[str]:
    """Yield the lines that explain each colour and pattern of the lamps, and each press of the button."""
    lights = {state.value: light for state, light in LIGHTS.items()}
    lights |= {"service down": SERVICE_DOWN, "identify": IDENTIFYING, "no agent": NO_AGENT, "on a panel": LOST}
    yield from format_table(
        (name, light.colour.value if light.colour else "", light.pattern.name.lower(), light.reason)
        for name, light in lights.items()
    )
    yield ""
    yield "Any pattern in red can also mean a bad sensor reading; `picluster watch` shows which."
    yield "Without an amber LED, red plus green means amber. Other missing colours light all LEDs (fast blinking for red)."
    yield from ("", "Button presses, by duration:")
    yield from format_table((stage.length_label, stage.meaning) for stage in STAGES)


COMMAND = Command(LightsOptions, run)
