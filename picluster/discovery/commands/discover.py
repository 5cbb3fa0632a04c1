"""List the Pis on this network, each with the command to run next.

    picluster discover                 scan once; no inventory is needed
    picluster discover home --watch    keep showing changes until Ctrl-C
    picluster discover home --write    save serial numbers and MACs in the inventory

It uses mDNS and this machine's neighbour table. To fill that table, it sends an empty datagram to each
address of networks with up to 256 addresses. Any machine can announce anything, so nothing is saved unless
you confirm or give --write, and existing values are never changed. See docs/concepts/discovery.md.

Exit code 0: Pis were found, or --watch was ended; 1: none were found; 2: mDNS does not work, or the inventory
has mistakes.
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
from picluster.core.console.time_arguments import length_s
from picluster.core.model.inventory import Inventory
from picluster.core.portable.console import has_keyboard
from picluster.core.portable.host import NAME
from picluster.core.system.files import replace_file
from picluster.discovery.commands.network_scan import Look, NetworkScan
from picluster.discovery.scan.changes import Change, Kind, Onlooker
from picluster.discovery.scan.duplicates import doubts
from picluster.discovery.scan.matching import Found, Offer, found_among, offers
from picluster.discovery.scan.mdns_diagnosis import hindrances
from picluster.discovery.scan.next_commands import next_steps
from picluster.discovery.scan.text import ScanResult, as_json, change_line
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import ENVIRONMENT, InventoryWord, find_inventory, inventory_option
from picluster.inventory.editing import with_board
from picluster.inventory.files import read_document, read_inventory

LONGEST_S = 60.0
BETWEEN_S = 2.0
"""The pause between two scans: a machine that has answered by multicast does not answer again within a second (RFC 6762
section 6)."""


def seconds(word: str) -> float:
    """The length of a scan. Raises ValueError for anything else."""
    value = length_s(word)
    if not 0 < value <= LONGEST_S:
        raise ValueError(word)
    return value


class DiscoverOptions(InventoryWord):
    inventory: Path | None = inventory_option(
        "the inventory that names our Pis", "the only one, here or in inventory/; otherwise none", also_word=True
    )
    watch: bool = flag("-w", "--watch", help="keep scanning, and show each change")
    seconds: float = option("--seconds", parse=seconds, default=3.0, metavar="S", help="how long a scan takes (default: 3)")
    write: bool = flag("--write", help="write recognised boards into the inventory")
    json: bool = flag("--json", help="print JSON; with --watch a line for each change")


def run(options: DiscoverOptions) -> int:
    if options.watch and options.write:
        raise PiclusterError("--watch writes nothing; run picluster discover --write on its own")
    path = place(options.inventory)
    inventory = read_inventory(path) if path is not None else None
    if options.watch:
        return watch(screen_for(in_json=options.json), options.seconds, path, inventory)
    look = NetworkScan(options.seconds).look()
    picture = picture_of(look, inventory, path)
    if options.json:
        print(json.dumps(picture.as_json(), indent=2))
    else:
        print("\n".join(picture.lines()))
    if path is not None:
        write(path, picture.offers, is_agreed=options.write, in_json=options.json)
    return 2 if look.failure else 0 if picture.found else 1


def place(given: Path | None) -> Path | None:
    """The inventory to use; None if none is named, and there is none or more than one."""
    try:
        return find_inventory(given)
    except PiclusterError:
        if os.environ.get(ENVIRONMENT):
            raise
        return None


def picture_of(look: Look, inventory: Inventory | None, path: Path | None) -> ScanResult:
    found, others = found_among(look.hosts, inventory)
    picture = pictured(found, inventory, path)
    return replace(
        picture,
        others=others,
        hindrances=(*look.failure, *hindrances(look.ears, look.hosts, look.open_doors, NAME)),
        offers=offers(found, inventory) if inventory is not None else (),
    )


def pictured(found: Sequence[Found], inventory: Inventory | None, path: Path | None) -> ScanResult:
    """The picture without network problems and offers."""
    named = str(path or "")
    cluster = inventory.cluster if inventory is not None else ""
    steps = next_steps(found, inventory, named)
    return ScanResult(found, steps, doubts=doubts(found, inventory), cluster=cluster, place=named)


# ── into the inventory ──────────────────────────────────────────────────────────────────────────────────────────────────


def write(path: Path, offered: Sequence[Offer], *, is_agreed: bool, in_json: bool) -> None:
    """Write the offered values that the user accepts. Without a terminal, print the command that writes them."""
    if not offered:
        return
    if not (is_agreed or (has_keyboard() and sys.stdout.isatty() and not in_json)):
        show_message(f"to have this written: picluster discover {path} --write")
        return
    before = read_document(path)
    text = before.text
    for offer in offered:
        question = f"Write {offer.words} of {offer.node}, recognised by {offer.sign.value}, into {path}?"
        if is_agreed or ask_yes_or_no(question):
            text = with_board(text, str(path), offer.node, offer.settings)
            show_message(f"{path}: {offer.node} has {offer.words}")
    if text == before.text:
        return
    if read_document(path) != before:
        raise PiclusterError(f"{path} has been edited meanwhile; nothing was written. Run this again")
    replace_file(path, before.encode(text))


# ── watch ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def watch(screen: ChangeLog | Page, scan_s: float, path: Path | None, inventory: Inventory | None) -> int:
    """Scan until Ctrl-C."""
    onlooker = Onlooker()
    try:
        for look in looks(scan_s):
            picture = picture_of(look, inventory, path)
            changes = onlooker.look(picture.found)
            present = pictured(onlooker.present, inventory, path)
            screen.show(replace(present, others=picture.others, hindrances=picture.hindrances), changes)
    except KeyboardInterrupt:
        return 0
    finally:
        screen.leave()
    return 0


def looks(length_s: float) -> Iterator[Look]:
    looker = NetworkScan(length_s)
    while True:
        yield looker.look()
        time.sleep(BETWEEN_S)


class ChangeLog:
    """A line for each change, for logs and programs."""

    def __init__(self, *, in_json: bool) -> None:
        self._in_json = in_json
        self._said: set[str] = set()

    def show(self, picture: ScanResult, changes: Sequence[Change]) -> None:
        steps = dict(zip(picture.found, picture.steps, strict=True)) if picture.found else {}
        for change in changes:
            step = "" if change.kind is Kind.VANISHED else steps.get(change.found, "")
            if self._in_json:
                print(json.dumps({"event": change.kind.value, "machine": as_json(change.found, step)}), flush=True)
            else:
                print(f"{time.strftime('%H:%M:%S')} {change_line(change, step)}", flush=True)
        self._warn({*picture.doubts, *picture.hindrances})

    def leave(self) -> None:
        """Nothing to restore."""

    def _warn(self, sentences: set[str]) -> None:
        """Print each warning once while it lasts."""
        for sentence in sorted(sentences - self._said):
            show_message(f"! {sentence}")
        self._said = sentences


class Page:
    """The whole list, redrawn in place."""

    def __init__(self) -> None:
        from picluster.discovery.commands.live_text import Page as Drawn  # noqa: PLC0415  loaded only for a terminal

        self._page = Drawn()

    def show(self, picture: ScanResult, changes: Sequence[Change]) -> None:
        for change in changes:
            if change.kind is Kind.VANISHED:
                self._page.note(f"{time.strftime('%H:%M:%S')} {change_line(change, '')}")
        self._page.draw([*picture.lines(), "", f"scanned at {time.strftime('%H:%M:%S')}; Ctrl-C ends this"])

    def leave(self) -> None:
        self._page.leave()


def screen_for(*, in_json: bool) -> ChangeLog | Page:
    on_terminal = sys.stdout.isatty() and os.environ.get("TERM") != "dumb" and not in_json
    return Page() if on_terminal else ChangeLog(in_json=in_json)


COMMAND = Command(DiscoverOptions, run, only_looks=True)
