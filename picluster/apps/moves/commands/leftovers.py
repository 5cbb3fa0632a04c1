"""Offers to comment out the old machine's cron jobs for moved apps, names its other lines, and restores after an export."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from picluster.apps.moves.leftover_lines import LeftoverLine, comment_out, find_leftover_lines, uncomment
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.old_scripts import read_host_files, replace_text
from picluster.core.console.dialogue import ask_yes_or_no, show_lines
from picluster.errors import PiclusterError


def describe_coming_leftovers(leftovers: Sequence[LeftoverLine]) -> Iterator[str]:
    """Yield the lines of `add`."""
    for leftover in leftovers:
        advice = "`picluster up` offers to comment it out" if leftover.can_be_commented else leftover.advise()
        yield f"! After the migration, {leftover.describe()}. {advice}"


def offer_to_comment_out(host: DockerHost, parts: Mapping[str, tuple[str, Collection[str]]], *, yes: bool) -> Iterator[str]:
    """Ask the owner, and yield lines for the report. `parts` has the project and the services of each moved app.

    The move is over, so a failure is only reported.
    """
    try:
        files = read_host_files(host)
        projects = host.read_projects()
        apps = {app: one.select_parts(names) for app, (name, names) in parts.items() for one in projects if one.name == name}
    except PiclusterError as error:
        yield f"! The crontabs of {host.name} were not searched for the migrated apps: {error}"
        return
    leftovers = find_leftover_lines(files, apps, projects)
    chosen = [leftover for leftover in leftovers if leftover.can_be_commented]
    if chosen and not yes:
        show_lines(*(f"! {leftover.describe()}" for leftover in chosen))
        if not ask_yes_or_no(f"Comment {'these lines' if chosen[1:] else 'this line'} out on {host.name}?"):
            chosen = []
    for file in dict.fromkeys(leftover.line.file for leftover in chosen):
        try:
            replace_text(host, file, comment_out(file, chosen))
        except PiclusterError as error:
            chosen = [leftover for leftover in chosen if leftover.line.file != file]
            yield f"! {file.name} was not changed {error}"
    for leftover in leftovers:
        if leftover in chosen:
            yield f"  {leftover.place} is commented out on {host.name}: {leftover.quote}"
        else:
            yield f"! On {host.name}, {leftover.describe()}. {leftover.advise()}"


def restore_commented_lines(host: DockerHost, apps: Collection[str]) -> Iterator[str]:
    """Undo `offer_to_comment_out` for exported apps, and yield lines for the report."""
    try:
        # A line that is back may call a script with further comments.
        while files := [file for file in read_host_files(host) if uncomment(file.text, apps) != file.text]:
            for file in files:
                replace_text(host, file, uncomment(file.text, apps))
                yield f"  Restored the lines in {file.name} that the migration commented out"
    except PiclusterError as error:
        yield (
            f"! Lines that the migration commented out may not have been restored {error}. They are marked "
            "moved-to-picluster"
        )
