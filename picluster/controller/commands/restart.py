"""`picluster restart`: restarts apps as they are installed, and names the owner's edits that it has not applied."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import format_up_command
from picluster.services.commands.orders import OrderOptions, send_order

if TYPE_CHECKING:
    from picluster.provision.commands.ssh_session import Session


def run(options: OrderOptions) -> int:
    return send_order("restart", options, name_waiting_edits)


def name_waiting_edits(session: Session, names: Sequence[str]) -> None:
    from picluster.controller.plan.commands.local_copy import has_waiting_edits  # noqa: PLC0415  nodes need no SSH

    for app in dict.fromkeys(service.app_name for name in names for service in services_named(session.inventory, name)):
        if has_waiting_edits(session, services_named(session.inventory, app)):
            advice = f"To apply them: {format_up_command(session.path)}"
            show_lines(f"! {app} has edits on this computer, which a restart does not apply. {advice}")


COMMAND = Command(OrderOptions, run, only_looks=True)
