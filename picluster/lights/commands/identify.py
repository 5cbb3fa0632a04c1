"""Make a board's LEDs blink so that you can find it. They flash three times and pause, in blue if possible.

    picluster identify pi3                  blink for a minute
    picluster identify pi3 --seconds 300    blink for five minutes
    picluster identify pi3 --off            stop blinking
    picluster identify                      blink the node on which you run this

A short press of the board's button also stops it. See docs/guides/lights.md.
"""

from __future__ import annotations

from collections.abc import Mapping

from picluster.agent.commands.agent_access import AgentOptions, ask_node_agent
from picluster.agent.requests import Identify
from picluster.core.console.command import Command
from picluster.core.console.options import Completion, flag, option, word
from picluster.core.console.time_arguments import parse_duration_s
from picluster.core.model.serialization import Plain, from_plain
from picluster.core.model.vitals import CompanionStatus
from picluster.lights.boards import FALLBACK_PART, LEDS_PART


class IdentifyOptions(AgentOptions):
    node: str | None = word(
        "NODE",
        completes=Completion.NODES,
        default=None,
        help="the node that should blink, reached over SSH (default: this machine)",
    )
    seconds: float = option(
        "--seconds",
        parse=parse_duration_s,
        default=60,
        metavar="N",
        exclusive="how_long",
        help="blink for N seconds (default: %(default)s)",
    )
    off: bool = flag("--off", exclusive="how_long", help="stop blinking and show the node's state again")


def run(options: IdentifyOptions) -> int:
    """Ask a node's agent to blink its LEDs for some seconds, or to stop blinking."""
    seconds = 0.0 if options.off else options.seconds
    answer = ask_node_agent(options.inventory, options.run_dir, options.node, Identify(seconds))
    board_name = options.node or "this board"
    print(describe_blinking(board_name, seconds, answer) if seconds else f"{board_name} shows its state again")
    return 0


def describe_blinking(name: str, seconds: float, answer: Mapping[str, Plain]) -> str:
    """Return what the board does, by its agent's answer."""
    if answer.get("companion") is None:
        return f"{name} was asked to blink for {seconds:g} s, but has not confirmed: its companion is not reporting"
    companion = from_plain(CompanionStatus, answer["companion"])
    failure = next((failure for failure in companion.failures if failure.part == LEDS_PART), None)
    if LEDS_PART in companion.working:
        return f"{name} is blinking for {seconds:g} s"
    if failure is None:
        return f"{name} cannot blink: it has no LEDs, or they are disabled. See: picluster docs lights"
    if FALLBACK_PART in companion.working:
        return f"{name} is blinking for {seconds:g} s with its built-in LEDs. Its wired {failure}"
    return f"{name} cannot blink. Its {failure}"


COMMAND = Command(IdentifyOptions, run)
