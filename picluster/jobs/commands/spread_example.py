"""`picluster spread --example`: a picture of the Mandelbrot set, computed by one node, by more, and by all."""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterator, Sequence
from importlib import resources
from pathlib import Path

from picluster.core.texts.amounts import duration
from picluster.jobs.remote.mandelbrot import ROWS

COMMAND = ("python3", "mandelbrot.py", "{}")
PLOT = """\
<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 480 360" font-family="sans-serif" font-size="14">
<rect width="480" height="360" fill="#fff"/>
<text x="60" y="28" font-size="16">Mandelbrot set: times as fast as one node</text>
<path d="M60 50V310H450" fill="none" stroke="#777"/>
{labels}
<path d="M{ideal}" fill="none" stroke="#bbb" stroke-dasharray="4 4"/>
<path d="M{line}" fill="none" stroke="#3b82d6" stroke-width="2"/>
{points}
</svg>
"""


def first_rows(width: int) -> list[str]:
    """The pieces: each begins at one of these rows."""
    return [str(row) for row in range(0, width * 9 // 16, ROWS)]


def stages(nodes: Sequence[str]) -> Iterator[Sequence[str]]:
    """One node, twice as many, and so on; at last all."""
    count = 1
    while count < len(nodes):
        yield nodes[:count]
        count *= 2
    yield nodes


def make_pictures(
    place: Path, width: int, nodes: Sequence[str], compute: Callable[[Sequence[str]], float | None]
) -> list[str]:
    """Compute it with each number of nodes; `compute` returns the seconds, or None after a failure. Returns the result as
    lines."""
    place.mkdir(exist_ok=True)
    program = resources.files("picluster.jobs.remote").joinpath("mandelbrot.py").read_bytes()
    (place / "mandelbrot.py").write_bytes(program)
    taken: list[tuple[int, float]] = []
    for some in stages(nodes):
        took_s = compute(some)
        if took_s is None:
            return []
        taken.append((len(some), took_s))
    files = [place / f"{row}.rows" for row in first_rows(width)]
    (place / "mandelbrot.png").write_bytes(png(width, b"".join(file.read_bytes() for file in files)))
    for file in files:
        file.unlink()
    speeds = [(count, taken[0][1] / took_s) for count, took_s in taken]
    (place / "speed-up.svg").write_text(plot(speeds), encoding="utf-8")
    lines = [
        f"{count:>3} {'node ' if count == 1 else 'nodes'}  {duration(took_s):>6}  {'█' * round(4 * speed)} {speed:.1f}"
        for (count, took_s), (_, speed) in zip(taken, speeds, strict=True)
    ]
    return [*lines, f"{place.name}/mandelbrot.png is the picture, {place.name}/speed-up.svg the plot"]


def png(width: int, rows: bytes) -> bytes:
    """A file of 8 bits for each colour (W3C, Portable Network Graphics, section 5)."""
    header = struct.pack("!IIBBBBB", width, width * 9 // 16, 8, 2, 0, 0, 0)
    chunks = ((b"IHDR", header), (b"IDAT", zlib.compress(rows)), (b"IEND", b""))
    written = (
        struct.pack("!I", len(data)) + kind + data + struct.pack("!I", zlib.crc32(kind + data)) for kind, data in chunks
    )
    return b"\x89PNG\r\n\x1a\n" + b"".join(written)


def plot(speeds: Sequence[tuple[int, float]]) -> str:
    """The speed by the number of nodes, beside what would be ideal."""
    most = max(2, speeds[-1][0])

    def place(count: float, speed: float) -> tuple[float, float]:
        return round(60 + 380 * count / most, 1), round(310 - 250 * speed / most, 1)

    at = [place(count, speed) for count, speed in speeds]
    labels = [f'<text x="{place(count, 0)[0] - 4}" y="330">{count}</text>' for count, _ in speeds]
    labels += [f'<text x="30" y="{place(0, count)[1] + 5}">{count}</text>' for count, _ in speeds]
    return PLOT.format(
        labels="\n".join([*labels, '<text x="230" y="352">nodes</text>']),
        ideal="L".join(f"{x} {y}" for x, y in (place(0, 0), place(most, most))),
        line="L".join(f"{x} {y}" for x, y in at),
        points="\n".join(f'<circle cx="{x}" cy="{y}" r="4" fill="#3b82d6"/>' for x, y in at),
    )
