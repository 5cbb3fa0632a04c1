"""What `picluster services add` says about many apps: before its question, after it, and as JSON."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.apps.commands.app_plan import PlannedApp, find_new_warnings
from picluster.apps.commands.shared_notes import GroupedNotes
from picluster.apps.mounts.fates import describe_mounts
from picluster.apps.moves.commands.survey import Candidate, Proposal
from picluster.apps.recipes.commands.keep_choice import describe_keep
from picluster.apps.routes.fates import RouteOutcome, describe_route_fates, qualify_verdict
from picluster.core.model.readable_sizes import format_size
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import format_up_command
from picluster.inventory.images.known_images import find_known_image
from picluster.inventory.survival import can_survive_node_failure, describe_survival


def describe_proposal(proposal: Proposal, earlier_text: str) -> Iterator[str]:
    """Yield the lines that offer the projects: warnings, a table of what each would become, and notes.

    `earlier_text` is the present inventory; warnings about sites that it already causes are not repeated.
    """
    yield from (line for lines in proposal.warnings.values() for line in lines)
    width = max(len("found"), *(len(candidate.name) for candidate in proposal.candidates))
    yield f"{'found':<{width}}  would become"
    for candidate in proposal.candidates:
        fate = _describe_app(candidate.added, proposal) if candidate.added else _describe_refusal(candidate, proposal)
        yield f"{candidate.name:<{width}}  {fate}"
    for paragraph in _list_paragraphs(proposal):
        yield from paragraph
    for warning in find_new_warnings(proposal.text, earlier_text, str(proposal.sites.path)):
        if warning.key.startswith("sites."):
            yield f"! {warning.key}: {warning.wrong}. {warning.mend}"


def describe_changes(proposal: Proposal, earlier: Proposal) -> Iterator[str]:
    """Yield the lines of each paragraph of notes that says something which the `earlier` proposal did not.

    The proposal changes when the owner chooses only some of the apps.
    """
    shown_lines = {line for paragraph in _list_paragraphs(earlier) for line in paragraph}
    for paragraph in _list_paragraphs(proposal):
        if not shown_lines.issuperset(paragraph):
            yield from paragraph


def _list_paragraphs(proposal: Proposal) -> Iterator[list[str]]:
    """Yield the paragraphs that follow the table of apps, each as a list of lines: notes, mounts, routes and links."""
    yield from map(list, proposal.notes.values())
    yield list(describe_mounts(fate for app in proposal.apps for fate in app.folders.fates))
    yield list(describe_route_fates(proposal.sites.fates))
    yield list(proposal.links.describe())


def _describe_refusal(candidate: Candidate, proposal: Proposal) -> str:
    """Return the table's text for a project that becomes no app: why it stays, or that sites replace this proxy."""
    program, needs_socket, _ = candidate.why_not.partition(" needs Docker's socket")
    if not needs_socket or find_known_image(program).instead != "sites":
        return f"stays: {candidate.why_not}"
    if any(fate.outcome is RouteOutcome.CLOSED and not fate.route.is_internal for fate in proposal.sites.fates):
        return "stays: some of its routes become no sites"
    return "not needed: its routes become sites"


def _describe_app(app: PlannedApp, proposal: Proposal) -> str:
    """Return the table's text for a new app: its address, sites, nodes and data size, and any limits on its failover."""
    inventory = proposal.inventory
    parts = services_named(inventory, app.name)
    places = ", ".join([str(app.keys["address"]), *(site for part in parts for site in part.sites)])
    nodes = dict.fromkeys(f" on {' and '.join(volume.nodes)}" for part in parts for volume in part.volumes)
    facts = [format_size(app.data_bytes)] if app.data_bytes else []
    facts += [f"{share} stays where it is" for part in parts if part.container for share in part.container.shares]
    facts += [] if can_survive_node_failure(inventory, app.name, parts) else [describe_survival(inventory, app.name, parts)]
    return f"{places}{''.join(nodes)}   {'; '.join(dict.fromkeys(facts))}".rstrip()


def describe_added_apps(proposal: Proposal, *, is_move: bool, dry_run: bool) -> Iterator[str]:
    """Yield the final report: each app's sections and notes, the notes that apps share, the next step and the verdicts.

    `is_move` says that the apps come from a Docker host, so that the next step mentions copying their data. A dry run has no
    next step.
    """
    apps = proposal.apps
    inventory = proposal.inventory
    notes = GroupedNotes(apps)
    for app in apps:
        yield from ("", *(f"    {line}" for line in app.sections.splitlines()), *notes.describe_own_notes(app.name))
    if proposal.sites.sections:
        yield from ("", *(f"    {line}" for line in proposal.sites.sections.splitlines()))
    yield from notes.describe_shared_notes()
    yield from ("", f"{proposal.sites.path}  {'would get' if dry_run else 'has'} {', '.join(app.name for app in apps)}")
    keep_lines = describe_keep(part for app in apps if app.is_keep_chosen for part in services_named(inventory, app.name))
    yield from keep_lines
    if not dry_run:
        effect = "copies their data while they run, asks, and moves them in" if is_move else "brings them to the Pis"
        yield from ("Next:", f"  {format_up_command(proposal.sites.path)}     {effect}")
    yield from _describe_verdicts(proposal, is_keep_explained=bool(keep_lines))


def _describe_verdicts(proposal: Proposal, *, is_keep_explained: bool) -> Iterator[str]:
    """Yield a line for each app that says whether it can fail over.

    If several apps would lose changes, all for the same time, and the lines on `keep` have said so, that is not repeated.
    `is_keep_explained` says that the report has those lines.
    """
    services = {app.name: services_named(proposal.inventory, app.name) for app in proposal.apps}
    losses_s = [max((volume.copy_s for part in parts for volume in part.volumes), default=0) for parts in services.values()]
    losses_s = [loss_s for loss_s in losses_s if loss_s]
    is_loss_stated = is_keep_explained and len(losses_s) > 1 and len(set(losses_s)) == 1
    for app in proposal.apps:
        verdict = describe_survival(proposal.inventory, app.name, services[app.name])
        if app.name in proposal.apps_leaving_data and can_survive_node_failure(
            proposal.inventory, app.name, services[app.name]
        ):
            verdict = f"! {app.name} would lose the files outside its mounts, in the move and at each restart on the Pis."
        if is_loss_stated:
            verdict = verdict.replace(f", and loses about the last {losses_s[0]} s of its changes", "")
        yield proposal.links.qualify_verdict(app.name, qualify_verdict(verdict, app.sites.fates))


def build_candidate_json(candidate: Candidate, proposal: Proposal) -> dict[str, object]:
    """Return the object that `services add --json` prints for one project."""
    name = candidate.name
    if candidate.added is None:
        return {"app": name, "why_not": candidate.why_not}
    parts = services_named(proposal.inventory, name)
    return {
        "app": name,
        "keys": candidate.added.keys,
        "sites": [site for part in parts for site in part.sites],
        "routes": [fate.as_json() for fate in candidate.added.sites.fates],
        "mounts": [fate.as_json() for fate in candidate.added.folders.fates],
        **proposal.links.as_json(name),
        "notes": [
            line for lines in (proposal.warnings, proposal.notes) for key in (name, "") for line in lines.get(key, ())
        ],
        "survives": can_survive_node_failure(proposal.inventory, name, parts) and name not in proposal.apps_leaving_data,
    }
