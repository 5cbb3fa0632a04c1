"""List the Pis on this network, each with the command to run next.

    picluster discover                 scan once; no inventory is needed
    picluster discover home --watch    keep showing changes until Ctrl-C
    picluster discover home --write    save serial numbers and MACs in the inventory

It uses mDNS and this machine's neighbour table. To fill that table, it sends an empty datagram to each
address on local networks of /24 or smaller. Discovery results can be spoofed, so nothing is saved unless
you confirm or give --write, and existing values are never changed. See docs/concepts/discovery.md.

Exit code 0: Pis were found, or you stopped --watch; 1: none were found; 2: mDNS does not work, or the inventory
has errors.
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from picluster.core.console.command import Command
from picluster.core.console.dialogue import ask_yes_or_no, show_message
from picluster.core.console.options import flag, option
from picluster.core.console.time_arguments import parse_duration_s
from picluster.core.model.inventory import Inventory
from picluster.core.portable.console import has_keyboard
from picluster.core.portable.host import NAME
from picluster.core.system.files import replace_file
from picluster.discovery.commands.network_scan import NetworkScan, RawScan
from picluster.discovery.scan.changes import Change, MachineChangeKind, MachineTracker
from picluster.discovery.scan.duplicates import describe_contradictions
from picluster.discovery.scan.matching import (
    DiscoveredMachine,
    Offer,
    classify_hosts,
    drop_floating_addresses,
    find_missing_board_settings,
    suggest_next_commands,
)
from picluster.discovery.scan.mdns_diagnosis import diagnose_mdns
from picluster.discovery.scan.text import ScanResult, describe_machine_change, machine_as_json
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import ENVIRONMENT, InventoryWord, find_inventory, inventory_option
from picluster.inventory.editing import record_board_in_inventory
from picluster.inventory.files import read_document, read_inventory

LONGEST_SCAN_S = 60.0
SCAN_PAUSE_S = 2.0
"""The pause between two scans: a machine that has answered by multicast does not answer again within a second (RFC 6762
section 6)."""


def seconds(text: str) -> float:
    """Parse the length of a scan. Raises ValueError unless it is above 0 and at most a minute."""
    scan_s = parse_duration_s(text)
    if not 0 < scan_s <= LONGEST_SCAN_S:
        raise ValueError(text)
    return scan_s


class DiscoverOptions(InventoryWord):
    inventory: Path | None = inventory_option(
        "the inventory to match the Pis against",
        "the only one here or in inventory/; otherwise none",
        also_word=True,
    )
    watch: bool = flag("-w", "--watch", help="keep scanning until Ctrl-C, and show each change (default: scan once)")
    seconds: float = option(
        "--seconds", parse=seconds, default=3.0, metavar="S", help="seconds to listen per scan, at most 60 (default: 3)"
    )
    write: bool = flag("--write", help="save missing serial numbers and MACs in the inventory without asking (default: ask)")
    json: bool = flag("--json", help="print JSON instead of a table; with --watch, one line for each change")


def run(options: DiscoverOptions) -> int:
    """Scan the network, print the Pis, and offer to save their serial numbers and MACs in the inventory, if there is one.

    Return 2 if the scan reports a failure, 1 if it found nothing, and otherwise 0. With --watch, show changes until Ctrl-C,
    save nothing, and return 0. Raises PiclusterError for --watch with --write.
    """
    if options.watch and options.write:
        raise PiclusterError("--watch cannot be combined with --write; run picluster discover --write on its own")
    path = find_optional_inventory(options.inventory)
    inventory = read_inventory(path) if path is not None else None
    if options.watch:
        return watch(choose_screen(in_json=options.json), options.seconds, path, inventory)
    scan = NetworkScan(options.seconds).scan()
    scan_result = evaluate_scan(scan, inventory, path)
    if options.json:
        print(json.dumps(scan_result.as_json(), indent=2))
    else:
        print("\n".join(scan_result.format_lines()))
    if path is not None:
        save_offered_settings(path, scan_result.offers, is_agreed=options.write, in_json=options.json)
    if scan.failure:
        return 2
    return 0 if scan_result.found else 1


def find_optional_inventory(named_path: Path | None) -> Path | None:
    """Return the path of the inventory to use; None if none is named, and there is none or more than one. If the environment
    variable for the inventory is set, a failure raises PiclusterError instead."""
    try:
        return find_inventory(named_path)
    except PiclusterError:
        if os.environ.get(ENVIRONMENT):
            raise
        return None


def evaluate_scan(scan: RawScan, inventory: Inventory | None, path: Path | None) -> ScanResult:
    """Match a scan with the inventory, and return all that is shown: machines, next commands, warnings, and values that the
    inventory lacks."""
    hosts = drop_floating_addresses(scan.hosts, inventory)
    machines, other_names = classify_hosts(hosts, inventory)
    scan_result = evaluate_machines(machines, inventory, path)
    return replace(
        scan_result,
        others=other_names,
        hindrances=(*scan.failure, *diagnose_mdns(scan.ears, hosts, scan.ssh_addresses, NAME)),
        offers=find_missing_board_settings(machines, inventory) if inventory is not None else (),
    )


def evaluate_machines(machines: Sequence[DiscoveredMachine], inventory: Inventory | None, path: Path | None) -> ScanResult:
    """Return a result with these machines, their next commands and their contradictions, but without network problems and
    offers."""
    inventory_name = str(path or "")
    cluster = inventory.cluster if inventory is not None else ""
    steps = suggest_next_commands(machines, inventory, inventory_name)
    return ScanResult(
        machines, steps, doubts=describe_contradictions(machines, inventory), cluster=cluster, place=inventory_name
    )


# ── into the inventory ──────────────────────────────────────────────────────────────────────────────────────────────────


def save_offered_settings(path: Path, offers_to_save: Sequence[Offer], *, is_agreed: bool, in_json: bool) -> None:
    """Ask the user about each offered serial number and MAC, and write the accepted ones into the inventory at `path`.

    With `is_agreed`, all are written without a question. Otherwise, without a terminal or with `in_json`, only the command
    that writes them is printed. Raises PiclusterError, and writes nothing, if the file was edited meanwhile.
    """
    if not offers_to_save:
        return
    if not (is_agreed or (has_keyboard() and sys.stdout.isatty() and not in_json)):
        show_message(f"to save this: picluster discover {path} --write")
        return
    document = read_document(path)
    text = document.text
    for offer in offers_to_save:
        question = f"Save {offer.settings_text} for {offer.node} (recognised by {offer.sign.value}) in {path}?"
        if is_agreed or ask_yes_or_no(question):
            text = record_board_in_inventory(text, str(path), offer.node, offer.settings)
            show_message(f"{path}: {offer.node} now has {offer.settings_text}")
    if text == document.text:
        return
    if read_document(path) != document:
        raise PiclusterError(f"{path} changed in the meantime; nothing was written. Run the command again")
    replace_file(path, document.encode(text))


# ── watch ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def watch(screen: ChangeLog | LiveList, scan_s: float, inventory_path: Path | None, inventory: Inventory | None) -> int:
    """Scan the network and show the changes on the screen until Ctrl-C. Return the exit code 0. `scan_s` is how long each
    scan listens."""
    tracker = MachineTracker()
    try:
        for scan in scan_forever(scan_s):
            scan_result = evaluate_scan(scan, inventory, inventory_path)
            changes = tracker.add_scan(scan_result.found)
            tracked_result = evaluate_machines(tracker.present, inventory, inventory_path)
            screen.show(replace(tracked_result, others=scan_result.others, hindrances=scan_result.hindrances), changes)
    except KeyboardInterrupt:
        return 0
    finally:
        screen.leave()
    return 0


def scan_forever(scan_s: float) -> Iterator[RawScan]:
    scanner = NetworkScan(scan_s)
    while True:
        yield scanner.scan()
        time.sleep(SCAN_PAUSE_S)


class ChangeLog:
    """A line for each change, for logs and programs."""

    def __init__(self, *, in_json: bool) -> None:
        self._in_json = in_json
        self._shown_warnings: set[str] = set()

    def show(self, scan_result: ScanResult, changes: Sequence[Change]) -> None:
        """Print a line of text or JSON for each machine that appeared, changed or vanished, and any new warnings."""
        steps = dict(zip(scan_result.found, scan_result.steps, strict=True)) if scan_result.found else {}
        for change in changes:
            step = "" if change.kind is MachineChangeKind.VANISHED else steps.get(change.found, "")
            if self._in_json:
                print(json.dumps({"event": change.kind.value, "machine": machine_as_json(change.found, step)}), flush=True)
            else:
                print(f"{time.strftime('%H:%M:%S')} {describe_machine_change(change, step)}", flush=True)
        self._warn({*scan_result.doubts, *scan_result.hindrances})

    def leave(self) -> None:
        """Do nothing, since a log leaves nothing to restore on the terminal."""

    def _warn(self, sentences: set[str]) -> None:
        """Print those of the current warnings, `sentences`, that the previous call did not have. A warning that has ended is
        forgotten, so it is printed again if it returns."""
        for sentence in sorted(sentences - self._shown_warnings):
            show_message(f"! {sentence}")
        self._shown_warnings = sentences


class LiveList:
    """The whole list, redrawn in place."""

    def __init__(self) -> None:
        from picluster.discovery.commands.live_text import LiveText  # noqa: PLC0415  loaded only for a terminal

        self._live_text = LiveText()

    def show(self, scan_result: ScanResult, changes: Sequence[Change]) -> None:
        """Redraw the list of machines, and print a line above it for each one that has vanished."""
        for change in changes:
            if change.kind is MachineChangeKind.VANISHED:
                self._live_text.print_above(f"{time.strftime('%H:%M:%S')} {describe_machine_change(change, '')}")
        self._live_text.draw(
            [*scan_result.format_lines(), "", f"scanned at {time.strftime('%H:%M:%S')}; press Ctrl-C to stop"]
        )

    def leave(self) -> None:
        """Stop redrawing, and leave the last list on the terminal."""
        self._live_text.leave()


def choose_screen(*, in_json: bool) -> ChangeLog | LiveList:
    on_terminal = sys.stdout.isatty() and os.environ.get("TERM") != "dumb" and not in_json
    return LiveList() if on_terminal else ChangeLog(in_json=in_json)


COMMAND = Command(DiscoverOptions, run, only_looks=True)
