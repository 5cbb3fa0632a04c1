"""The machines of a network as text for a terminal: grouped by what they are to the cluster, with the next command for each.

Eighty columns have room for name, address, MAC, model and serial number; a title stands above each group, and notes on one
machine below its row.
"""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Sequence
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.discovery.scan.changes import Change, MachineChangeKind
from picluster.discovery.scan.hosts import Affiliation
from picluster.discovery.scan.matching import DiscoveredMachine, Offer, Sign

COLUMNS = 80
INDENT = "  "
EMPTY_CELL = "-"
HEADING = ("name", "address", "MAC", "model", "serial")
WIDTHS = (12, 15, 17, 8, 16)
"""Widths of the columns for values of usual length; with indent and gaps 78."""
TITLES = {
    Affiliation.OURS: "members of {cluster}",
    Affiliation.CARD: "fresh cards of {cluster}",
    Affiliation.FRESH: "Pis without an agent",
    Affiliation.FOREIGN: "members of other clusters",
}
"""The title of each group, in the order in which the groups are shown."""
NO_PI_FOUND = "no Pi was found; a Pi needs a minute to boot, and must be on the same network"


@frozen_dataclass
class ScanResult:
    """The result of one scan, and what follows from it."""

    found: Sequence[DiscoveredMachine]
    steps: Sequence[str]
    """The next command for each machine, in their order; empty where there is none."""
    others: Sequence[str] = ()
    """Names of machines that do not seem to be Pis."""
    doubts: Sequence[str] = ()
    """Contradictions, such as two machines with one name."""
    hindrances: Sequence[str] = ()
    """Why mDNS is not received, with the evidence."""
    offers: Sequence[Offer] = field(default=())
    """Settings that the inventory lacks."""
    cluster: str = ""
    place: str = ""
    """The inventory as users type it."""

    def as_json(self) -> dict[str, object]:
        return {
            "found": [machine_as_json(machine, step) for machine, step in zip(self.found, self.steps, strict=True)],
            "others": list(self.others),
            "doubts": list(self.doubts),
            "hindrances": list(self.hindrances),
            "offers": [{"node": offer.node, "by": offer.sign.value, **offer.settings} for offer in self.offers],
        }

    def format_lines(self) -> list[str]:
        output_lines = [*self._format_table()] if self.found else _wrap_sentence(NO_PI_FOUND)
        if self.others:
            output_lines += _wrap_sentence(f"other machines, which do not seem to be Pis: {', '.join(self.others)}")
        for sentence in (*self.doubts, *self.hindrances):
            output_lines += _wrap_sentence(f"! {sentence}", later_indent=INDENT)
        for offer in self.offers:
            output_lines += _wrap_sentence(
                f"missing from {self.place} for {offer.node}: {offer.settings_text}", later_indent=INDENT
            )
        return output_lines

    def _format_table(self) -> Iterator[str]:
        """Yield the table of machines: the heading once, and then each group's title and rows."""
        rows = [_make_cells(machine) for machine in self.found]
        # A longer name makes its column wider only where the line has room for it.
        name_width = min(max(len(row[0]) for row in rows), WIDTHS[0])
        widths = (max(name_width, len(HEADING[0])), *WIDTHS[1:])
        yield _format_row(HEADING, widths)
        for affiliation, title in TITLES.items():
            indexes = [index for index, machine in enumerate(self.found) if machine.standing is affiliation]
            if indexes:
                yield title.format(cluster=self.cluster)
            for index in indexes:
                yield _format_row(rows[index], widths)
                yield from (f"{INDENT * 2}{line}" for line in self._format_remarks(index))

    def _format_remarks(self, index: int) -> Iterator[str]:
        """Yield the lines below the row of the machine with this index: its note and its next command, if it has them."""
        note = _describe_details(self.found[index])
        step = self.steps[index]
        if note:
            yield note
        if step:
            yield f"next: {step}"


def describe_machine_change(change: Change, step: str) -> str:
    """Return a line about a machine that appeared (+), changed (~) or vanished (-), such as
    `+ pi4 192.168.1.24 fresh card of home: pi4; next: picluster up …`."""
    machine = change.found
    name_and_address = " ".join(dict.fromkeys(filter(None, (machine.display_name, machine.host.address))))
    if change.kind is MachineChangeKind.VANISHED:
        return f"- {name_and_address} is no longer found"
    sign = "+" if change.kind is MachineChangeKind.APPEARED else "~"
    mac = f" {machine.host.mac}" if machine.host.mac else ""
    return f"{sign} {name_and_address}{mac} {_describe_machine(machine)}{f'; next: {step}' if step else ''}"


def _describe_machine(machine: DiscoveredMachine) -> str:
    """Return a phrase that says what the machine is: an agent with its role and version, a fresh card, or a fresh Pi."""
    agent = machine.host.agent
    card = machine.host.card
    if agent is not None:
        owner = agent.node if machine.standing is Affiliation.OURS else f"{agent.node} of cluster {agent.cluster}"
        return f"{machine.standing.value}: {owner}, {agent.role.value}, version {agent.version}"
    if card is not None:
        return f"fresh card of {card.cluster}: {card.node}"
    if machine.match is None:
        return "fresh"
    return f"fresh: {machine.node} in the inventory, matched by {machine.match.sign.value}"


def _describe_details(machine: DiscoveredMachine) -> str:
    """Return what the machine's row and its group's title do not show, such as its role, version or matching node; empty if
    there is nothing."""
    agent = machine.host.agent
    card = machine.host.card
    if machine.standing is Affiliation.FOREIGN and agent is not None:
        return f"{agent.node} of cluster {agent.cluster}, {agent.role.value}, version {agent.version}"
    if machine.standing is Affiliation.FOREIGN and card is not None:
        return f"fresh card for {card.node} of cluster {card.cluster}"
    if agent is not None:
        node_prefix = "" if machine.display_name == agent.node else f"{agent.node}, "
        return f"{node_prefix}{agent.role.value}, version {agent.version}"
    if machine.match is not None and (machine.match.node != machine.display_name or machine.match.sign is not Sign.CARD):
        return f"{machine.match.node} in the inventory, matched by {machine.match.sign.value}"
    return ""


def _make_cells(machine: DiscoveredMachine) -> tuple[str, ...]:
    """Return the machine's name, address, MAC, model and serial number for the table, with a dash for each unknown one."""
    host = machine.host
    cells = (
        machine.display_name if host.name or machine.node else "",
        host.address,
        host.mac,
        shorten_model_name(host.model),
        host.serial,
    )
    return tuple(cell or EMPTY_CELL for cell in cells)


def shorten_model_name(model: str) -> str:
    """Abbreviate a board's model: `Raspberry Pi 4 Model B Rev 1.4` becomes `Pi 4 B`, and a Compute Module `CM4`."""
    short = model.removeprefix("Raspberry ").partition(" Rev ")[0]
    for long, brief in ((" Model", ""), (" Plus", "+"), ("Pi Compute Module ", "CM"), ("Pi Zero", "Zero")):
        short = short.replace(long, brief)
    return short


def _format_row(cells: Sequence[str], widths: Sequence[int]) -> str:
    """Return one aligned row of the table. It continues on further lines if long values make it wider than eighty columns.
    `widths` are those of the columns; a longer cell is not cut, but pushes the next one to the right."""
    lines = []
    line = ""
    column_start = 0
    for cell, width in zip(cells, widths, strict=True):
        gap = " " * max(column_start - len(line), 1 if line else 0)
        if line and len(INDENT) + len(line) + len(gap) + len(cell) > COLUMNS:
            lines.append(line)
            line = ""
            gap = INDENT
        line += gap + cell
        column_start += width + 2
    return "\n".join(f"{INDENT}{text}".rstrip() for text in [*lines, line])


def _wrap_sentence(sentence: str, later_indent: str = "") -> list[str]:
    return textwrap.wrap(sentence, COLUMNS, subsequent_indent=later_indent, break_long_words=False, break_on_hyphens=False)


def machine_as_json(machine: DiscoveredMachine, step: str) -> dict[str, object]:
    """Return one machine as an object for JSON. `step` is the command suggested for it, and becomes the field `next`."""
    host = machine.host
    agent = machine.host.agent
    card = machine.host.card
    owner = agent or card
    return {
        "name": host.name,
        "addresses": list(host.addresses),
        "mac": host.mac,
        "model": host.model,
        "serial": host.serial,
        "standing": machine.standing.value,
        "cluster": owner.cluster if owner is not None else "",
        "node": machine.node or (owner.node if owner is not None else ""),
        "by": machine.match.sign.value if machine.match is not None else "",
        "version": agent.version if agent is not None else "",
        "next": step,
    }
