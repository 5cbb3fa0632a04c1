"""The one meaning of "works", for rehearsals, updates and moves: each container that worked before works here.

Whether a container is a main or a side part plays no role. A database for which nothing waits counts like any other.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ServiceView


@frozen_dataclass
class ContainerComparison:
    """Names the containers that keep an app from working, and those that do not count."""

    broken: tuple[str, ...] = ()
    """The containers that had to work, and do not."""
    unobserved: tuple[str, ...] = ()
    """The containers that had to work, and of which nothing is known."""
    excused: tuple[str, ...] = ()
    """The containers that did not work before either."""

    @property
    def works(self) -> bool:
        """Whether every container that had to work was seen to work."""
        return not self.broken and not self.unobserved


def compare_containers(before: Mapping[str, bool], now: Mapping[str, bool]) -> ContainerComparison:
    """Return which containers of an app are broken, which are missing from `now`, and which are excused by their state
    `before`. Both arguments tell by name whether a container works.

    A container works if it runs and passes its check, or has done its work and ended. A new one has to work too. Leave one
    that was removed on purpose out of `before`.
    """
    names = list(dict.fromkeys((*before, *now)))
    excused = list_excused(before, names)
    required = [name for name in names if name not in excused]
    broken = tuple(name for name in required if name in now and not now[name])
    unobserved = tuple(name for name in required if name not in now)
    return ContainerComparison(broken, unobserved, excused)


def list_excused(before: Mapping[str, bool], containers: Iterable[str]) -> tuple[str, ...]:
    """Return those containers that need not work. If none worked before, all have to, since nothing would be proven.

    `before` tells for each container whether it worked earlier. Those that did not are excused; one without an entry counts
    as having worked.
    """
    names = tuple(containers)
    failing = tuple(name for name in names if not before.get(name, True))
    return failing if len(failing) < len(names) else ()


def observe_containers(views: Iterable[ServiceView]) -> dict[str, bool]:
    """Tell by name whether each of these services works in the cluster."""
    return {view.name: bool(view.runs_on) for view in views}
