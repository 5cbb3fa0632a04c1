"""Shows the last log lines of a service that does not start, as soon as it is seen to exit."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from picluster.core.conditions.reasons import Code
from picluster.core.conditions.services import NODE_FAULTS
from picluster.core.model.snapshot import ServiceNodeView, ServiceView
from picluster.core.texts.app_rows import name_container
from picluster.core.texts.services import describe_place


class FailedStarts:
    def __init__(self, fetch_lines: Callable[[str, str], Sequence[str]], show: Callable[[str], None]) -> None:
        """`fetch_lines` gets a node and a unit."""
        self._fetch_lines = fetch_lines
        self._show = show
        self._shown: dict[str, Sequence[str]] = {}

    def watch(self, view: ServiceView) -> None:
        """Call this during a wait, which lasts for minutes if the service's exits may be due to its database."""
        exits = [report for report in view.nodes if report.find_reason(Code.ENDS_EARLY)]
        if exits and view.name not in self._shown:
            self._show_lines(view, exits, f"! {view.name} {describe_place(view)}. Its last lines:")

    def report(self, views: Iterable[ServiceView], *, advises: bool = True) -> None:
        """Call this after the result of a start has been printed."""
        views = list(views)
        blocked_apps = {view.app for view in views for report in view.nodes if report.find_reason(*NODE_FAULTS)}
        for view in views:
            failures = [report for report in view.nodes if report.state.is_trouble or report.find_reason(Code.ENDS_EARLY)]
            if failures and not view.runs_on and not view.stopped:
                self._show_lines(view, failures, f"The last lines of {view.name}:")
                if advises and view.app and view.app not in blocked_apps:
                    self._show(advise_on_repair(view.app, view.name))

    def _show_lines(self, view: ServiceView, reports: Sequence[ServiceNodeView], heading: str) -> None:
        lines = self._fetch_lines(min(reports, key=lambda report: report.for_s).node, view.unit)
        if lines and lines != self._shown.get(view.name):
            self._show("\n".join([heading, *(f"| {line}" for line in lines)]))
        self._shown[view.name] = lines


class LastLines:
    """Adds the last line of each service that keeps exiting to the text of a progress display."""

    def __init__(self, fetch_lines: Callable[[str, str], Sequence[str]]) -> None:
        self._fetch_lines = fetch_lines
        self._lines: dict[str, Sequence[str]] = {}
        self._exiting: list[str] = []

    def watch(self, view: ServiceView) -> None:
        if exits := [report for report in view.nodes if report.find_reason(Code.ENDS_EARLY, Code.KEEPS_CRASHING)]:
            self._exiting.append(view.name)
            if view.name not in self._lines:
                self._lines[view.name] = self._fetch_lines(exits[0].node, view.unit)[-1:]

    def add_to(self, text: str) -> str:
        """Only the services that were watched since the last call count."""
        notes = [f"{name} exited after: {line}" for name in self._exiting for line in self._lines[name]]
        self._exiting.clear()
        return "; ".join([text, *notes])


def advise_on_repair(app: str, service: str) -> str:
    name = name_container(app, service)
    return (
        f"To change a file: picluster edit {name} PATH\n"
        f"To get a shell on its data: picluster services run --entrypoint sh {name}\n"
        f"To start it on a fresh layer: picluster up --force-recreate {name}"
    )
