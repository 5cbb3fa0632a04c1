"""Chooses the disk to which each node's card is written.

The disk for a card is never guessed: the user confirms it by typing its name, or gives its serial number beforehand.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from picluster.cards.writable_disks import Disk, require_writable_disk
from picluster.core.console.dialogue import ask_at_terminal, show_message
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.readable_sizes import format_size
from picluster.errors import AccessError, ImageError


@frozen_dataclass
class DiskSettings:
    """Which disks may be written, and by whom."""

    serials: tuple[str, ...] = ()
    yes: bool = False
    dry_run: bool = False
    imager: bool = False
    loop_devices: bool = False


class DiskChooser:
    """Chooses the disk for each card."""

    def __init__(self, settings: DiskSettings, all_disks: Sequence[Disk], resolve_path: Callable[[str], str]) -> None:
        """Prepare to choose among these disks. Raises ImageError if `--yes` comes without a serial number."""
        self._all_disks = all_disks
        self._resolve_path = resolve_path
        self._serials = frozenset(settings.serials)
        self._yes = settings.yes or settings.dry_run
        if "" in self._serials or (settings.yes and not self._serials):
            raise ImageError("--yes writes without asking, so it needs the disk's serial number: add --serial SERIAL")

    def choose_disks(self, devices_by_node: Mapping[str, str | None]) -> dict[str, Disk]:
        """Return a different disk for each node, and ask the user where necessary.

        Raises ImageError if a disk must not be written, or none is chosen. `devices_by_node` has the device that the user
        named for each node; with None, it is found by serial number or asked for.
        """
        disks_by_node: dict[str, Disk] = {}
        for node, device in devices_by_node.items():
            disk = self._choose_disk(node, device, [disk.path for disk in disks_by_node.values()])
            if disk in disks_by_node.values():
                raise ImageError(f"{disk.path} is listed twice; each node needs its own card")
            disks_by_node[node] = disk
        return disks_by_node

    def _choose_disk(self, node: str, device: str | None, taken_paths: Sequence[str]) -> Disk:
        """Return the disk for one node: the named device, else the one with an allowed serial number, else the user's
        answer.

        The user confirms the disk unless that was waived. Raises ImageError.
        """
        if device is None and self._serials:
            return self._choose_by_serial(node, taken_paths)
        if device is None:
            return self._ask_for_disk(node, taken_paths)
        disk = require_writable_disk(self._all_disks, self._resolve_path(device))
        if self._serials and disk.serial not in self._serials:
            serial = f"the serial number {disk.serial}" if disk.serial else "no serial number"
            raise ImageError(f"{disk.path} has {serial}, so it does not match --serial")
        if not self._yes:
            self._confirm_erasure(node, disk)
        return disk

    def _choose_by_serial(self, node: str, taken_paths: Sequence[str]) -> Disk:
        """Return the only remaining disk with an allowed serial number, after any confirmation. Raises ImageError
        otherwise."""
        matching_disks = [disk for disk in self._all_disks if disk.serial in self._serials and disk.path not in taken_paths]
        if len(matching_disks) != 1:
            subject = "no disk has" if not matching_disks else f"{' and '.join(disk.path for disk in matching_disks)} have"
            raise ImageError(
                f"{subject} a matching serial number: specify the disk, {node}=DEVICE\n{_describe_disks(self._all_disks)}"
            )
        disk = require_writable_disk(self._all_disks, matching_disks[0].path)
        if not self._yes:
            self._confirm_erasure(node, disk)
        return disk

    def _ask_for_disk(self, node: str, taken_paths: Sequence[str]) -> Disk:
        """Show all disks, and return the one whose name the user types for this node. Raises ImageError if the answer names
        no writable disk, or without asking if all writable ones are in `taken_paths`, the disks of other nodes."""
        free_disks = [disk for disk in self._all_disks if not disk.refusal and disk.path not in taken_paths]
        if not free_disks:
            raise ImageError(f"no card found for {node}. Insert one and try again\n{_describe_disks(self._all_disks)}")
        show_message(_describe_disks(self._all_disks))
        device = _ask_user(f"All data on it will be lost. Type the name of the disk to write for {node}: ")
        if not device:
            raise ImageError("no disk was chosen; nothing was written")
        return require_writable_disk(self._all_disks, self._resolve_path(device))

    def _confirm_erasure(self, node: str, disk: Disk) -> None:
        """Show what is on the disk, and raise ImageError unless the user types its name."""
        show_message(f"{describe_disk(disk)}\n  contents: {disk.content}")
        question = f"All of it will be erased. Type {disk.name} to write the card for {node}: "
        if _ask_user(question) not in {disk.name, disk.path}:
            raise ImageError(f"you did not type {disk.name}; nothing was written")


def _ask_user(question: str) -> str:
    """Return the line that the user types in answer. Raises ImageError if there is no terminal."""
    try:
        return ask_at_terminal(question, secret=False)
    except AccessError as error:
        raise ImageError(f"{error}\nWithout a terminal: NODE=DEVICE --yes --serial SERIAL") from error


def _describe_disks(disks: Sequence[Disk]) -> str:
    """Return a table of the disks that may be written, and of the reasons why the others may not."""
    writable_lines = [f"  {describe_disk(disk)}\n  {'':<12}contents: {disk.content}" for disk in disks if not disk.refusal]
    refused_lines = [f"  {disk.name:<12}{disk.refusal}" for disk in disks if disk.refusal]
    heading = "Writable disks:" if writable_lines else "No disk on this machine is safe to overwrite."
    return "\n".join([heading, *writable_lines, *(["Not writable:", *refused_lines] if refused_lines else [])])


def describe_disk(disk: Disk) -> str:
    serial = f"serial {disk.serial}" if disk.serial else "no serial number"
    return f"{disk.name:<12}{format_size(disk.size)}  {disk.model or 'unknown model'}, {serial}"
