"""The panel of floating addresses: holder, since when, what is left of the lease, and the last move.

The bar of the lease empties, and every renewal fills it. The number beside it is the lease's full length, since the
remaining time changes too fast to read.
"""

from __future__ import annotations

from rich.cells import cell_len

from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import ALARM, BAD, FILLING, HOLDER, PLAIN, QUIET, STRONG, WARNING
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, MoveView
from picluster.core.texts.amounts import duration, milliseconds
from picluster.core.texts.moves import describe_cause

BAR_CELLS = 8
LEASE_CELLS = BAR_CELLS + 8
HELD_CELLS = 13
EARLIER_AT_MOST = 3
"""How many moves before the last one are shown."""
NOBODY = "nobody answers"


def bar(share: float, frame: Frame, cells: int = BAR_CELLS) -> tuple[Piece, Piece]:
    """A share from 0 to 1 as a bar of so many cells, with the finest steps of the glyphs."""
    steps = frame.glyphs.bar
    finest = len(steps) - 1
    filled = round(max(0.0, min(1.0, share)) * cells * finest)
    whole, part = divmod(filled, finest)
    full = steps[-1] * whole + (steps[part] if part else "")
    return (full, FILLING), (steps[0] * (cells - cell_len(full)), QUIET)


def last_move(move: MoveView, frame: Frame) -> list[Piece]:
    """`pi1 → pi3 · pi1 fell silent · 148 ms · 2 min ago`."""
    dot = (f" {frame.glyphs.dot} ", QUIET)
    way = f"{move.previous} {frame.glyphs.arrow} {move.holder}" if move.previous else f"{frame.glyphs.arrow} {move.holder}"
    outage = [(milliseconds(move.outage_ms), STRONG), dot] if move.outage_ms > 0 else []
    return [(way, PLAIN), dot, (describe_cause(move), PLAIN), dot, *outage, (f"{duration(move.ago_s)} ago", QUIET)]


def _first_line(floating: FloatingView, widths: tuple[int, int, int], frame: Frame) -> Line:
    name, address, holder = widths
    glyphs = frame.glyphs
    start = [(frame.fit(floating.name, name) + "  ", STRONG), (frame.fit(floating.address, address) + "  ", PLAIN)]
    if floating.holder is None:
        return frame.row(*start, (f"{glyphs.bad} {NOBODY} ", ALARM))
    name_of_holder = frame.fit(floating.holder, holder)
    space = " " * (2 + len(name_of_holder) - len(name_of_holder.rstrip()))
    pieces = [*start, (f"{glyphs.arrow} ", QUIET), (name_of_holder.rstrip(), HOLDER), (space, PLAIN)]
    used = name + address + holder + 8
    if used + HELD_CELLS <= frame.inner and floating.held_for_s is not None:
        pieces.append((frame.fit(f"for {duration(floating.held_for_s)}", HELD_CELLS - 2) + "  ", PLAIN))
        used += HELD_CELLS
    if floating.lease_ms > 0 and used + LEASE_CELLS <= frame.inner:
        pieces.append(("lease ", QUIET) if used + LEASE_CELLS + 6 <= frame.inner else ("", PLAIN))
        pieces += bar(floating.lease_left_ms / floating.lease_ms, frame)
        pieces.append((frame.fit(milliseconds(floating.lease_ms), LEASE_CELLS - BAR_CELLS, "right"), QUIET))
    return frame.row(*pieces)


def _widths(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, int, int]:
    """Cells for name, address and holder: what they need, up to a share of the line."""

    def cells(texts: list[str], share: float) -> int:
        return min(max(map(cell_len, texts), default=0), int(frame.inner * share))

    names = [floating.name for floating in snapshot.addresses]
    addresses = [floating.address for floating in snapshot.addresses]
    holders = [floating.holder or "" for floating in snapshot.addresses]
    return cells(names, 0.2), cells(addresses, 0.36), cells(holders, 0.2)


def _second_line(floating: FloatingView, indent: int, frame: Frame) -> Line:
    pieces: list[Piece] = [(" " * indent, PLAIN)]
    if floating.last_move is None:
        candidates = ", ".join(floating.candidates) or "no node"
        pieces.append((f"{candidates} may hold it", QUIET))
        return frame.row(*pieces)
    if floating.holder is None:
        pieces.append(("last: ", BAD))
    return frame.row(*pieces, *last_move(floating.last_move, frame))


def _below(floating: FloatingView, indent: int, frame: Frame) -> list[Line]:
    """The last move of the address, then the earlier ones, the latest first."""
    earlier = frame.past.earlier(floating)
    history = [frame.row((" " * indent, PLAIN), *last_move(move, frame)) for move in earlier]
    return [_second_line(floating, indent, frame), *history]


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    addresses = snapshot.addresses
    if not addresses:
        return [frame.rule("floating addresses"), frame.row(("the inventory names none", QUIET))][:height]
    widths = _widths(snapshot, frame)
    lines = [frame.rule("floating addresses")] if height > min(len(addresses), 3) else []
    spare = height - len(lines) - len(addresses)
    shown = addresses if spare >= 0 else addresses[: height - len(lines) - 1]
    below = max(0, spare) // len(addresses)
    for floating in shown:
        lines += [_first_line(floating, widths, frame), *_below(floating, widths[0] + 2, frame)[:below]]
    if len(shown) < len(addresses):
        lines.append(_hidden(addresses[len(shown) :], frame))
    return lines[:height]


def _hidden(rest: tuple[FloatingView, ...], frame: Frame) -> Line:
    orphans = sum(floating.holder is None for floating in rest)
    text = f"{len(rest)} more, " + (f"{orphans} of them held by nobody" if orphans else "all held")
    return frame.row((text, WARNING if orphans else QUIET))


def _heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    number = max(1, len(snapshot.addresses))
    longest = max((len(frame.past.earlier(floating)) for floating in snapshot.addresses), default=0)
    everything = 1 + (2 + min(longest, EARLIER_AT_MOST)) * number
    return min(number, 3), 1 + number, 1 + number, 1 + number, 1 + 2 * number, everything


def _listed(snapshot: ClusterSnapshot, frame: Frame) -> list[Line]:
    used = {service.address for service in snapshot.services}
    text = ", ".join(f"{floating.name} {floating.address}" for floating in snapshot.addresses if floating.name in used)
    texts = frame.wrap(text, max(8, frame.inner - 11)) if text else []
    return [
        frame.row((frame.fit("" if number else "addresses", 11), STRONG), (text, PLAIN)) for number, text in enumerate(texts)
    ]


PANEL = Panel(_draw, _heights)
OF_SERVICES = Panel(
    lambda snapshot, frame, height: _listed(snapshot, frame)[:height],
    lambda snapshot, frame: (len(_listed(snapshot, frame)),),
)
"""The addresses of services in a line or two: their table has no room for them in a narrow terminal."""
