"""Prepares images for nodes, writes their cards, and verifies both."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from picluster.cards.commands.card_secrets import ClusterCards
from picluster.cards.commands.disk_choice import DiskChooser, DiskSettings
from picluster.cards.commands.flash_report import describe_imager_steps, flash_and_report, show_flash_plan
from picluster.cards.commands.image_choice import ImageSettings, choose_image_name, obtain_image, resolve_image_name
from picluster.cards.first_boot_kind import detect_mechanism
from picluster.cards.flashing.boot_partition import verify_boot_files
from picluster.cards.flashing.card_writer import CardJob
from picluster.cards.flashing.ports import BootPartitionFiles
from picluster.cards.partition_table import locate_boot_partition
from picluster.cards.recipe import Recipe
from picluster.cards.system.fat import BootFat
from picluster.cards.system.image_file import ImageFile, read_image_first_sector
from picluster.core.console.dialogue import ask_at_terminal, show_lines, show_message
from picluster.core.console.sudo import restart_as_root
from picluster.core.portable.host import LINUX, format_desktop_path, is_wsl2
from picluster.errors import AccessError, ImageError, RootNeededError

# ── prepare ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def prepare_images(cluster: ClusterCards, names: Sequence[str], output: Path, settings: ImageSettings) -> int:
    """Write an image file for each named node, print the next step, and return the exit code.

    `output` is the file, or a directory that gets `NODE.img` for each node. The system image is downloaded if necessary.
    Raises ImageError if several nodes are named and `output` is no directory.
    """
    nodes = [cluster.require_node(name) for name in dict.fromkeys(names)]
    if len(nodes) > 1 and not output.is_dir():
        raise ImageError(f"{output} is not a directory; {len(nodes)} images need one")
    paths_by_node = {node.name: output / f"{node.name}.img" if output.is_dir() else output for node in nodes}
    exit_code = _write_image_files(settings, cluster, paths_by_node)
    if not exit_code and not settings.in_json:
        subject = "each image" if len(nodes) > 1 else str(paths_by_node[nodes[0].name])
        print(
            f"Next: write {subject} to a card with any imaging tool, boot the Pi, then run picluster up "
            f"{cluster.path} --wait 10m"
        )
    return exit_code


def _write_image_files(settings: ImageSettings, cluster: ClusterCards, paths_by_node: Mapping[str, Path]) -> int:
    """Fetch the system image, write a copy with each node's settings to that node's path, and return the exit code.

    Raises ImageError if a path is the system image itself.
    """
    nodes = [cluster.require_node(name) for name in paths_by_node]
    chosen = obtain_image(choose_image_name(settings.image, settings.board), settings.source)
    for path in paths_by_node.values():
        if path.exists() and path.samefile(chosen.image.path):
            raise ImageError(f"{path} is the source image; choose another output file")
    jobs = [CardJob(cluster.make_card(node), partial(ImageFile, paths_by_node[node.name]), check=False) for node in nodes]
    return flash_and_report(settings, chosen, nodes, jobs, {name: str(path) for name, path in paths_by_node.items()})


# ── flash ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def flash_cards(cluster: ClusterCards, cards: Sequence[str], settings: ImageSettings, disk_settings: DiskSettings) -> int:
    """Write the cards, each given as `NODE` or `NODE=DEVICE`, and return the exit code. Raises RootNeededError.

    On Linux the disks are chosen, confirmed and overwritten here. On other systems, with `--imager`, or in WSL without a
    named disk, image files are prepared for Raspberry Pi Imager instead, and naming a disk raises ImageError.
    """
    devices_by_node = _parse_card_arguments(cards, cluster)
    names_disks = any(devices_by_node.values()) or disk_settings.serials or disk_settings.loop_devices
    # WSL has no card readers, unless its user has attached one.
    if LINUX and not disk_settings.imager and (names_disks or not is_wsl2()):
        return _write_cards(settings, disk_settings, cluster, devices_by_node)
    if names_disks:
        raise ImageError(
            "on this system you choose the disk in Raspberry Pi Imager. Specify only nodes: picluster image flash "
            f"{' '.join(devices_by_node)}"
        )
    return _flash_with_imager(settings, cluster, list(devices_by_node), dry_run=disk_settings.dry_run)


def _flash_with_imager(settings: ImageSettings, cluster: ClusterCards, names: Sequence[str], *, dry_run: bool) -> int:
    """Prepare an image file for each node, and lead the user through Raspberry Pi Imager. Return the exit code.

    Each file is deleted when the user says that its card is written. The files are written beside the inventory. With
    `--json` they stay, and nothing is asked. A dry run only prints the plan.
    """
    paths_by_node = {name: cluster.path.with_name(f"{cluster.path.stem}-{name}.img") for name in names}
    if dry_run:
        image = _describe_image(resolve_image_name(choose_image_name(settings.image, settings.board)))
        cards = [{"node": name, "place": str(path)} for name, path in paths_by_node.items()]
        lines = (
            f"{name}: {image} would be prepared as {path}, for Raspberry Pi Imager" for name, path in paths_by_node.items()
        )
        print(json.dumps({"image": image, "cards": cards}, indent=2) if settings.in_json else "\n".join(lines))
        return 0
    exit_code = _write_image_files(settings, cluster, paths_by_node)
    if exit_code or settings.in_json:
        return exit_code
    for name, path in paths_by_node.items():
        show_lines("", *describe_imager_steps(name, format_desktop_path(path)))
        if _ask_whether_written(name, path):
            path.unlink()
        else:
            print(f"{path} contains secrets: delete it once the card is written")
    print(f"Next, when the Pis are on: picluster up {cluster.path} --wait 10m")
    return 0


def _ask_whether_written(node: str, image_path: Path) -> bool:
    """Ask the user whether the node's card is written, so that its image can be deleted. Return False without a terminal."""
    try:
        return ask_at_terminal(
            f"Has the card for {node} been written? If so, {image_path} will be deleted. [y/N] ", secret=False
        ).lower() in {
            "y",
            "yes",
        }
    except AccessError:
        return False


def _write_cards(
    settings: ImageSettings, disk_settings: DiskSettings, cluster: ClusterCards, devices_by_node: Mapping[str, str | None]
) -> int:
    """Choose and confirm a disk for each node, write the cards on Linux, and return the exit code.

    A dry run only prints the plan. Raises RootNeededError if this user may not write the disks. `devices_by_node` has the
    device to overwrite for each node's name, or None if it has yet to be chosen.
    """
    from picluster.cards.system.block_devices import BlockDevice, resolve_device_path, scan_disks  # noqa: PLC0415  only Linux has it

    # Mistakes that need no disk to be found are reported before the user types a password or a disk's name.
    image_name = choose_image_name(settings.image, settings.board)
    image = _describe_image(resolve_image_name(image_name))
    nodes = [cluster.require_node(name) for name in devices_by_node]
    cards = [cluster.make_card(node) for node in nodes]
    find_disks = partial(scan_disks, loops=disk_settings.loop_devices)
    all_disks = find_disks()
    chooser = DiskChooser(disk_settings, all_disks, resolve_device_path)
    if disk_settings.dry_run:
        return show_flash_plan(settings, image, chooser.choose_disks(devices_by_node))
    if any(not disk.refusal and not os.access(disk.path, os.W_OK) for disk in all_disks):
        raise RootNeededError("writing cards requires root")
    if not settings.in_json:
        show_message(f"Image: {image}. To choose another, use --image or --board")
    disks = chooser.choose_disks(devices_by_node)
    chosen = obtain_image(image_name, settings.source)
    jobs = [CardJob(card, partial(BlockDevice, disks[card.node], find_disks)) for card in cards]
    exit_code = flash_and_report(settings, chosen, nodes, jobs, {name: disk.path for name, disk in disks.items()})
    if not exit_code and not settings.in_json:
        node_names = " and ".join(devices_by_node)
        others = "; write the other Pis' cards if they need one" * (len(cluster.inventory.nodes) > len(nodes))
        print(f"Next: put the card into {node_names} and power on{others}; then run picluster up {cluster.path} --wait 10m")
    return exit_code


def _describe_image(image: Recipe | Path) -> str:
    """Return an image file's path, or a recipe's title with its boards, so that the user sees whether it fits."""
    return str(image) if isinstance(image, Path) else f"{image.title}, for {', '.join(image.boards)}"


def _parse_card_arguments(arguments: Sequence[str], cluster: ClusterCards) -> dict[str, str | None]:
    """Parse `NODE[=DEVICE] …` or `NODE DEVICE` into the device for each node, or None if it has none. Raises ImageError."""
    if len(arguments) == 2 and "=" not in "".join(arguments) and cluster.inventory.node(arguments[1]) is None:
        arguments = [f"{arguments[0]}={arguments[1]}"]
    devices_by_node: dict[str, str | None] = {}
    for argument in arguments:
        name, separator, disk = argument.partition("=")
        if cluster.require_node(name).name in devices_by_node:
            raise ImageError(f"{name} is listed twice; each node has only one card")
        devices_by_node[name] = disk if separator else None
    return devices_by_node


# ── verify ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


def verify_card(cluster: ClusterCards, name: str, device_or_file: str, *, in_json: bool) -> int:
    """Compare the boot files of a card or image file with the node's, and print the differences. Return 1 if any, else 0.

    If only root may read the card, the command starts again with sudo.
    """
    node = cluster.require_node(name)
    place, files = _open_boot_partition(device_or_file)
    differences = verify_boot_files(files, cluster.make_card(node), detect_mechanism)
    if in_json:
        print(json.dumps({"node": node.name, "place": str(place), "differences": differences}, indent=2))
    elif differences:
        show_lines(f"✗ {place} does not match the card for {node.name}:", *(f"  {line}" for line in differences))
    else:
        show_lines(f"✓ {place} is the card for {node.name}")
    return 1 if differences else 0


def _open_boot_partition(device_or_file: str) -> tuple[Path, BootPartitionFiles]:
    """Return the path of an image file or a card, and access to the files of its boot partition.

    If only root may read the card, the command starts again with sudo.
    """
    if (file := Path(device_or_file)).is_file():
        return file, BootFat(file, locate_boot_partition(read_image_first_sector(file)).offset)
    if not LINUX:
        raise ImageError(f"there is no file {device_or_file}. Cards can be verified only on Linux; specify an image file")
    from picluster.cards.system.block_devices import read_device_first_sector, resolve_device_path  # noqa: PLC0415  only Linux has it

    card = Path(resolve_device_path(device_or_file))
    if card.is_block_device() and not os.access(card, os.R_OK):
        restart_as_root("reading cards requires root")
    return card, BootFat(card, locate_boot_partition(read_device_first_sector(card)).offset)
