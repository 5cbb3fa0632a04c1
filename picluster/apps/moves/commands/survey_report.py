"""What `picluster services add` says about many apps: before its question, after it, and as JSON."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.apps.commands.app_notes import GroupedNotes, find_new_warnings
from picluster.apps.commands.planned_app import PlannedApp
from picluster.apps.compose.app_sections import NEEDS_SOCKET
from picluster.apps.mounts.decisions import describe_mounts
from picluster.apps.moves.commands.survey import Candidate, Proposal
from picluster.apps.recipes.commands.keep_choice import describe_keep
from picluster.apps.routes.decisions import RouteOutcome, describe_route_decisions
from picluster.core.model.readable_sizes import format_size
from picluster.core.texts.layout import format_table
from picluster.inventory.apps import services_named
from picluster.inventory.images.known_images import find_known_image
from picluster.inventory.survival import (
    APP_SURVIVES,
    BEFORE_RESERVATIONS,
    can_survive_node_failure,
    describe_survival,
    find_loss_s,
)

MOST_NAMES = 5


def describe_proposal(proposal: Proposal, earlier_text: str, *, verbose: bool = False) -> Iterator[str]:
    """Yield the lines that offer the projects: a table of what each would become, and what needs attention.

    `earlier_text` is the present inventory; warnings about sites that it already causes are not repeated.
    """
    rows = [("  found", "would become")]
    for candidate in proposal.candidates:
        if app := candidate.added:
            rows.append((f"{'✓' if _can_survive(app.name, proposal) else '!'} {app.name}", _describe_app(app, proposal)))
        else:
            rows.append((f"· {candidate.name}", _describe_refusal(candidate, proposal)))
    yield from format_table(rows)
    if proposal.apps and not verbose:
        yield "Apps with a check mark can fail over. --dry-run shows each mount, port and route."
    yield from proposal.images.describe_unchecked_images()
    yield from (line for lines in proposal.warnings.values() for line in lines)
    for paragraph in _list_paragraphs(proposal, verbose=verbose):
        yield from paragraph
    for warning in find_new_warnings(proposal.text, earlier_text, str(proposal.sites.path)):
        if warning.key.startswith("sites."):
            yield f"! {warning.key}: {warning.wrong}. {warning.fix}"


def describe_changes(proposal: Proposal, earlier: Proposal, *, verbose: bool) -> Iterator[str]:
    """Yield the lines of each paragraph of notes that says something which the `earlier` proposal did not.

    The proposal changes when the owner chooses only some of the apps.
    """
    shown_lines = {line for paragraph in _list_paragraphs(earlier, verbose=verbose) for line in paragraph}
    for paragraph in _list_paragraphs(proposal, verbose=verbose):
        if not shown_lines.issuperset(paragraph):
            yield from paragraph


def _list_paragraphs(proposal: Proposal, *, verbose: bool) -> Iterator[list[str]]:
    """Yield the paragraphs that follow the table. What works as before is left out, unless `verbose` is set."""
    yield from map(list, proposal.notes.values())
    yield list(
        describe_mounts(
            mount for app in proposal.apps for mount in app.folders.decisions if verbose or mount.needs_attention
        )
    )
    yield list(describe_route_decisions([route for route in proposal.sites.decisions if verbose or route.needs_attention]))
    yield list(proposal.links.describe(verbose=verbose))


def _describe_refusal(candidate: Candidate, proposal: Proposal) -> str:
    """Return the table's text for a project that becomes no app: why it stays, or that sites replace this proxy."""
    program, needs_socket, _ = candidate.why_not.partition(NEEDS_SOCKET)
    if not needs_socket or find_known_image(program).instead != "sites":
        return f"stays: {candidate.why_not}"
    if any(
        decision.outcome is RouteOutcome.CLOSED and not decision.route.is_internal for decision in proposal.sites.decisions
    ):
        return "stays: some routes cannot become sites"
    return "not needed: its routes become sites"


def _describe_app(app: PlannedApp, proposal: Proposal) -> str:
    """Return the table's text for a new app: its address, sites, nodes and data size, and any limits on its failover."""
    inventory = proposal.inventory
    parts = services_named(inventory, app.name)
    address = str(app.keys["address"])
    if floating := inventory.configuration.find_address(address):
        address = f"{floating.address}, shared with {floating.name}"
    places = ", ".join([address, *(site for part in parts for site in part.sites)])
    nodes = dict.fromkeys(f" on {' and '.join(volume.nodes)}" for part in parts for volume in part.volumes)
    facts = [format_size(app.data_bytes)] if app.data_bytes else []
    facts += [f"{share} stays where it is" for part in parts if part.container for share in part.container.shares]
    verdict = _describe_survival(app.name, proposal)
    if not _can_survive(app.name, proposal):
        facts.append(verdict.removeprefix(f"! {app.name} "))
    elif reservation := verdict.partition(BEFORE_RESERVATIONS)[2]:
        facts.append(f"but {reservation}")
    return f"{places}{''.join(nodes)}   {'; '.join(dict.fromkeys(facts))}".rstrip()


def describe_added_apps(proposal: Proposal, *, dry_run: bool, verbose: bool = False) -> Iterator[str]:
    """Yield the report after the question: the notes on the apps, and the verdicts with a reservation."""
    apps = proposal.apps
    notes = GroupedNotes(apps, verbose=verbose)
    for app in apps:
        yield from _quote_sections(app.sections) if verbose else ()
        own_notes = list(notes.describe_own_notes(app.name))
        yield from [f"For {app.name}:", *own_notes] if own_notes and not verbose else own_notes
    yield from _quote_sections(proposal.sites.sections) if verbose else ()
    yield from notes.describe_shared_notes()
    names = ", ".join(app.name for app in apps) if verbose or len(apps) <= MOST_NAMES else f"{len(apps)} more apps"
    yield f"{proposal.sites.path}  {'would get' if dry_run else 'has'} {names}"
    keep_lines = describe_keep(
        part for app in apps if app.is_keep_chosen for part in services_named(proposal.inventory, app.name)
    )
    yield from keep_lines if verbose else keep_lines[:1]
    losses_s = [loss_s for app in apps if (loss_s := find_loss_s(services_named(proposal.inventory, app.name)))]
    is_loss_stated = bool(keep_lines) and len(losses_s) > 1 and len(set(losses_s)) == 1
    for app in apps:
        if verbose or _has_reservation(app, proposal) or (losses_s and not is_loss_stated):
            yield _describe_survival(app.name, proposal, with_loss=not is_loss_stated)


def _quote_sections(sections: str) -> list[str]:
    return ["", *(f"    {line}" for line in sections.splitlines())] if sections else []


def _can_survive(app: str, proposal: Proposal) -> bool:
    services = services_named(proposal.inventory, app)
    return proposal.images.are_usable(app) and can_survive_node_failure(proposal.inventory, app, services)


def _describe_survival(app: str, proposal: Proposal, *, with_loss: bool = True) -> str:
    services = services_named(proposal.inventory, app)
    obstacle = proposal.images.obstacles.get(app, "")
    doubt = proposal.images.doubts.get(app, "")
    return describe_survival(proposal.inventory, app, services, with_loss=with_loss, obstacle=obstacle, doubt=doubt)


def _has_reservation(app: PlannedApp, proposal: Proposal) -> bool:
    return _describe_survival(app.name, proposal, with_loss=False) != f"✓ {app.name} {APP_SURVIVES}."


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
        "routes": [decision.as_json() for decision in candidate.added.sites.decisions],
        "mounts": [decision.as_json() for decision in candidate.added.folders.decisions],
        **proposal.links.as_json(name),
        "notes": [
            line for lines in (proposal.warnings, proposal.notes) for key in (name, "") for line in lines.get(key, ())
        ],
        "survives": _can_survive(name, proposal),
    }
