"""The panel of floating addresses: holder, since when, and the last moves."""

from __future__ import annotations

from rich.cells import cell_len

from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import ALARM, BAD, HOLDER, PLAIN, QUIET, STRONG, WARNING
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, MoveView
from picluster.core.texts.amounts import format_duration
from picluster.core.texts.services import describe_cause, format_outage, measure_move_ms

HELD_CELLS = 13
MAX_EARLIER_MOVES = 3
"""How many moves before the last one are shown."""
NOBODY = "on no Pi"


def format_move(move: MoveView, frame: Frame) -> list[Piece]:
    """Return a move of an address as styled text, such as `pi1 → pi3 · pi1 fell silent · 148 ms · 2 min ago`."""
    dot = (f" {frame.glyphs.dot} ", QUIET)
    direction = (
        f"{move.previous} {frame.glyphs.arrow} {move.holder}" if move.previous else f"{frame.glyphs.arrow} {move.holder}"
    )
    outage = [(format_outage(gap_ms), STRONG), dot] if (gap_ms := measure_move_ms(move)) else []
    return [
        (direction, PLAIN),
        dot,
        (describe_cause(move), PLAIN),
        dot,
        *outage,
        (f"{format_duration(move.ago_s)} ago", QUIET),
    ]


def _draw_holder_line(floating: FloatingView, widths: tuple[int, int, int], frame: Frame) -> Line:
    """Return an address's main line: its name, IP address and holder, and if it fits, the time held.

    Without a holder, an alarm follows the IP address.
    """
    name_width, address_width, holder_width = widths
    glyphs = frame.glyphs
    start = [
        (frame.fit(floating.name, name_width) + "  ", STRONG),
        (frame.fit(floating.address, address_width) + "  ", PLAIN),
    ]
    if floating.holder is None:
        return frame.draw_row(*start, (f"{glyphs.bad} {NOBODY} ", ALARM))
    name_of_holder = frame.fit(floating.holder, holder_width)
    space = " " * (2 + len(name_of_holder) - len(name_of_holder.rstrip()))
    pieces = [*start, (f"{glyphs.arrow} ", QUIET), (name_of_holder.rstrip(), HOLDER), (space, PLAIN)]
    used_width = name_width + address_width + holder_width + 8
    if used_width + HELD_CELLS <= frame.inner_width and floating.held_for_s is not None:
        pieces.append((frame.fit(f"for {format_duration(floating.held_for_s)}", HELD_CELLS - 2) + "  ", PLAIN))
    return frame.draw_row(*pieces)


def _measure_columns(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, int, int]:
    """Return the widths of the columns for name, address and holder: what each needs, up to a share of the line."""

    def measure_column(texts: list[str], share: float) -> int:
        """Return the width of the longest text, limited to this share of the line."""
        return min(max(map(cell_len, texts), default=0), int(frame.inner_width * share))

    names = [floating.name for floating in snapshot.addresses]
    addresses = [floating.address for floating in snapshot.addresses]
    holders = [floating.holder or "" for floating in snapshot.addresses]
    return measure_column(names, 0.2), measure_column(addresses, 0.36), measure_column(holders, 0.2)


def _draw_last_move_line(floating: FloatingView, indent: int, frame: Frame) -> Line:
    """Return the line with the address's last move, or with the nodes that may hold it if it has not moved."""
    pieces: list[Piece] = [(" " * indent, PLAIN)]
    if floating.last_move is None:
        candidates = ", ".join(floating.candidates) or "no node"
        pieces.append((f"{candidates} may serve it", QUIET))
        return frame.draw_row(*pieces)
    if floating.holder is None:
        pieces.append(("last: ", BAD))
    return frame.draw_row(*pieces, *format_move(floating.last_move, frame))


def _draw_move_history(floating: FloatingView, indent: int, frame: Frame) -> list[Line]:
    """Return the lines below an address: its last move, then the earlier ones, the latest first."""
    earlier_moves = frame.past.list_earlier_moves(floating)
    history = [frame.draw_row((" " * indent, PLAIN), *format_move(move, frame)) for move in earlier_moves]
    return [_draw_last_move_line(floating, indent, frame), *history]


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the panel in at most `height` lines: each floating address with its holder, and its moves if there is room."""
    addresses = snapshot.addresses
    if not addresses:
        return [frame.draw_heading("floating addresses"), frame.draw_row(("none in the inventory", QUIET))][:height]
    widths = _measure_columns(snapshot, frame)
    lines = [frame.draw_heading("floating addresses")] if height > min(len(addresses), 3) else []
    spare_lines = height - len(lines) - len(addresses)
    visible_addresses = addresses if spare_lines >= 0 else addresses[: height - len(lines) - 1]
    history_height = max(0, spare_lines) // len(addresses)
    for floating in visible_addresses:
        lines += [
            _draw_holder_line(floating, widths, frame),
            *_draw_move_history(floating, widths[0] + 2, frame)[:history_height],
        ]
    if len(visible_addresses) < len(addresses):
        lines.append(_draw_hidden_count(addresses[len(visible_addresses) :], frame))
    return lines[:height]


def _draw_hidden_count(hidden_addresses: tuple[FloatingView, ...], frame: Frame) -> Line:
    """Return the line that counts the addresses that did not fit, and how many of them nobody holds."""
    unheld_count = sum(floating.holder is None for floating in hidden_addresses)
    text = f"{len(hidden_addresses)} more, " + (f"{unheld_count} on no Pi" if unheld_count else "all up")
    return frame.draw_row((text, WARNING if unheld_count else QUIET))


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the panel's useful heights in lines, from a few addresses up to all with their earlier moves."""
    address_count = max(1, len(snapshot.addresses))
    longest_history = max((len(frame.past.list_earlier_moves(floating)) for floating in snapshot.addresses), default=0)
    full_height = 1 + (2 + min(longest_history, MAX_EARLIER_MOVES)) * address_count
    return min(address_count, 3), 1 + address_count, 1 + address_count, 1 + address_count, 1 + 2 * address_count, full_height


def _draw_service_addresses(snapshot: ClusterSnapshot, frame: Frame) -> list[Line]:
    """Return wrapped lines that list the name and IP address of each floating address that a service uses."""
    used_names = {service.address for service in snapshot.services}
    text = ", ".join(f"{floating.name} {floating.address}" for floating in snapshot.addresses if floating.name in used_names)
    texts = frame.wrap(text, max(8, frame.inner_width - 11)) if text else []
    return [
        frame.draw_row((frame.fit("" if number else "addresses", 11), STRONG), (text, PLAIN))
        for number, text in enumerate(texts)
    ]


PANEL = Panel(_draw, _list_heights)
SERVICE_ADDRESSES = Panel(
    lambda snapshot, frame, height: _draw_service_addresses(snapshot, frame)[:height],
    lambda snapshot, frame: (len(_draw_service_addresses(snapshot, frame)),),
)
"""The addresses of services in a line or two: their table has no room for them in a narrow terminal."""
