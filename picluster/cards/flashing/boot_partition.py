"""The boot partition of one node's card: writes its files, and compares them with the expected ones.

Every node's card has files of the same names, and each preparation replaces earlier edits. So preparing an image twice
changes nothing, and an image of another node becomes entirely this node's.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.cards.card import INSTANCE_ID, BootFile, Card
from picluster.cards.cloud_init import build_cloud_init_files
from picluster.cards.first_boot_kind import DETECTION_FILES, META_DATA, Mechanism
from picluster.cards.first_run import build_first_run_files
from picluster.cards.flashing.ports import BootPartitionFiles
from picluster.errors import ImageError

FILES_TO_READ = DETECTION_FILES
"""Files of the boot partition to read beforehand, if they exist: to detect the mechanism, and to edit them."""
Confirm = Callable[[Mapping[str, bytes]], Mechanism]
"""A function that tells the mechanism from boot files: `picluster.cards.first_boot_kind.detect_mechanism`, or a recipe's
`confirm`."""
INSTANCE = re.compile(rf"^instance-id: *[\"']?({INSTANCE_ID.pattern})[\"']?\s*$", re.MULTILINE)


def build_boot_files(mechanism: Mechanism, card: Card, existing: Mapping[str, bytes]) -> tuple[BootFile, ...]:
    """Return all files that put a node's settings on the boot partition, in the order in which to write them.

    `config.txt` is not changed: the firmware's settings are the image's own.

    `existing` has the files of `FILES_TO_READ` that exist, by path. Files that were edited before give the same
    result. Raises ImageError if the card's settings cannot be written.
    """
    if mechanism is Mechanism.SYSTEMD:
        return build_first_run_files(card, existing)
    return build_cloud_init_files(mechanism, card, existing)


def customise_boot_partition(files: BootPartitionFiles, card: Card, confirm: Confirm) -> tuple[BootFile, ...]:
    """Write a node's settings to the boot partition, and return the files that it must have now. Raises ImageError."""
    expected_files = build_expected_files(files, card, confirm)
    for file in expected_files:
        files.write(file.path, file.content)
    return expected_files


def build_expected_files(files: BootPartitionFiles, card: Card, confirm: Confirm) -> tuple[BootFile, ...]:
    """Detect the partition's first-boot mechanism, and return the files that it must have for this card. Raises
    ImageError."""
    existing = {path: content for path in FILES_TO_READ if (content := files.read(path)) is not None}
    return build_boot_files(confirm(existing), card, existing)


def describe_boot_differences(files: BootPartitionFiles, expected_files: Sequence[BootFile]) -> list[str]:
    """Return a line for each expected file that is missing on the boot partition, or differs there.

    For a file with secrets, only the number of the differing line is shown. Raises ImageError.
    """
    return [line for file in expected_files for line in _describe_difference(file, files.read(file.path))]


def check_written_files(files: BootPartitionFiles, expected_files: Sequence[BootFile], device: str) -> None:
    """Read the boot files back, and raise ImageError if they differ from those that were written."""
    if mismatches := describe_boot_differences(files, expected_files):
        raise ImageError(f"boot files on {device} differ from those written; try another card. {'; '.join(mismatches)}")


def _describe_difference(expected: BootFile, actual_content: bytes | None) -> Iterator[str]:
    if actual_content is None:
        yield f"{expected.path} is missing"
    elif actual_content != expected.content:
        expected_lines = expected.content.splitlines()
        actual_lines = actual_content.splitlines()
        line_index = next(
            (index for index, pair in enumerate(zip(expected_lines, actual_lines, strict=False)) if pair[0] != pair[1]), None
        )
        if line_index is None:
            line_index = min(len(expected_lines), len(actual_lines))
        details = _describe_line_mismatch(expected, expected_lines, actual_lines, line_index)
        yield f"{expected.path} differs at line {line_index + 1}{details}"


def _describe_line_mismatch(
    file: BootFile, expected_lines: Sequence[bytes], actual_lines: Sequence[bytes], line_index: int
) -> str:
    """Return `: expected …, found …` for one line of a file, or an empty string if the file has secrets."""
    if file.secret:
        return ""
    return f": expected {_quote_line(expected_lines, line_index)}, found {_quote_line(actual_lines, line_index)}"


def _quote_line(lines: Sequence[bytes], line_index: int) -> str:
    """Return one line in quotes, shortened and safe to print, or `nothing` if it is empty or missing."""
    text = lines[line_index].decode(errors="replace") if line_index < len(lines) else ""
    return f"“{''.join(character for character in text if character.isprintable())[:120]}”" if text else "nothing"


def verify_boot_files(files: BootPartitionFiles, card: Card, confirm: Confirm) -> list[str]:
    """Return a line for each boot file that differs from what this node's card should have, apart from the instance
    ID.

    Each flash makes a new instance id, so the id is read from the card. The first boot removes secrets from the card
    and changes the command line, so verify a card before it boots.

    Raises ImageError if the partition is not that of a card for a Pi.
    """
    meta_data = (files.read(META_DATA) or b"").decode(errors="replace")
    if match := INSTANCE.search(meta_data):
        card = replace(card, instance_id=match[1])
    return describe_boot_differences(files, build_expected_files(files, card, confirm))
