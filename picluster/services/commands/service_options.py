"""Declares the words and options that the commands of `picluster services` have in common."""

from __future__ import annotations

from picluster.core.console.options import Completion, word
from picluster.inventory.commands.inventory_option import InventoryOption


class ServiceWord(InventoryOption):
    service: str = word("NAME", completes=Completion.SERVICES, if_missing="which service?", help="an app or service")


class OptionalServiceWord(InventoryOption):
    service: str | None = word("NAME", default=None, completes=Completion.SERVICES, help="an app or service (default: all)")
