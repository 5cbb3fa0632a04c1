"""The visible page, the selected node and the filter, and how keys change them. Pure.

The dashboard itself uses few keys, and only the letters `q`, `C` and `M`; all others go to the `Operator`.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import replace

from picluster.core.console.recent_history import APP_CPU, APP_MEMORY, Measure
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ServiceView

HELP_SECTIONS = ("keys", "lamps", "columns")
ORDERS = {"C": APP_CPU, "M": APP_MEMORY}
"""The keys that sort the services, as in k9s."""


class Page(enum.Enum):
    OVERVIEW = "overview"
    NODE = "node"
    """All details of the selected node or row."""
    PROBLEMS = "problems"
    LINKS = "links"
    """The table of all nodes, the quorum, and the links."""
    HELP = "help"


def row_key(name: str) -> str:
    """Return the key by which a service's row is selected. It has a prefix, since a node may have the same name."""
    return f"row:{name}"


@frozen_dataclass
class Navigation:
    """The visible page, the selection and the filter of the dashboard."""

    page: Page = Page.OVERVIEW
    chosen: str = ""
    """The selected node, or the `row_key` of a service, to which the keys apply; empty if there is none."""
    filter: str = ""
    """Words that a node must have to be shown."""
    typing: bool = False
    """Whether the user types the filter."""
    help_section: str = HELP_SECTIONS[0]
    """The section with which the help page begins if it does not fit the screen."""
    order: Measure[ServiceView] | None = None

    def handle_key(self, key: str, names: Sequence[str]) -> Navigation | None:
        """Return the navigation after this key, or None if it is no navigation key. `names` are the selectable rows and
        nodes."""
        if self.typing:
            return self._edit_filter(key)
        if key in {"up", "down", "home", "end"}:
            if self.page is Page.HELP:
                return replace(self, help_section=_move_selection(self.help_section, key, HELP_SECTIONS))
            return replace(self, chosen=_move_selection(self.chosen, key, names))
        match key:
            case "?":
                return self._toggle_page(Page.HELP)
            case "!":
                return self._toggle_page(Page.PROBLEMS)
            case "tab":
                return self._toggle_page(Page.LINKS)
            case "enter":
                return replace(self, page=Page.NODE, chosen=self.chosen or names[0]) if names else self
            case "C" | "M":
                return replace(self, page=Page.OVERVIEW, order=None if self.order is ORDERS[key] else ORDERS[key])
            case "/":
                return replace(self, page=Page.OVERVIEW, typing=True)
            case "escape":
                return self._go_back()
        return None

    def _toggle_page(self, page: Page) -> Navigation:
        """Return the navigation with this page open, or back at the overview if the page was open already."""
        return replace(self, page=Page.OVERVIEW if self.page is page else page, help_section=HELP_SECTIONS[0])

    def _go_back(self) -> Navigation:
        """Return the navigation after Esc, which closes the page, or else clears the filter, or else the selection."""
        if self.page is not Page.OVERVIEW:
            return replace(self, page=Page.OVERVIEW)
        return replace(self, filter="") if self.filter else replace(self, chosen="")

    def _edit_filter(self, key: str) -> Navigation:
        """Return the navigation after a key while the filter is typed. Enter keeps the filter, and Esc clears it."""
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


def _move_selection(chosen: str, key: str, names: Sequence[str]) -> str:
    """Return the name that is selected after the key up, down, home or end; empty if there are no names."""
    if not names:
        return ""
    if chosen not in names:
        return names[-1 if key in {"up", "end"} else 0]
    index = {"home": 0, "end": len(names) - 1, "up": names.index(chosen) - 1}.get(key, names.index(chosen) + 1)
    return names[max(0, min(len(names) - 1, index))]
