"""Refuses to install an app from a copy of its folder that lacks one of its files.

Compose does without `.env`, an override file and some others, and silently takes defaults instead. Such files are often
kept out of version control, so a clone would empty an app's passwords.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator

from picluster.controller.edits.findings import RefusalCode, join_unique_names
from picluster.controller.edits.holdings import Holdings
from picluster.core.model.inventory import Inventory
from picluster.errors import ProvisionError
from picluster.inventory.apps import AppSource, apps_of
from picluster.inventory.stored import read_app_files, read_installed
from picluster.provision.plan import Refusal

ADVICE = "Copy it from the computer that has it. To continue without it, create an empty file in its place"


def refuse_missing_files(asked: Inventory, nodes: Iterable[Holdings]) -> Iterator[Refusal]:
    """Yield a refusal for each file that an installed app was made from, and that was looked for here in vain.

    The newest inventory that has the app counts, since a node that was off may remember a file that the owner has given up.
    """
    installed_texts = [holdings.text for holdings in sorted(nodes, key=lambda holdings: -holdings.installed_s)]
    apps = apps_of(asked)
    for app in apps.values():
        for text in installed_texts:
            compose_paths = {name: keys.get("compose") for name, keys in read_app_files(text).items()}
            earlier_names = [name for name, path in compose_paths.items() if path == app.compose and name not in apps]
            if name := app.name if app.name in compose_paths else next(iter(earlier_names), ""):
                for reason in _explain_missing_files(app, name, asked, text):
                    yield Refusal(RefusalCode.FILE_MISSING, app.name, reason, ADVICE)
                break


def require_app_files(asked: Inventory, nodes: Iterable[Holdings]) -> None:
    """Raise the first refusal of `refuse_missing_files` as ProvisionError, for commands that have no plan."""
    if refusal := next(refuse_missing_files(asked, nodes), None):
        raise ProvisionError(f"{refusal.reason}. {refusal.way}")


def _explain_missing_files(app: AppSource, installed_name: str, asked: Inventory, text: str) -> Iterator[str]:
    files = read_app_files(text)[installed_name].get("files")
    for file in sorted(app.optional_files.absent.intersection(files or ())):
        yield f"{app.name} was installed with the file {_locate_file(app, file)}, which is missing on this machine"
    if files is None and ".env" in app.optional_files.absent and (names := _list_changed_variables(app, asked, text)):
        yield (
            f"{app.name} would get different values for {join_unique_names(names)}, "
            f"and {_locate_file(app, '.env')} is missing"
        )


def _locate_file(app: AppSource, file: str) -> str:
    return file if file.startswith("~") else posixpath.normpath(posixpath.join(app.folder, file))


def _list_changed_variables(app: AppSource, asked: Inventory, text: str) -> list[str]:
    """Return the variables that `.env` could set, and whose values differ from those of the installed containers.

    If the nodes have no record of an app's files, this is the only sign of one that is missing.
    """
    installed = read_installed(text)
    old_containers = {service.name: service.container for service in installed.services} if installed else {}
    new_containers = {service.name: service.container for service in asked.services}
    names = []
    for service, name in app.optional_files.variables:
        old = old_containers.get(service)
        new = new_containers.get(service)
        if old and new:
            old_value = dict(old.environment).get(name)
            may_have_been_set = old_value is not None or bool(old.environment_files)  # a secret is in such a file
            if may_have_been_set and old_value != dict(new.environment).get(name):
                names.append(name)
    return names
