"""Runs the whole of `picluster up`: opens the session, waits for nodes that still boot, and moves in apps from Docker."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path

from picluster.controller.commands.up_run import UpRound, UpRun
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.recipe_ports import refuse_sites_without_login
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.controller.plan.wait_for_nodes import (
    NodeArrivals,
    NodeWaiter,
    build_timeout_plan,
    build_timeout_report,
    mark_all_as_missing,
    merge_plans_and_reports,
)
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_with_warnings
from picluster.provision.commands.chosen_nodes import select_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import NodeConnector, Session, lock_cluster, open_session
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.plan import Plan
from picluster.services.commands.start_stop import require_services
from picluster.services.old_addresses.install import list_returning_nodes


def set_up_cluster(
    path: Path,
    settings: UpSettings,
    connector: NodeConnector | None = None,
    prepare: Callable[[Session], None] = lambda _session: None,
) -> int:
    """Run the whole of `picluster up` for the inventory at `path`, in a new SSH session, and return the exit code.

    It shows the plan, asks for confirmation, applies it and prints the report. The cluster is locked meanwhile, except in a
    dry run. It also waits for nodes with `wait_s`, and moves in apps from Docker. `prepare` is called before the plan.
    """
    reading = read_with_warnings(path)
    inventory = reading.inventory
    nodes = select_nodes(inventory, settings.limit)
    for name in settings.names:
        require_services(inventory, name, path)
    if not settings.names:
        refuse_sites_without_login(inventory)
    awaited = {} if settings.wait_s is None else mark_all_as_missing(nodes)
    watcher = choose_watcher(nodes, quiet=settings.json, verbose=settings.verbose, is_brief=not awaited)
    with (
        nullcontext() if settings.dry_run else lock_cluster(path, "up"),
        open_session(path, inventory, watcher, awaited, connector) as session,
    ):
        prepare(session)
        if any(app.origin for app in apps_of(inventory).values()) or any(node.new_address for node in nodes):
            return run_with_moves_from_docker(session, settings, awaited)
        up_run = UpRun(session, settings, offers=True, reading=None if awaited else reading)
        if awaited and settings.wait_s:
            return set_up_nodes_as_they_appear(up_run, session, awaited, settings.wait_s)
        return up_run.run() if settings.dry_run else _run_without_moves(session, up_run, settings)


def _run_without_moves(session: Session, up_run: UpRun, settings: UpSettings) -> int:
    up_round = up_run.plan_and_apply(settings.limit)
    if up_round.report is None:
        return 0
    return up_run.print_result(up_round.plan, finish_address_returns(session, up_run, up_round.plan, up_round.report))


def finish_address_returns(session: Session, up_run: UpRun, plan: Plan, report: Report) -> Report:
    """Have each node take its old address back that the applied plan has prepared for that, and return the new report."""
    if not list_returning_nodes(plan):
        return report
    from picluster.controller.old_addresses.commands import after_moves  # noqa: PLC0415  most runs have none

    return after_moves.finish_returns(session, up_run, plan, report)


def run_with_moves_from_docker(session: Session, settings: UpSettings, awaited: dict[str, str]) -> int:
    """Install the apps that are still with Docker on the Pis, move them in, and return the exit code.

    All awaited nodes are set up together, since one of them may be the machine with Docker, which has the images. `awaited`
    says by node why it is still missing. No new move begins in a dry run, while a node is missing, with `--limit` or
    `--only`, or after a failed, refused or declined plan.
    """
    from picluster.apps.moves.commands.consent import Consent  # noqa: PLC0415  most runs have none
    from picluster.controller.commands.apps_from_docker import ArrivingApps  # noqa: PLC0415  as above
    from picluster.controller.old_addresses.commands import after_moves  # noqa: PLC0415  as above

    began_s = time.monotonic()
    order = tuple(awaited)
    present = settings.limit
    if awaited and settings.wait_s:
        with open_probing_pool(session) as pool:
            arrivals = NodeArrivals(pool, select_nodes(session.inventory, order), awaited, session.watcher)
            present = tuple(name for names in arrivals.wait_for_nodes(settings.wait_s) for name in names)
    with ExitStack() as logins:
        apps = ArrivingApps(session, logins, settings.names, Consent(settings.yes, settings.accept_differences))
        apps.prepare(dry_run=settings.dry_run)
        up_run = UpRun(session, settings, offers=True)
        if settings.dry_run:
            return up_run.run()
        if awaited and settings.wait_s:
            plan, report = join_rounds(
                [up_run.plan_and_apply(present)] if present else [], order, awaited, settings.wait_s, began_s
            )
            return up_run.print_result(plan, apps.add_results(report))
        up_round = up_run.plan_and_apply(settings.limit)
        if up_round.report is None:
            return 0
        report = after_moves.finish_returns(session, up_run, up_round.plan, up_round.report)
        if not (report.failed or up_round.plan.refusals or settings.limit or settings.only):
            report = apps.move_in(report, up_run.architectures, up_run.apply_after_moves)
            report = report if settings.names else after_moves.float_old_addresses(session, up_run, report)
        return up_run.print_result(up_round.plan, after_moves.add_tasks(session, up_round.plan, apps.add_results(report)))


def set_up_nodes_as_they_appear(up_run: UpRun, session: Session, awaited: dict[str, str], timeout_s: float) -> int:
    """Set up each of the awaited nodes as it appears, and return the exit code. Those that do not appear in time count as
    failed.

    `awaited` says by node why it is still missing, and loses the nodes that appear. One report for all is printed at the
    end.
    """
    began_s = time.monotonic()
    order = tuple(awaited)
    with open_probing_pool(session) as pool:
        arrivals = NodeArrivals(pool, select_nodes(session.inventory, order), awaited, session.watcher)
        rounds = apply_in_rounds(up_run.plan_and_apply, arrivals.wait_for_nodes(timeout_s))
    return up_run.print_result(*join_rounds(rounds, order, awaited, timeout_s, began_s))


def apply_in_rounds(apply: Callable[[Sequence[str]], UpRound], arrivals: Iterable[Sequence[str]]) -> list[UpRound]:
    """Apply each group of nodes. A refused group is tried again with the next one, which may know what was missing."""
    rounds: list[UpRound] = []
    for names in arrivals:
        refused = rounds.pop().plan.nodes if rounds and rounds[-1].plan.refusals else ()
        rounds.append(apply([*(plan.node for plan in refused), *names]))
    return rounds


def join_rounds(
    rounds: Sequence[UpRound], order: Sequence[str], awaited: Mapping[str, str], timeout_s: float, began_s: float
) -> tuple[Plan, Report]:
    """Merge the rounds into one plan and one report, in which the nodes that are still awaited have failed.

    `order` has the names of the nodes, `awaited` the reason for each missing one, and `began_s` is the monotonic time of the
    start.
    """
    plans = [plan for up_round in rounds for plan in up_round.plan.nodes]
    plans += [build_timeout_plan(name, why, timeout_s) for name, why in awaited.items()]
    reports = [up_round.report or build_declined_report(up_round.plan) for up_round in rounds]
    reports.append(Report(tuple(build_timeout_report(name, why, timeout_s) for name, why in awaited.items()), 0.0))
    plan, report = merge_plans_and_reports(order, plans, reports, time.monotonic() - began_s)
    refusals = dict.fromkeys(refusal for up_round in rounds for refusal in up_round.plan.refusals)
    notices = dict.fromkeys(notice for up_round in rounds for notice in up_round.plan.notices)
    return replace(plan, notices=tuple(notices), refusals=tuple(refusals)), report


@contextmanager
def open_probing_pool(session: Session) -> Iterator[NodePool]:
    """Yield a separate pool of connections that only checks which nodes are ready, and asks the user nothing."""
    prompts = Prompts(NodeWaiter(session.watcher))
    with NodePool(NodeConnector(session.inventory, session.secrets, prompts).open, prompts) as pool:
        yield pool


def build_declined_report(plan: Plan) -> Report:
    """Return the report for a plan that the user has declined: every node is left as it was."""
    return Report(tuple(NodeReport(node.node, State.NOTHING, text="left unchanged") for node in plan.nodes), 0.0)
