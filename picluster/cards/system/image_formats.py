"""Detects the format of an image file and the size of its content, from a few bytes and never from its name.

    .xz    magic number FD 37 7A 58 5A 00; at its end an index with the size of each block (xz-file-format.txt, section 4)
    .zst   magic number 28 B5 2F FD; the header of each frame may contain the content's size (RFC 8878, section 3.1.1)
    .gz    magic number 1F 8B; its end has the size modulo 4 GiB, which is useless for images (RFC 1952)
    .zip   magic number PK; its directory has the sizes
    .img   none of these; signature 55 AA at the end of the first sector, as on every disk with a partition table

Reading the whole index of an .xz and all block headers of a .zst is fast, and detects an incomplete file before a card is
written.
"""

from __future__ import annotations

import enum
import zipfile
import zlib
from collections.abc import Iterator
from pathlib import Path

from picluster.core.portable.descriptors import read_at
from picluster.errors import ImageError

FETCH_AGAIN = "Download it again, or use another file"
SECTOR = 512
MBR_SIGNATURE = b"\x55\xaa"


class Format(enum.Enum):
    RAW = ".img"
    XZ = ".xz"
    ZSTANDARD = ".zst"
    GZIP = ".gz"
    ZIP = ".zip"


XZ_MAGIC = b"\xfd7zXZ\x00"
XZ_END = b"YZ"
ZSTANDARD_MAGIC = 0xFD2FB528
MAGIC = {
    XZ_MAGIC: Format.XZ,
    b"\x28\xb5\x2f\xfd": Format.ZSTANDARD,
    b"\x50\x2a\x4d\x18": Format.ZSTANDARD,  # with a skippable frame before the first one, as written by pzstd
    b"\x1f\x8b": Format.GZIP,
    b"PK\x03\x04": Format.ZIP,
}
UNSUPPORTED_FORMATS = {
    b"BZh": "is compressed with bzip2",
    b"7z\xbc\xaf": "is a 7-Zip archive",
    b"Rar!": "is a RAR archive",
    b"QFI\xfb": "is a QEMU disk image (qcow2)",
    b"<": "is a web page instead of a file",
}
"""Formats that users choose by mistake."""


def detect_image_format(path: Path) -> Format:
    """Return the format of an image file, from its first bytes. Raises ImageError if it is unreadable, or holds no
    image."""
    try:
        with path.open("rb") as file:
            beginning = file.read(SECTOR)
    except OSError as error:
        raise ImageError(f"{path} cannot be read: {error.strerror}") from error
    for magic, file_format in MAGIC.items():
        if beginning.startswith(magic):
            return file_format
    if beginning.endswith(MBR_SIGNATURE) and len(beginning) == SECTOR:
        return Format.RAW
    problem = next(
        (description for magic, description in UNSUPPORTED_FORMATS.items() if beginning.startswith(magic)),
        "has no partition table",
    )
    raise ImageError(
        f"{path} is not an SD card image: it {problem}. Use an .img file, optionally compressed as .xz, .zst, .gz or .zip"
    )


def read_content_size(path: Path, file_format: Format) -> int | None:
    """Return the size in bytes of an image's decompressed content, or None if the file does not tell.

    Raises ImageError if the file is incomplete or damaged, as far as that can be detected without decompressing it.
    """
    try:
        match file_format:
            case Format.RAW:
                return path.stat().st_size
            case Format.ZIP:
                with zipfile.ZipFile(path) as archive:
                    return find_image_in_zip(archive).file_size
            case Format.GZIP:
                return None
        with path.open("rb") as file:
            descriptor = file.fileno()
            end = path.stat().st_size
            return _read_xz_size(descriptor, end) if file_format is Format.XZ else _read_zstandard_size(descriptor, end)
    except (_DamagedError, zipfile.BadZipFile, EOFError) as error:
        raise ImageError(f"{path} is incomplete or damaged ({error}). {FETCH_AGAIN}") from error
    except OSError as error:
        raise ImageError(f"{path} cannot be read: {error.strerror}") from error


def find_image_in_zip(archive: zipfile.ZipFile) -> zipfile.ZipInfo:
    """Return the only .img file in the archive. Raises ImageError if there is not exactly one, or if it is encrypted."""
    # macOS adds a directory with metadata files of the same names.
    files = [member for member in archive.infolist() if not member.is_dir() and not member.filename.startswith("__MACOSX/")]
    images = [file for file in files if file.filename.lower().endswith(".img")]
    if len(images) != 1:
        names = ", ".join(repr(member.filename) for member in (images or files)[:5]) or "nothing"
        raise ImageError(f"{archive.filename} must contain one .img file, but has {names}. Unpack the right one")
    if images[0].flag_bits & 1:
        raise ImageError(f"{archive.filename} is encrypted. Unpack it, and use the .img file")
    return images[0]


class _DamagedError(Exception):
    """The file is damaged."""


def _read_exactly(descriptor: int, offset: int, length: int) -> bytes:
    """Return `length` bytes from this offset of the file. Raises `_DamagedError` if it does not have them."""
    data = read_at(descriptor, length, offset) if offset >= 0 else b""
    if len(data) != length:
        raise _DamagedError(f"cannot read {length} bytes at offset {offset}")
    return data


# ── xz ──────────────────────────────────────────────────────────────────────────────────────────────────────────────────

XZ_HEADER = 12
XZ_FOOTER = 12
XZ_PADDING = 4
LONGEST_NUMBER = 63
"""The most bits in a number of the index, which then takes nine bytes (section 1.2)."""
LARGEST_INDEX = 1 << 24
"""The most bytes in an index. An entry has about eight, and describes a block of some megabytes."""


def _read_xz_size(descriptor: int, end: int) -> int:
    """Return the decompressed size of an xz file that is `end` bytes long, from its indexes.

    A file may have several streams with zeros between them. Each has its index at its end, so reading starts at the end.
    """
    size = 0
    while end > 0:
        while _read_exactly(descriptor, end - XZ_PADDING, XZ_PADDING) == bytes(XZ_PADDING):
            end -= XZ_PADDING
        stream_size, begin = _read_xz_stream_index(descriptor, end)
        size = size + stream_size
        end = begin
    return size


def _read_xz_stream_index(descriptor: int, end: int) -> tuple[int, int]:
    """Return the decompressed size and the start offset of the xz stream that ends at `end`. Raises `_DamagedError`."""
    footer = _read_exactly(descriptor, end - XZ_FOOTER, XZ_FOOTER)
    index_length = (int.from_bytes(footer[4:8], "little") + 1) * 4
    if footer[10:] != XZ_END or zlib.crc32(footer[4:10]) != int.from_bytes(footer[:4], "little"):
        raise _DamagedError("its end is missing")
    if index_length > LARGEST_INDEX:
        raise _DamagedError("its index is too long")
    index_begin = end - XZ_FOOTER - index_length
    index = _read_exactly(descriptor, index_begin, index_length)
    if index[0] != 0 or zlib.crc32(index[:-4]) != int.from_bytes(index[-4:], "little"):
        raise _DamagedError("its index is invalid")
    numbers = _decode_varints(index, 1)
    blocks = [(next(numbers), next(numbers)) for _ in range(_require_at_most(next(numbers), index_length))]
    begin = index_begin - sum(-(-packed // 4) * 4 for packed, _ in blocks) - XZ_HEADER
    if _read_exactly(descriptor, begin, len(XZ_MAGIC)) != XZ_MAGIC:
        raise _DamagedError("part of it is missing")
    return sum(content for _, content in blocks), begin


def _decode_varints(data: bytes, position: int) -> Iterator[int]:
    """Yield the variable-length integers of an xz index from `position` on. Raises `_DamagedError` if there are no more.

    Each byte has seven bits, the lowest first. The eighth bit means that more follow.
    """
    number = 0
    shift = 0
    for byte in data[position:]:
        number |= (byte & 0x7F) << shift
        shift += 7
        if not byte & 0x80:
            yield number
            number = 0
            shift = 0
        elif shift == LONGEST_NUMBER:
            break
    raise _DamagedError("its index is invalid")


def _require_at_most(number: int, limit: int) -> int:
    """Return a number from an xz index. Raises `_DamagedError` if it exceeds the limit."""
    if number > limit:
        raise _DamagedError("its index is invalid")
    return number


# ── Zstandard ───────────────────────────────────────────────────────────────────────────────────────────────────────────

SKIPPABLE = 0x184D2A50
SKIPPABLE_MASK = 0xFFFFFFF0
REPEATED_BYTE = 1
SIZE_BYTES = (0, 2, 4, 8)
DICTIONARY_BYTES = (0, 1, 2, 4)


def _read_zstandard_size(descriptor: int, end: int) -> int | None:
    """Return the decompressed size of a Zstandard file that is `end` bytes long, or None if a frame does not state its own.

    The headers of all frames and blocks are read. Raises `_DamagedError`.
    """
    position = 0
    sizes = list[int | None]()
    while position < end:
        magic = int.from_bytes(_read_exactly(descriptor, position, 4), "little")
        if magic & SKIPPABLE_MASK == SKIPPABLE:
            position += 8 + int.from_bytes(_read_exactly(descriptor, position + 4, 4), "little")
        elif magic == ZSTANDARD_MAGIC:
            size, position = _read_zstandard_frame(descriptor, position + 4)
            sizes.append(size)
        else:
            raise _DamagedError(f"no frame at {position}")
    if position > end:
        raise _DamagedError("its end is missing")
    known_sizes = [size for size in sizes if size is not None]
    return sum(known_sizes) if len(known_sizes) == len(sizes) else None


def _read_zstandard_frame(descriptor: int, position: int) -> tuple[int | None, int]:
    """Return the decompressed size of the frame whose header is at `position`, or None if it has none; and its end
    offset."""
    descriptor_byte = _read_exactly(descriptor, position, 1)[0]
    single_segment = descriptor_byte >> 5 & 1
    checksum = descriptor_byte >> 2 & 1
    length = SIZE_BYTES[descriptor_byte >> 6] or single_segment
    position += 1 + (1 - single_segment) + DICTIONARY_BYTES[descriptor_byte & 3]
    size = None
    if length:
        # A size in two bytes starts at 256, since smaller ones use one byte.
        size = int.from_bytes(_read_exactly(descriptor, position, length), "little") + (256 if length == 2 else 0)
    position += length
    is_last_block = False
    while not is_last_block:
        block = int.from_bytes(_read_exactly(descriptor, position, 3), "little")
        is_last_block = bool(block & 1)
        kind = block >> 1 & 3
        position += 3 + (1 if kind == REPEATED_BYTE else block >> 3)
    return size, position + 4 * checksum
