"""Show the logs of an app, a service or the agents.

    picluster logs immich       show the log of an app or service, from all nodes on which it has run
    picluster logs immich -p    show the last lines before it crashed
    picluster logs              show the logs of the agents of all nodes
    picluster logs pi2 -f       follow the log of the agent on pi2

When run on a node, it shows only that node's logs. For other journal entries: `picluster run --root -- journalctl …`.
See docs/guides/logs.md.
"""

from __future__ import annotations

import platform
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from heapq import merge
from pathlib import Path

from picluster.agent.clients.cluster import ANSWER_S, Cluster
from picluster.agent.commands.agent_access import RUN_DIR, read_local_status
from picluster.agent.commands.node_inventory import NODE_INVENTORY, is_on_node
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_message
from picluster.core.console.log_lines import clean_log_line
from picluster.core.console.options import Completion, flag, word, words
from picluster.core.console.time_arguments import LogOptions
from picluster.core.model.inventory import Inventory, Node, Role
from picluster.core.model.services import Exit, pick_last_exit
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.exits import describe_last_exit
from picluster.errors import ControlError, PiclusterError
from picluster.inventory.apps import apps_of, refuse_inactive_service, services_named
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.monitoring.commands.logs import DEFAULT_LOG_LINES, show_agent_logs
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import JournalLines
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.calls import send_each
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.run_command import combine_exit_codes
from picluster.runtime.places import LOGS
from picluster.services.commands.start_stop import require_services
from picluster.services.logs.remote.reader import BEGINNING, PRESENT, Entry, Query, parse_entries, read_lines
from picluster.services.logs.requests import StreamServiceLog
from picluster.services.orders.control import list_service_nodes


class MergedLog:
    """Holds the past lines back until each node has sent its own. New lines are shown as they come."""

    def __init__(
        self, nodes: Iterable[str], query: Query, show_line: Callable[[str, str], None], show_note: Callable[[str], None]
    ) -> None:
        """Begin to wait for the past lines of these nodes. `show_line` is called with a node and its line."""
        self._query = query
        self._show_line = show_line
        self._show_note = show_note
        self._past: dict[str, list[tuple[str, Entry]]] = {node: [] for node in nodes}
        self._awaited = set(self._past)
        self._early: list[tuple[str, Entry]] = []
        """New lines that have come while another node was awaited."""
        self._beginnings: list[tuple[float, str, str, str]] = []
        self._has_answer = False

    def receive(self, node: str, line: str) -> None:
        """Handle one line of a node's log reader: note a marker, or show an entry, or hold it back while nodes are awaited.
        Any other line, such as an error message, is shown at once as a note.

        The marker `PRESENT` records that a node has answered, and ends the wait for its past lines, which may show all that
        was held back. `BEGINNING` stores where a service's record begins.
        """
        if line == PRESENT:
            self._has_answer = True
            self.end_past(node)
        elif line.startswith(f"{BEGINNING} "):
            _, time_s, service, state = line.split()
            self._beginnings.append((float(time_s), node, service, state))
        elif (entry := next(parse_entries([line]), None)) is None:
            self._show_note(f"{node}: {line}")
        elif self._awaited:
            (self._past[node] if node in self._awaited else self._early).append((node, entry))
        else:
            self._show_entry(node, entry)

    def end_past(self, node: str) -> None:
        """Stop waiting for this node's past lines. After the last node, show notes on gaps in the record, then the past
        lines in chronological order and cut to the query's number, and then the lines that have arrived since.

        The stored past lines are cleared then. A call for a node that is not awaited does nothing.
        """
        is_last = self._awaited == {node}
        self._awaited.discard(node)
        if not is_last:
            return
        past = list(merge(*self._past.values(), key=lambda pair: pair[1].time_s))
        self._past.clear()
        is_cut = 0 <= self._query.last_lines <= len(past)
        if is_cut:
            del past[: len(past) - self._query.last_lines]
        if past or not is_cut:
            for note in self._describe_record(past[0][1].time_s if is_cut else self._query.since_s, has_lines=bool(past)):
                self._show_note(note)
        for sender, entry in (*past, *self._early):
            self._show_entry(sender, entry)

    def _describe_record(self, wanted_from_s: float, *, has_lines: bool) -> Iterator[str]:
        """Yield notes on where the log begins, which lines were dropped, and whether no lines were found.

        A gap is named only if it lies within the time that the owner has asked for. That begins at the Unix time
        `wanted_from_s`. `has_lines` says whether any line was found; if not, a note says so, provided that a node has
        answered.
        """
        beginnings = sorted(self._beginnings)
        if beginnings and beginnings[0][3] != "journal":
            yield f"The oldest log entry is on {beginnings[0][1]}, from {_format_date(beginnings[0][0])}"
        for time_s, node, service, state in beginnings:
            if state == "trimmed" and time_s > wanted_from_s:
                fix = "To keep more, see picluster docs logs"
                yield f"{node} has discarded the logs of {service} from before {_format_date(time_s)}. {fix}"
            elif state == "journal" and time_s > wanted_from_s:
                yield f"{node} keeps this log in its journal, which goes back to {_format_date(time_s)}"
        if self._has_answer and not has_lines:
            yield "No matching lines on the Pis that responded"

    def _show_entry(self, node: str, entry: Entry) -> None:
        self._show_line(node, f"{_to_local_time(entry.time_s):%b %d %H:%M:%S.%f} {entry.name}: {entry.text}")


def _format_date(time_s: float) -> str:
    return f"{_to_local_time(time_s):%Y-%m-%d %H:%M:%S}"


def _to_local_time(time_s: float) -> datetime:
    return datetime.fromtimestamp(time_s)  # noqa: DTZ006  in the reader's own time zone, as for --since


CONTROLLER_HINT = "run this on the computer with the inventory"


class AppLogOptions(LogOptions):
    previous: bool = flag("-p", "--previous", help="show the lines before the last exit, from that container alone")


class LogsOptions(InventoryOption, AppLogOptions):
    names: tuple[str, ...] = words(
        "NAME",
        completes=Completion.NODES | Completion.SERVICES,
        help="an app or service, or node names for their agents' logs (default: all nodes)",
    )


class ServiceLogsOptions(InventoryOption, AppLogOptions):
    name: str = word(
        "NAME", completes=Completion.SERVICES, if_missing="which service?", help="the app or service to show logs for"
    )


class MergingWatcher(JournalLines):
    """A watcher that passes the output of the nodes through a `MergedLog`, once `log` is set."""

    log: MergedLog | None = None

    def handle_progress(self, progress: Progress) -> None:
        """Feed a node's output into the merged log, and show other progress. Tell the log when a node's stream has
        ended."""
        if self.log and progress.kind is ProgressKind.OUTPUT:
            self.log.receive(progress.node, progress.text)
            return
        super().handle_progress(progress)
        if self.log and progress.kind in (ProgressKind.ENDED, ProgressKind.FAILED):
            self.log.end_past(progress.node)

    def show_line(self, node: str, text: str) -> None:
        super().handle_progress(Progress(node, ProgressKind.OUTPUT, text))


def run(options: LogsOptions) -> int:
    """Run `picluster logs`: show the log of the named app or service, or else those of the agents. Return the exit code."""
    path, inventory = open_inventory(NODE_INVENTORY if is_on_node(options.inventory) else options.inventory)
    name = options.names[0] if len(options.names) == 1 else ""
    refuse_inactive_service(inventory, name)
    if name and inventory.node(name) is None and services_named(inventory, name):
        return _show_service_logs(path, inventory, name, options)
    if options.previous:
        raise PiclusterError("--previous needs the name of one app or service. To list them: picluster ps")
    if path != NODE_INVENTORY:
        return show_agent_logs(path, inventory, options.names, options)
    if set(options.names) - {platform.node()}:
        raise PiclusterError(
            f"specify one app or service, or none for this node's agent. For other nodes, {CONTROLLER_HINT}"
        )
    return _print_local_logs(_build_query(["picluster.service"], options))


def run_service_logs(options: ServiceLogsOptions) -> int:
    """Run `picluster services logs`: show the log of an app or service, and return the exit code."""
    path, inventory = open_inventory(NODE_INVENTORY if is_on_node(options.inventory) else options.inventory)
    return _show_service_logs(path, inventory, options.name, options)


def _show_service_logs(inventory_path: Path, inventory: Inventory, name: str, selection: AppLogOptions) -> int:
    """Print the log of an app or service from all nodes, and return the exit code.

    If the inventory is a node's own copy, only that node's lines are printed. Raises PiclusterError for an unknown name.
    """
    services = require_services(inventory, name, inventory_path)
    query = _build_query([service.unit for service in services], selection)
    if selection.previous and selection.follow:
        raise PiclusterError("--previous shows lines from the past, so it cannot be combined with --follow")
    if inventory_path == NODE_INVENTORY and selection.previous:
        ending, query = select_last_exit(read_local_status(RUN_DIR).cluster, query, name)
        if ending.node != platform.node():
            raise PiclusterError(f"those lines are on {ending.node}. Log in there, or {CONTROLLER_HINT}")
    if inventory_path == NODE_INVENTORY:
        return _print_local_logs(query)
    apps = apps_of(inventory)
    for service in services:
        if service.app in apps and apps[service.app].log_allowances_mb.get(service.name) == 0:
            show_message(f"{service.name} has no logs because its Compose file sets the logging driver to none")
    watcher = MergingWatcher(inventory.nodes)
    with open_session(inventory_path, inventory, watcher) as session:
        cluster = Cluster(session.pool, inventory)
        if not selection.previous:
            return print_merged_logs(cluster, watcher, query, name)
        ending, query = select_last_exit(cluster.fetch_snapshot(), query, name)
        nodes = [node for node in inventory.nodes if node.name == ending.node]
        return combine_exit_codes(_stream_logs(cluster, watcher, query, nodes).values())


def select_last_exit(snapshot: ClusterSnapshot, query: Query, name: str) -> tuple[Exit, Query]:
    """Announce and return the last exit among the query's units, with the query for the lines before it. Raises
    PiclusterError if there is none."""
    views = {view.name: view for view in snapshot.services if view.unit in query.units}
    if (ending := pick_last_exit(view.last_exit for view in views.values())) is None:
        raise PiclusterError(f"no Pi reports that {name} has exited. To see its whole log: picluster logs {name}")
    view = views[ending.service]
    show_message(f"{view.name} {describe_last_exit(ending, view.restarts)}")
    return ending, query._replace(units=[view.unit], until_s=ending.at_s, with_timers=False)


def print_merged_logs(cluster: Cluster, watcher: MergingWatcher, query: Query, name: str) -> int:
    """Print the lines that match the query from all nodes, merged by time, and return the exit code.

    Every member that is up is asked, since an earlier inventory may have placed the app there; a message names each silent
    one. Only the nodes that have the services count for the exit code, if they are known. The agents are asked only after
    a failure. `watcher.log` is replaced.
    """
    members = [node for node in cluster.inventory.nodes if node.role is Role.MEMBER]
    logins = cluster.pool.run_on_each(members, lambda _node, _shell: None, ANSWER_S, quietly=True)
    unreached = {name for name, login in logins.items() if not login.ok}
    cluster.skip_nodes(unreached)
    silent = unreached and unreached & _find_silent_nodes_and_holders(cluster, query)[0]
    nodes = [node for node in members if node.name not in silent]
    for node in members:
        if node.name in silent:
            advice = f"If it is on, log in to it and run: picluster logs {name}"
            show_message(f"{node.name} is not responding, so its logs are missing. {advice}")
    codes = _stream_logs(cluster, watcher, query, nodes)
    holders = _find_silent_nodes_and_holders(cluster, query)[1] if combine_exit_codes(codes.values()) else ()
    return combine_exit_codes(code for name, code in codes.items() if name in (holders or codes))


def _stream_logs(cluster: Cluster, watcher: MergingWatcher, query: Query, nodes: Sequence[Node]) -> dict[str, int | None]:
    watcher.log = MergedLog((node.name for node in nodes), query, watcher.show_line, _show_note)
    outcomes = send_each(cluster.pool, nodes, StreamServiceLog(query))
    for node in nodes:
        watcher.log.end_past(node.name)
    return {name: outcome.value for name, outcome in outcomes.items()}


def _find_silent_nodes_and_holders(cluster: Cluster, query: Query) -> tuple[set[str], set[str]]:
    """Return the names of the nodes that do not answer, and of those that have the query's services.

    Without a majority of agents nothing is known. The logs are needed most on such a day, so no node counts as silent then.
    """
    try:
        snapshot = cluster.fetch_snapshot()
    except ControlError:
        return set(), set()
    silent = {node.name for node in snapshot.nodes if node.uptime_s is None and snapshot.quorum.is_held}
    return silent, {node for view in snapshot.services if view.unit in query.units for node in list_service_nodes(view)}


def _print_local_logs(query: Query) -> int:
    """Print this node's log lines that match the query, and return 0. Raises PiclusterError if they cannot be read."""
    if not query.until_s:
        show_message(f"Showing logs from this node only. For all nodes, {CONTROLLER_HINT}")
    node = platform.node()
    log = MergedLog([node], query, lambda _node, text: print(clean_log_line(text), flush=True), _show_note)
    try:
        for batch in read_lines(query):
            for line in batch:
                log.receive(node, line)
    except BrokenPipeError:
        raise
    except OSError as error:
        raise PiclusterError(f"the log cannot be read ({error}). Try again with sudo") from error
    return 0


def _build_query(units: Sequence[str], selection: LogOptions) -> Query:
    """Return the query for the logs of these units, from the options that select lines, a start time and following. Without
    a number of lines, it asks for all since the start time, or for `DEFAULT_LOG_LINES` if there is none."""
    lines = selection.lines
    if lines is None and not selection.since:
        lines = DEFAULT_LOG_LINES
    since_s = selection.since.timestamp() if selection.since else 0.0
    count = lines if isinstance(lines, int) else -1
    return Query(LOGS, units, count, since_s, with_managers=selection.all, follows=selection.follow, asked_s=time.time())


def _show_note(text: str) -> None:
    show_message(clean_log_line(text))


COMMAND = Command(LogsOptions, run, only_looks=True)
SERVICE_LOGS = Command(ServiceLogsOptions, run_service_logs, only_looks=True)
