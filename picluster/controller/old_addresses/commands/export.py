"""`picluster services export`, which may first have to give the old Pi its address back."""

from __future__ import annotations

from picluster.apps.moves.commands.export_app import ExportOptions, export_apps
from picluster.controller.old_addresses.commands.handover import Handover
from picluster.core.console.command import Command


def run(options: ExportOptions) -> int:
    return export_apps(options, lambda session, floating: Handover(session).give_back_alone(floating))


COMMAND = Command(ExportOptions, run)
