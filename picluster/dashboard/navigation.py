"""The visible page, the selected node and the filter, and how keys change them. Pure.

The dashboard itself uses few keys, and only the letter `q`; all others go to the `Operator`.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import dataclass, replace


class Page(enum.Enum):
    OVERVIEW = "overview"
    NODE = "node"
    """All details of the selected node or row."""
    PROBLEMS = "problems"
    LINKS = "links"
    """The table of all nodes, the quorum, and the links."""
    HELP = "help"


def row_key(name: str) -> str:
    """How a selection names a row of the table of services, since a service and a node may have the same name."""
    return f"row:{name}"


@dataclass(frozen=True, slots=True)
class Navigation:
    page: Page = Page.OVERVIEW
    chosen: str = ""
    """The selected node, or the `row_key` of a service, to which the keys apply; empty if there is none."""
    filter: str = ""
    """Words that a node must have to be shown."""
    typing: bool = False
    """Whether the user types the filter."""

    def pressed(self, key: str, names: Sequence[str]) -> Navigation | None:
        """The navigation after this key, with these rows and nodes visible; None if it does not handle the key."""
        if self.typing:
            return self._typed(key)
        if key in {"up", "down", "home", "end"} and self.page is not Page.HELP:
            return replace(self, chosen=self._next(key, names))
        match key:
            case "?":
                return self._turned(Page.HELP)
            case "!":
                return self._turned(Page.PROBLEMS)
            case "tab":
                return self._turned(Page.LINKS)
            case "enter":
                return replace(self, page=Page.NODE, chosen=self.chosen or names[0]) if names else self
            case "/":
                return replace(self, page=Page.OVERVIEW, typing=True)
            case "escape":
                return self._back()
        return None

    def _turned(self, page: Page) -> Navigation:
        """Open that page, or close it."""
        return replace(self, page=Page.OVERVIEW if self.page is page else page)

    def _back(self) -> Navigation:
        """Close the page, otherwise clear the filter, otherwise the selection."""
        if self.page is not Page.OVERVIEW:
            return replace(self, page=Page.OVERVIEW)
        return replace(self, filter="") if self.filter else replace(self, chosen="")

    def _next(self, key: str, names: Sequence[str]) -> str:
        if not names:
            return ""
        if self.chosen not in names:
            return names[-1 if key in {"up", "end"} else 0]
        index = {"home": 0, "end": len(names) - 1, "up": names.index(self.chosen) - 1}.get(key, names.index(self.chosen) + 1)
        return names[max(0, min(len(names) - 1, index))]

    def _typed(self, key: str) -> Navigation:
        match key:
            case "enter" | "tab" | "up" | "down":
                return replace(self, typing=False)
            case "escape":
                return replace(self, typing=False, filter="")
            case "backspace":
                return replace(self, filter=self.filter[:-1])
            case "space":
                return replace(self, filter=f"{self.filter} ")
        return replace(self, filter=self.filter + key) if len(key) == 1 else self
