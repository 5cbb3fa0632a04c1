"""The styles of the dashboard. Text has the terminal's foreground; colours always have a meaning.

Each colour keeps a contrast of at least 3:1 against white and against black (WCAG 2.2, success criterion 1.4.11), as it is
and as the nearest of the 256 colours of older terminals; the tests compute it. Terminals with 16 colours show their own.
"""

from __future__ import annotations

from collections.abc import Mapping

from rich.style import Style

from picluster.core.model.events import Severity
from picluster.core.model.snapshot import Health

GREEN = "#22963f"
AMBER = "#b7791f"
RED = "#e03e3e"
BLUE = "#3b82d6"
TEAL = "#14938f"
PURPLE = "#9567d8"
PINK = "#cf5b9c"

PLAIN = Style.null()
STRONG = Style(bold=True)
QUIET = Style(dim=True)
GOOD = Style(color=GREEN)
WARNING = Style(color=AMBER)
BAD = Style(color=RED, bold=True)
ALARM = Style(color=RED, bold=True, reverse=True)
NAME = Style(color=BLUE, bold=True)
"""The holder of an address: the most important information."""
HOLDER = Style(color=BLUE, bold=True, reverse=True)
"""The holder in the line of its address."""
FILLING = Style(color=BLUE)
CHOSEN = Style(bold=True, reverse=True)
"""The selected node."""
CPU_GRAPH = Style(color=TEAL)
MEMORY_GRAPH = Style(color=PURPLE)
TEMPERATURE_GRAPH = Style(color=PINK)
"""Graphs have no colour that is also a verdict. Those of the network are blue."""


SEVERITIES: Mapping[Severity, Style] = {Severity.INFO: PLAIN, Severity.WARNING: WARNING, Severity.BAD: BAD}
STATES: Mapping[Severity, Style] = {**SEVERITIES, Severity.INFO: GOOD}
"""The styles of verdicts, in which good news is green."""
BARS: Mapping[Severity, Style] = {
    severity: Style(color=colour, reverse=True)
    for severity, colour in ((Severity.INFO, GREEN), (Severity.WARNING, AMBER), (Severity.BAD, RED))
}
HEALTH: Mapping[Health, Style] = {
    Health.HEALTHY: Style(color=GREEN, bold=True),
    Health.DEGRADED: Style(color=AMBER, bold=True),
    Health.DOWN: ALARM,
}
