"""`picluster services export`, which may have to give the old machine its address and its ports back."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from picluster.apps.moves.commands.export_app import ExportOptions, export_apps
from picluster.controller.cluster.commands.final_plan import (
    apply_final_plan,
    fetch_set_up_nodes,
    find_applied_settings,
    is_complete,
)
from picluster.controller.old_addresses.commands.handover import Handover
from picluster.controller.old_addresses.edits import remove_old_address
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.core.console.command import Command
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import FloatingAddress
from picluster.core.system.files import replace_file_without_backup
from picluster.inventory import load
from picluster.inventory.files import read_document
from picluster.provision.commands.ssh_session import Session


@frozen_dataclass
class ExportChanges:
    yes: bool

    def give_back(self, session: Session, floating: FloatingAddress) -> None:
        installed = find_applied_settings(session, fetch_set_up_nodes(session))
        edited = frozenset({("addresses", floating.name)})
        Handover(session, installed=replace(installed, edited=edited)).give_back_alone(floating)

    def finish(self, session: Session, returned: Collection[str]) -> bool:
        installed = find_applied_settings(session, fetch_set_up_nodes(session))
        if returned:
            document = read_document(session.path)
            text = remove_old_address(document.text, returned)
            load(text, str(session.path))
            replace_file_without_backup(session.path, document.encode(text))
        edited = frozenset(("services", service.name) for service in session.inventory.services if service.app in returned)
        return is_complete(apply_final_plan(session, UpSettings(yes=self.yes, installed=replace(installed, edited=edited))))


def run(options: ExportOptions) -> int:
    return export_apps(options, ExportChanges(options.yes))


COMMAND = Command(ExportOptions, run)
