"""Shows the plan, the progress and the outcome of writing cards."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from picluster.cards.commands.disk_choice import describe_disk
from picluster.cards.commands.image_choice import ChosenImage, ImageSettings
from picluster.cards.flashing.card_progress import CardState, Stage
from picluster.cards.flashing.card_writer import CardJob
from picluster.cards.flashing.flash import Interrupted, Outcome, flash_image
from picluster.cards.system.fat import BootFat
from picluster.cards.writable_disks import Disk
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.model.inventory import Node
from picluster.core.model.readable_sizes import format_elapsed_time, format_transfer_rate
from picluster.provision.commands.console import LogWatcher, QuietWatcher, choose_watcher
from picluster.provision.nodes.progress import Progress, ProgressKind

IMAGER_URL = "https://www.raspberrypi.com/software/"
PERCENT_STEP = 10
"""Progress is printed in steps of this many percent if there is no terminal."""


def show_flash_plan(settings: ImageSettings, image: str, disks_by_node: Mapping[str, Disk]) -> int:
    """Print for a dry run which image would be written to which disk, and return exit code 0."""
    if settings.in_json:
        cards = [{"node": node, "disk": _disk_to_json(disk)} for node, disk in disks_by_node.items()]
        print(json.dumps({"image": image, "cards": cards}, indent=2))
        return 0
    for node, disk in disks_by_node.items():
        print(f"{node}: {image} would be written to\n  {describe_disk(disk)}\n  contents: {disk.content}")
    return 0


def _disk_to_json(disk: Disk) -> dict[str, Any]:
    return {"path": disk.path, "size": disk.size, "model": disk.model, "serial": disk.serial, "content": disk.content}


def flash_and_report(
    settings: ImageSettings, chosen: ChosenImage, nodes: Sequence[Node], jobs: Sequence[CardJob], places: Mapping[str, str]
) -> int:
    """Write the cards or image files, and show their progress and outcomes. `places` has each node's device or file.

    Returns the exit code: 0 if all succeeded, 1 if some did, 2 if none did. After Ctrl-C, the state of each card is printed,
    and Interrupted is raised.
    """
    watcher = choose_watcher(nodes, quiet=settings.in_json)
    try:
        outcomes = flash_image(chosen.image, jobs, BootFat, chosen.confirm, _CardProgressDisplay(watcher).show_states)
    except Interrupted as interruption:
        watcher.clear_display()
        for line in _describe_interruption(interruption.outcomes, places):
            show_message(line)
        raise
    finally:
        watcher.clear_display()
    if settings.in_json:
        cards = [_outcome_to_json(outcome, places) for outcome in outcomes]
        print(json.dumps({"image": str(chosen.image.path), "cards": cards}, indent=2))
    else:
        show_lines(*(_describe_outcome(outcome, places, chosen) for outcome in outcomes))
    successes = [outcome.ok for outcome in outcomes]
    if all(successes):
        return 0
    return 1 if any(successes) else 2


class _CardProgressDisplay:
    """Shows the progress of cards by a watcher of nodes."""

    def __init__(self, watcher: QuietWatcher) -> None:
        self._watcher = watcher
        self._is_log = isinstance(watcher, LogWatcher)
        self._ended_nodes: set[str] = set()

    def show_states(self, states: Sequence[CardState]) -> None:
        """Pass the state of each card to the display and redraw it. The end of a card is reported only once."""
        for state in states:
            if state.node not in self._ended_nodes:
                self._watcher.handle_progress(self._convert_to_progress(state))
            if state.stage in {Stage.DONE, Stage.FAILED}:
                self._ended_nodes.add(state.node)
        self._watcher.tick()

    def _convert_to_progress(self, state: CardState) -> Progress:
        percent = state.percent
        text = state.stage.value
        if state.stage is Stage.DONE:
            return Progress(state.node, ProgressKind.ENDED, "")
        if state.stage is Stage.FAILED:
            return Progress(state.node, ProgressKind.FAILED, "failed; see below")
        if percent is None or state.stage not in {Stage.WRITING, Stage.CHECKING}:
            return Progress(state.node, ProgressKind.STAGE, text)
        if self._is_log:
            return Progress(state.node, ProgressKind.STAGE, f"{text}, {percent // PERCENT_STEP * PERCENT_STEP} %")
        if state.rate > 0:
            text += f", {format_transfer_rate(state.rate)}"
        if state.left_s is not None:
            text += f", {format_elapsed_time(state.left_s)} left"
        return Progress(state.node, ProgressKind.STEP, text, percent, 100)


def _describe_outcome(outcome: Outcome, places: Mapping[str, str], chosen: ChosenImage) -> str:
    place = places[outcome.node]
    if outcome.failure is None:
        return (
            f"✓ {place} is ready for {outcome.node}: {chosen.image.name}, written in {format_elapsed_time(outcome.took_s)}"
        )
    return f"✗ {outcome.node}: {outcome.failure}{_describe_unbootable_card(outcome, place)}"


def _outcome_to_json(outcome: Outcome, places: Mapping[str, str]) -> dict[str, Any]:
    return {
        "node": outcome.node,
        "place": places[outcome.node],
        "ok": outcome.ok,
        "error": None if outcome.failure is None else str(outcome.failure),
        "touched": outcome.touched,
        "took_s": round(outcome.took_s, 3),
    }


def _describe_interruption(outcomes: Sequence[Outcome], places: Mapping[str, str]) -> list[str]:
    """Return lines that say after Ctrl-C whether each card is finished, unfinished or untouched."""
    lines = ["\ninterrupted"]
    for outcome in outcomes:
        place = places[outcome.node]
        if outcome.ok:
            state = "is finished"
        elif outcome.touched:
            state = "was not finished"
        else:
            state = "was not touched"
        lines.append(f"{place}, for {outcome.node}, {state}{_describe_unbootable_card(outcome, place)}")
    return lines


def _describe_unbootable_card(outcome: Outcome, place: str) -> str:
    """Return the warning that a half-written card does not boot, or an empty string for any other outcome.

    An unfinished image file is deleted, so it needs no warning.
    """
    if outcome.ok or not outcome.touched or not Path(place).is_block_device():
        return ""
    return f". {place} now has no partition table and will not boot until it is flashed again"


def describe_imager_steps(node: str, file: str) -> list[str]:
    """Return numbered instructions for writing a node's image file to its card with Raspberry Pi Imager."""
    steps = (
        f"Insert the card for {node} into this computer and start Raspberry Pi Imager ({IMAGER_URL}).",
        "Device: choose the model of the Pi.",
        f'Operating system: choose "Use custom", at the end of the list, and open {file}',
        "Storage: choose the card. Check its size, because all data on it will be lost.",
        "If Imager offers customisation, skip it: the image already has its name, user and keys.",
        "Click Write. If the computer then offers to format or initialise the card, decline.",
        f"Put the card into {node} and turn it on.",
    )
    return [f"The card for {node}:", *(f"  {number}. {step}" for number, step in enumerate(steps, 1))]
