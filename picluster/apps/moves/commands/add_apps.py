"""`picluster services add` for many apps: the projects of a Docker, or the stacks in a folder."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from picluster.apps.commands.first_backup import add_first_backup
from picluster.apps.commands.shown_notes import record_shown_notes
from picluster.apps.compose.draft import join_name_parts
from picluster.apps.moves.commands.docker_survey import DockerSurvey
from picluster.apps.moves.commands.host_login import log_in_to_docker_host, split_host_argument
from picluster.apps.moves.commands.survey import FolderSurvey, Proposal, Survey
from picluster.apps.moves.commands.survey_report import (
    build_candidate_json,
    describe_added_apps,
    describe_changes,
    describe_proposal,
)
from picluster.core.console.dialogue import ask_at_terminal, show_lines, show_message, show_next_steps, show_progress
from picluster.core.portable.console import has_keyboard
from picluster.core.system.files import replace_file
from picluster.inventory import load
from picluster.inventory.commands.inventory_option import format_up_command
from picluster.inventory.files import read_document


def add_apps(
    path: Path,
    docker_host: str | None,
    selection: str,
    preset_answers: Mapping[str, str],
    *,
    asks: bool,
    dry_run: bool,
    as_json: bool,
    verbose: bool = False,
) -> int:
    """Print which Compose projects can become apps, write the chosen ones into the inventory at `path`, and return the exit
    code.

    With `docker_host`, these are the projects of that Docker, or only the one that `selection` names. Without it,
    `selection` is a folder of stacks. With `asks` the owner chooses; otherwise all are taken. The apps' files are written
    too, but nothing is in a dry run. The exit code is 1 if no project can become an app. `preset_answers` are the values of
    `--set`, which count only if a single app is chosen.
    """
    document = read_document(path)
    with _open_survey(path, document.text, preset_answers, docker_host, selection) as survey:
        offer = survey.propose(survey.project_names)
        if not as_json:
            show_lines(*describe_proposal(offer, document.text, verbose=verbose))
        offered_names = [app.name for app in offer.apps]
        chosen_names = _ask_for_apps(offered_names) if asks and offered_names else offered_names
        final_proposal = offer
        chosen_projects = [name for name in survey.project_names if join_name_parts(name, "") in chosen_names]
        has_other_disks = asks and has_keyboard() and survey.ask_about_disks(chosen_projects)
        # The answers of --set count once a single app is left.
        if chosen_names != offered_names or preset_answers or has_other_disks:
            final_proposal = survey.propose(chosen_projects)
        text = survey.settle_old_address(final_proposal, asks=asks and not dry_run) if final_proposal.apps else ""
        if text and not dry_run:
            survey.write_files(final_proposal)
        text, backup_lines = add_first_backup(path, document.text, text) if text else ("", [])
        if text and not dry_run:
            replace_file(path, document.encode(text))
            record_shown_notes(path, final_proposal.inventory, [app.name for app in final_proposal.apps])
        # The report reads the fetched files, which a dry run deletes at the end.
        if as_json:
            _print_json(offer, final_proposal)
        elif lines := list(_describe_choice(offer, final_proposal, dry_run=dry_run, verbose=verbose)):
            show_lines(*backup_lines, *lines)
    if final_proposal.apps and not (dry_run or as_json):
        purpose = "To migrate them, with their data" if docker_host else "To deploy them"
        show_next_steps(f"{purpose}: {format_up_command(path)}")
    return 0 if offered_names else 1


def _print_json(offer: Proposal, final_proposal: Proposal) -> None:
    fields = {
        app.name: build_candidate_json(app, proposal) for proposal in (offer, final_proposal) for app in proposal.candidates
    }
    show_lines(json.dumps(list(fields.values()), indent=2), verbatim=True)


def _describe_choice(offer: Proposal, final_proposal: Proposal, *, dry_run: bool, verbose: bool) -> Iterator[str]:
    offered_names = {app.name for app in offer.apps}
    for app in final_proposal.candidates:
        if app.why_not and app.name in offered_names:
            yield f"{app.name} stays: {app.why_not}"
    if final_proposal.apps:
        yield from describe_changes(final_proposal, offer, verbose=verbose)
        yield from describe_added_apps(final_proposal, dry_run=dry_run, verbose=verbose)


@contextmanager
def _open_survey(
    path: Path, text: str, preset_answers: Mapping[str, str], docker_host: str | None, selection: str
) -> Iterator[Survey]:
    """Provide a survey of the projects in a folder, or on a Docker host to which it logs in.

    At the end, the files that were fetched for projects that were not added are deleted. `selection` is the folder, or with
    `docker_host` the name of one project, or empty for all. `path` and `text` are the inventory's, and `preset_answers` the
    values of `--set`.
    """
    if not docker_host:
        yield FolderSurvey(path, text, preset_answers, Path(selection))
        return
    host_name, project_name = split_host_argument(docker_host)
    with log_in_to_docker_host(host_name, load(text, str(path)), path) as host:
        show_progress(f"reading what Docker runs on {host.name}")
        survey = DockerSurvey(path, text, preset_answers, host, project_name or selection)
        try:
            yield survey
        finally:
            survey.delete_unused_files()


def _ask_for_apps(names: Sequence[str]) -> Sequence[str]:
    """Ask which of the apps to add until the answer is valid, and return the typed names; Enter or "all" gives all."""
    while True:
        answer = ask_at_terminal("Which apps? Names, or none [all]: ", secret=False).replace(",", " ").split()
        if not (unknown_names := [name for name in answer if name not in (*names, "none", "all")]):
            return names if answer in ([], ["all"]) else answer
        show_message(f"{unknown_names[0]} is not one of {', '.join(names)}")
