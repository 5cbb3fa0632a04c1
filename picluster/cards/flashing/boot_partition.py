"""The boot partition of one node's card: writes its files, and compares them with the expected ones.

Every node's card has files of the same names, and each preparation replaces earlier edits. So preparing an image twice
changes nothing, and an image of another node becomes entirely this node's.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from picluster.cards.boot_files import FILES_TO_READ, build_boot_files
from picluster.cards.card import BootFile, Card
from picluster.cards.first_boot_kind import Mechanism
from picluster.cards.flashing.ports import BootPartitionFiles
from picluster.errors import ImageError

Confirm = Callable[[Mapping[str, bytes]], Mechanism]
"""A function that tells the mechanism from boot files: `picluster.cards.first_boot_kind.detect_mechanism`, or a recipe's
`confirm`."""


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
