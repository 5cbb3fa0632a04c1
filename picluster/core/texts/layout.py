"""The shapes that all commands share: tables, wrapped sentences, and the steps that are left for the owner.

They need no library, so that `ps` and `doctor` start quickly on a Pi.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from unicodedata import combining, east_asian_width

GAP = "  "
RANKS = {"!": 1, "✗": 2}
MARGIN = re.compile(r" *(?:(?:[✓✗!·?→]|\d+\.) +)?")
"""What stands before the first word: the indentation, and a sign or the number of a step."""
COMMAND = re.compile(
    r"(?:^|(?<=: )|(?<=  )|(?<=\b[Rr]un )|(?<=\b[Ss]ee ))(?:picluster|sudo|docker|ssh\S*|chmod|apt) "
    r"(?!(?:on|no|is|has|can|cannot|does|asks|wants|needs|builds|waits) |\S+: )"
)
"""The beginning of a command. A sentence about the program is none, nor is the prefix of an error."""
END_OF_COMMAND = re.compile(r"(?<=\w\.) (?=[A-Z])|(?<=\w,) (?=or |and |then\b)|  |$")
WORD = re.compile(r"`[^`]*`\S*|\S*\d (?:m?s|min|h|[kMG]B)\b\S*|\S+")
"""Text in backticks stays together, and so does a number with its unit."""


def count_cells(text: str) -> int:
    """Return how many columns of a terminal the text takes."""
    if text.isascii():
        return len(text)
    return sum(2 if east_asian_width(letter) in "WF" else 1 for letter in text if not combining(letter))


def format_table(rows: Iterable[Sequence[str]], *, right: Collection[int] = (), indent: str = "") -> list[str]:
    """Return a line for each row. `right` has the numbers of the columns that are aligned to the right.

    A column that is empty in all rows takes no room. The last cell of a shorter row spans the remaining columns.
    """
    table = list(rows)
    widths = [0] * max(map(len, table), default=0)
    for row in table:
        for column, cell in enumerate(row if len(row) == len(widths) else row[:-1]):
            widths[column] = max(widths[column], count_cells(cell))

    def pad(column: int, cell: str) -> str:
        blanks = " " * (widths[column] - count_cells(cell))
        return blanks + cell if column in right else cell + blanks

    return [(indent + GAP.join(filter(None, map(pad, range(len(row)), row)))).rstrip() for row in table]


def join_paragraphs(lines: Iterable[str]) -> list[str]:
    """Join each line with the indented lines that continue it."""
    paragraphs: list[str] = []
    for line in lines:
        if paragraphs and line.startswith(" "):
            paragraphs[-1] += f"\n{line}"
        else:
            paragraphs.append(line)
    return paragraphs


def put_problems_last(lines: Iterable[str]) -> list[str]:
    """Move warnings and then failures to the end, where they stay on the screen. Their indented lines move along."""
    paragraphs = sorted(join_paragraphs(lines), key=lambda paragraph: RANKS.get(paragraph[:1], 0))
    return [line for paragraph in paragraphs for line in paragraph.split("\n")]


def format_next_steps(steps: Iterable[str]) -> list[str]:
    """Return the last lines of a command. A step may have further lines, and several steps are numbered."""
    distinct = list(dict.fromkeys(filter(None, steps)))
    if len(distinct) == 1:
        return f"Next: {distinct[0]}".replace("\n", "\n      ").splitlines()
    numbered = (f"  {number}. {step}".replace("\n", "\n     ") for number, step in enumerate(distinct, 1))
    return "\n".join(["Next:", *numbered]).splitlines() if distinct else []


def wrap_text(text: str, columns: int) -> str:
    """Break long lines between words, and indent what follows.

    Commands stay whole, so that they can be copied. So do the lines of a program's log, which begin with `|`.
    """
    return "\n".join(part for line in text.split("\n") for part in _wrap_line(line, columns))


def pad_command(line: str, columns: int) -> str:
    """Add blanks so that the terminal breaks a long command between its words.

    It stays one line, since shells differ in how a line is continued. With quotes or escapes, blanks may matter, so none are
    added.
    """
    if re.search(r"""['"\\\n]""", line):
        return line
    padded = ""
    for piece in re.findall(r" +|[^ ]+", line):
        room = -count_cells(padded) % columns
        padded += " " * room + piece if room < count_cells(piece) <= columns else piece
    return padded


def _wrap_line(line: str, columns: int) -> Iterator[str]:
    if count_cells(line) <= columns or line.lstrip().startswith("|"):
        yield line
        return
    body = MARGIN.sub("", line, count=1)
    margin = line.removesuffix(body)
    indent = " " * len(margin) if margin.strip() else margin + GAP
    current = margin
    for blanks, word in _split_into_words(body):
        if blanks and count_cells(current + blanks + word) > columns:
            yield current
            current = indent + word
        else:
            current += blanks + word
    yield current + body.removeprefix(body.rstrip())  # a question ends with a blank


def _split_into_words(text: str) -> Iterator[tuple[str, str]]:
    """Yield each piece that must not be broken, after the blanks before it."""
    position = 0
    while word := WORD.search(text, position):
        command_end = END_OF_COMMAND.search(text, word.end()) if COMMAND.match(text, word.start()) else None
        end = command_end.start() if command_end else word.end()
        piece = text[word.start() : end].rstrip()
        yield text[position : word.start()], piece
        position = word.start() + len(piece)
