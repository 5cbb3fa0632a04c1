"""`picluster spread --example`: a picture of the Mandelbrot set, computed by one node, by more, and by all."""

from __future__ import annotations

import struct
import zlib
from collections.abc import Callable, Iterator, Sequence
from importlib import resources
from pathlib import Path

from picluster.core.texts.amounts import format_duration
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


def list_first_rows(width: int) -> list[str]:
    """Return the job's inputs: the number of the row at which each piece of the picture begins."""
    return [str(row) for row in range(0, width * 9 // 16, ROWS)]


def list_node_subsets(nodes: Sequence[str]) -> Iterator[Sequence[str]]:
    """Yield the first node, the first two, the first four and so on, and at last all nodes."""
    count = 1
    while count < len(nodes):
        yield nodes[:count]
        count *= 2
    yield nodes


def make_pictures(
    directory: Path, width: int, nodes: Sequence[str], compute: Callable[[Sequence[str]], float | None]
) -> list[str]:
    """Render the picture with each number of nodes, and write it and a plot of the speed-up into the directory. The picture
    is `width` pixels wide, and 9/16 of that high.

    `compute` returns the seconds that the given nodes took, or None after a failure. Return the lines of the report, or no
    lines after a failure.
    """
    directory.mkdir(exist_ok=True)
    program = resources.files("picluster.jobs.remote").joinpath("mandelbrot.py").read_bytes()
    (directory / "mandelbrot.py").write_bytes(program)
    timings: list[tuple[int, float]] = []
    for subset in list_node_subsets(nodes):
        took_s = compute(subset)
        if took_s is None:
            return []
        timings.append((len(subset), took_s))
    files = [directory / f"{row}.rows" for row in list_first_rows(width)]
    (directory / "mandelbrot.png").write_bytes(encode_png(width, b"".join(file.read_bytes() for file in files)))
    for file in files:
        file.unlink()
    speeds = [(count, timings[0][1] / took_s) for count, took_s in timings]
    (directory / "speed-up.svg").write_text(plot_speed_up(speeds), encoding="utf-8")
    lines = [
        f"{count:>3} {'node ' if count == 1 else 'nodes'}  {format_duration(took_s):>6}  "
        f"{'█' * round(4 * speed)} {speed:.1f}"
        for (count, took_s), (_, speed) in zip(timings, speeds, strict=True)
    ]
    return [*lines, f"{directory.name}/mandelbrot.png is the picture, {directory.name}/speed-up.svg the plot"]


def encode_png(width: int, rows: bytes) -> bytes:
    """Return a 16:9 PNG file of these rows, with 8 bits for each colour (W3C, Portable Network Graphics, section 5)."""
    header = struct.pack("!IIBBBBB", width, width * 9 // 16, 8, 2, 0, 0, 0)
    chunks = ((b"IHDR", header), (b"IDAT", zlib.compress(rows)), (b"IEND", b""))
    encoded_chunks = (
        struct.pack("!I", len(data)) + kind + data + struct.pack("!I", zlib.crc32(kind + data)) for kind, data in chunks
    )
    return b"\x89PNG\r\n\x1a\n" + b"".join(encoded_chunks)


def plot_speed_up(speeds: Sequence[tuple[int, float]]) -> str:
    """Return an SVG plot of the speed by the number of nodes, beside the ideal line. `speeds` are pairs of a number of nodes
    and its speed-up, with the most nodes last."""
    axis_max = max(2, speeds[-1][0])

    def to_svg_coordinates(count: float, speed: float) -> tuple[float, float]:
        return round(60 + 380 * count / axis_max, 1), round(310 - 250 * speed / axis_max, 1)

    points = [to_svg_coordinates(count, speed) for count, speed in speeds]
    labels = [f'<text x="{to_svg_coordinates(count, 0)[0] - 4}" y="330">{count}</text>' for count, _ in speeds]
    labels += [f'<text x="30" y="{to_svg_coordinates(0, count)[1] + 5}">{count}</text>' for count, _ in speeds]
    return PLOT.format(
        labels="\n".join([*labels, '<text x="230" y="352">nodes</text>']),
        ideal="L".join(f"{x} {y}" for x, y in (to_svg_coordinates(0, 0), to_svg_coordinates(axis_max, axis_max))),
        line="L".join(f"{x} {y}" for x, y in points),
        points="\n".join(f'<circle cx="{x}" cy="{y}" r="4" fill="#3b82d6"/>' for x, y in points),
    )
