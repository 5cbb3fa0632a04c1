"""The inputs of a job, written as for GNU parallel: `::: *.mov`, `:::: FILE`, and `:::+` or `::::+` to read two in step."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import reduce

from picluster.core.frozen import frozen_dataclass

MARKS = (":::", ":::+", "::::", "::::+")


@frozen_dataclass
class Source:
    """One list of inputs, such as those after one `:::`."""

    values: tuple[str, ...]
    in_step: bool = False
    """Whether its values go with those of the source before, one by one, instead of with each of them."""


@frozen_dataclass
class Task:
    """What GNU parallel gets to do, in the directory `here`."""

    here: str
    template: Sequence[str]
    sources: Sequence[Source]
    count: int
    """The number of the task's pieces."""
    options: Sequence[str] = ()
    also: Sequence[str] = ()
    """Files that every piece needs."""


def split_command_and_sources(
    arguments: Sequence[str], read_inputs: Callable[[str], Sequence[str]]
) -> tuple[list[str], list[Source]]:
    """Split a command line at `:::` and its variants, and return the command and its sources of inputs.

    `read_inputs` returns the values in a file.
    """
    first_mark = next((position for position, argument in enumerate(arguments) if argument in MARKS), len(arguments))
    sources = []
    rest = list(arguments[first_mark:])
    while rest:
        mark = rest.pop(0)
        end = next((position for position, argument in enumerate(rest) if argument in MARKS), len(rest))
        values = rest[:end]
        rest = rest[end:]
        if mark.startswith("::::"):
            sources += [Source(tuple(read_inputs(file)), mark.endswith("+")) for file in values]
        else:
            sources.append(Source(tuple(values), mark.endswith("+")))
    return list(arguments[:first_mark]), sources


def count_pieces(sources: Sequence[Source], *, in_step: bool = False, at_once: int = 1) -> int:
    """Return how many pieces the sources make. `in_step` stands for `--link`, and `at_once` for `--max-args`."""
    if in_step:
        return -(-max((len(source.values) for source in sources), default=0) // at_once)
    group_sizes: list[int] = []
    for source in sources:
        if source.in_step and group_sizes:
            group_sizes[-1] = min(group_sizes[-1], len(source.values))
        else:
            group_sizes.append(len(source.values))
    return -(-reduce(int.__mul__, group_sizes, 1 if group_sizes else 0) // at_once)
