"""Decompresses an image while it is read, without a copy in memory or on the disk.

    .xz           the program xz, which decodes several blocks at once; without it, the standard library
    .zst          the program zstd, since only Python 3.14 and newer has it in the standard library
    .gz  .zip     the standard library
    .img          not compressed

Official images are .xz files with some hundred blocks, since several threads made them (pi-gen, export-image/05-finalise);
xz 5.4 and newer decodes these in parallel.

Every error is an ImageError for the reader, also if the content ends too early: a program that was killed, or an incomplete
.zip or .xz file, must not look like the end.
"""

from __future__ import annotations

import io
import lzma
import shutil
import zipfile
import zlib
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import IO, TYPE_CHECKING, BinaryIO, Protocol, Self

from picluster.cards.system.image_formats import (
    FETCH_AGAIN,
    Format,
    detect_image_format,
    find_image_in_zip,
    read_content_size,
)
from picluster.core.frozen import frozen_dataclass
from picluster.core.portable.processes import enlarge_pipe, start
from picluster.errors import ImageError

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer


CHUNK_BYTES = 1 << 18
"""Bytes that are read and decoded at once."""
BUFFER_BYTES = 1 << 20
PIPE_BYTES = 1 << 20
"""Bytes that a program may decompress in advance; the kernel's default is a sixteenth."""
MOST_MEMORY = 1 << 28
"""Bytes of memory for a decoder, or for each thread of xz: files made by `xz -9` need a quarter of it."""
ERROR_OUTPUT_BYTES = 300
GZIP_HEADER = 31
"""The value of `wbits` with which zlib expects a gzip header, and checks the CRC at the end."""


@frozen_dataclass
class Container:
    """A file that contains an image."""

    path: Path
    format: Format
    size: int | None
    """Bytes of the content; None if the file does not tell."""

    def open(self) -> BinaryIO:
        """Return a stream of the decompressed image. Reading raises ImageError. Close it to end the decompressing
        program."""
        with ExitStack() as resources:
            try:
                stream = self._open_decoder(resources)
            except (OSError, zipfile.BadZipFile) as error:
                raise ImageError(f"{self.path} cannot be read: {error}") from error
            return io.BufferedReader(_CheckedContent(self, stream, resources.pop_all()), BUFFER_BYTES)

    def _open_decoder(self, resources: ExitStack) -> _Readable:
        """Open the file, and return a reader that decompresses its format. Whatever has to be closed is added to
        `resources`."""
        file = resources.enter_context(self.path.open("rb", buffering=0))
        match self.format:
            case Format.RAW:
                return file
            case Format.XZ:
                program = shutil.which("xz")
                return (
                    resources.enter_context(_DecompressorProcess([program, *XZ_OPTIONS], file))
                    if program
                    else _MultiStreamReader(file, _XzDecoder)
                )
            case Format.ZSTANDARD:
                if not (program := shutil.which("zstd")):
                    raise ImageError(f"{self.path} needs zstd, which is missing. Run: sudo apt install zstd")
                return resources.enter_context(_DecompressorProcess([program, *ZSTD_OPTIONS], file))
            case Format.GZIP:
                return _MultiStreamReader(file, _GzipDecoder)
            case Format.ZIP:
                archive = resources.enter_context(zipfile.ZipFile(file))
                return resources.enter_context(archive.open(find_image_in_zip(archive)))


def examine_image_file(path: Path) -> Container:
    """Detect a file's format and the size of its content. Raises ImageError if it holds no image, or only a part of one."""
    file_format = detect_image_format(path)
    return Container(path, file_format, read_content_size(path, file_format))


class _Readable(Protocol):
    def read(self, size: int, /) -> bytes | None:
        """Return up to `size` bytes of decompressed content, or none at its end."""


class _CheckedContent(io.RawIOBase):
    """The content of a container, with all errors as ImageError, and with a check of its size."""

    def __init__(self, container: Container, stream: _Readable, resources: ExitStack) -> None:
        self._container = container
        self._stream = stream
        self._resources = resources
        self._read_bytes = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer, /) -> int:
        """Read decompressed bytes into the buffer and return their number. Raises ImageError for damage or a wrong total
        size."""
        view = memoryview(buffer)
        try:
            data = self._stream.read(min(len(view), BUFFER_BYTES)) or b""
        except (_DecoderError, lzma.LZMAError, zlib.error, zipfile.BadZipFile, EOFError, NotImplementedError) as error:
            raise ImageError(f"{self._container.path} is damaged ({error}). {FETCH_AGAIN}") from error
        except OSError as error:
            raise ImageError(f"{self._container.path} cannot be read: {error.strerror or error}") from error
        self._read_bytes += len(data)
        size = self._container.size
        if size is not None and (self._read_bytes > size or (not data and self._read_bytes < size)):
            raise ImageError(f"{self._container.path} is damaged (its content should be {size} bytes). {FETCH_AGAIN}")
        view[: len(data)] = data
        return len(data)

    def close(self) -> None:
        if not self.closed:
            self._resources.close()
        super().close()


class _DecoderError(Exception):
    """The decoder reports an error."""


# ── programs ────────────────────────────────────────────────────────────────────────────────────────────────────────────

XZ_OPTIONS = ("--decompress", "--stdout", "--threads=0", "--quiet")
"""The options of xz. It uses at most a quarter of the memory, and fewer threads if that is not enough (man xz)."""
ZSTD_OPTIONS = ("--decompress", "--stdout", "--quiet", f"--memory={MOST_MEMORY >> 20}MB")


class _DecompressorProcess:
    """The output of a program. Its input is the open file, so the file's name does not matter."""

    def __init__(self, command: list[str], file: io.FileIO) -> None:
        # Ctrl-C does not reach it: this program ends it.
        self._process = start(command, fed=file, apart=True, buffered=False)
        self._output: IO[bytes] = self._process.stdout or io.BytesIO()
        enlarge_pipe(self._output, PIPE_BYTES)

    def read(self, size: int, /) -> bytes:
        """Return up to `size` bytes of the program's output. At its end, raise `_DecoderError` if the program has failed."""
        data = self._output.read(size)
        if not data and self._process.wait():
            error_output = self._process.stderr.read(ERROR_OUTPUT_BYTES) if self._process.stderr else b""
            raise _DecoderError(error_output.decode(errors="replace").strip() or f"exit code {self._process.returncode}")
        return data

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()  # the rest of its output is not needed
        self._process.communicate()


# ── the standard library ────────────────────────────────────────────────────────────────────────────────────────────────


class _Decoder(Protocol):
    """Decodes one stream of a file, which may contain several."""

    def decode(self, data: bytes, most_bytes: int) -> bytes:
        """Take more compressed input, and return at most `most_bytes` of decompressed output."""

    @property
    def needs_input(self) -> bool:
        """Whether the decoder needs more input before it can give more output."""
        ...

    @property
    def is_at_end_of_stream(self) -> bool: ...

    @property
    def input_after_stream(self) -> bytes:
        """The input that followed the end of the compressed stream."""
        ...


class _XzDecoder:
    def __init__(self) -> None:
        self._decoder = lzma.LZMADecompressor(lzma.FORMAT_XZ, memlimit=MOST_MEMORY)

    def decode(self, data: bytes, most_bytes: int) -> bytes:
        return self._decoder.decompress(data, most_bytes)

    @property
    def needs_input(self) -> bool:
        return self._decoder.needs_input

    @property
    def is_at_end_of_stream(self) -> bool:
        return self._decoder.eof

    @property
    def input_after_stream(self) -> bytes:
        return self._decoder.unused_data


class _GzipDecoder:
    def __init__(self) -> None:
        self._decoder = zlib.decompressobj(GZIP_HEADER)
        self._has_filled_output = False

    def decode(self, data: bytes, most_bytes: int) -> bytes:
        decoded = self._decoder.decompress(self._decoder.unconsumed_tail + data, most_bytes)
        self._has_filled_output = len(decoded) == most_bytes
        return decoded

    @property
    def needs_input(self) -> bool:
        # It may have more output, although it has read all of its input.
        return not self._decoder.unconsumed_tail and not self._has_filled_output

    @property
    def is_at_end_of_stream(self) -> bool:
        return self._decoder.eof

    @property
    def input_after_stream(self) -> bytes:
        return self._decoder.unused_data


class _MultiStreamReader:
    """Decompresses a file of one or more streams, each of which may be followed by zeros."""

    def __init__(self, file: io.FileIO, make_decoder: Callable[[], _Decoder]) -> None:
        self._file = file
        self._make_decoder = make_decoder
        self._decoder = make_decoder()
        self._pending_input = b""
        """Data that was read for the next stream."""

    def read(self, size: int, /) -> bytes:
        """Return up to `size` decompressed bytes, or none after the last stream. Raises EOFError if the file is cut off."""
        while True:
            if self._decoder.is_at_end_of_stream and not self._start_next_stream():
                return b""
            if self._decoder.needs_input and not self._pending_input:
                self._pending_input = self._file.read(CHUNK_BYTES) or b""
                if not self._pending_input:
                    raise EOFError("it is truncated")
            compressed = self._pending_input
            self._pending_input = b""
            if data := self._decoder.decode(compressed, size):
                return data

    def _start_next_stream(self) -> bool:
        """Skip the zeros after a stream, and start a decoder for the next one. Return False if the file has no more."""
        self._pending_input = self._decoder.input_after_stream.lstrip(b"\0")
        while not self._pending_input:
            piece = self._file.read(CHUNK_BYTES)
            if not piece:
                return False
            self._pending_input = piece.lstrip(b"\0")
        self._decoder = self._make_decoder()
        return True
