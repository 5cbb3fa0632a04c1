"""`picluster services add` for many apps: the projects of a Docker, or the stacks in a folder."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from picluster.apps.compose.draft import joined
from picluster.apps.moves.commands.docker_survey import DockerSurvey
from picluster.apps.moves.commands.hosts import host_and_rest, logged_in
from picluster.apps.moves.commands.survey import FolderSurvey, Survey
from picluster.apps.moves.commands.survey_report import describe_changes, describe_proposal, describe_result, list_fields
from picluster.core.console.dialogue import show_lines, show_message, typed
from picluster.core.system.files import replace_file
from picluster.inventory import load
from picluster.inventory.files import read_document


def add_apps(
    path: Path,
    docker_host: str | None,
    selection: str,
    given: Mapping[str, str],
    *,
    asks: bool,
    dry_run: bool,
    as_json: bool,
) -> int:
    """Add the projects of a Docker, or only the one that `selection` names. Without a host, that is a folder of stacks."""
    document = read_document(path)
    with _open_survey(path, document.text, given, docker_host, selection) as survey:
        offer = survey.propose(survey.project_names)
        if not as_json:
            show_lines(*describe_proposal(offer, document.text))
        offered = [app.name for app in offer.apps]
        wanted = _ask_for_apps(offered) if asks and offered else offered
        chosen = offer
        if wanted != offered or given:  # the answers of --set count once a single app is left
            chosen = survey.propose([name for name in survey.project_names if joined(name, "") in wanted])
        if chosen.apps and not dry_run:
            survey.write_files(chosen)
            replace_file(path, document.encode(chosen.text))
    if as_json:
        fields = {app.name: list_fields(app, proposal) for proposal in (offer, chosen) for app in proposal.candidates}
        print(json.dumps(list(fields.values()), indent=2))
    else:
        refused = [app for app in chosen.candidates if app.why_not and app.name in offered]
        for app in refused:
            show_lines(f"{app.name} stays: {app.why_not}")
        if chosen.apps:
            show_lines(
                *describe_changes(chosen, offer), *describe_result(chosen, is_move=bool(docker_host), dry_run=dry_run)
            )
    return 0 if offered else 1


@contextmanager
def _open_survey(
    path: Path, text: str, given: Mapping[str, str], docker_host: str | None, selection: str
) -> Iterator[Survey]:
    if not docker_host:
        yield FolderSurvey(path, text, given, Path(selection))
        return
    host_name, project_name = host_and_rest(docker_host)
    with logged_in(host_name, load(text, str(path)), path) as host:
        survey = DockerSurvey(path, text, given, host, project_name or selection)
        try:
            yield survey
        finally:
            survey.tidy()


def _ask_for_apps(names: Sequence[str]) -> Sequence[str]:
    while True:
        answer = typed("Which of them? Names, or none [all]: ", secret=False).replace(",", " ").split()
        if not (unknown := [word for word in answer if word not in (*names, "none", "all")]):
            return names if answer in ([], ["all"]) else answer
        show_message(f"{unknown[0]} is none of {', '.join(names)}")
