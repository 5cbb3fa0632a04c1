"""The one question of `picluster up` to the owner of data without backups."""

from __future__ import annotations

from pathlib import Path

from picluster.apps.commands.first_backup import (
    choose_backup_node,
    describe_backup_node,
    has_backup_section,
    set_backup_node,
)
from picluster.apps.recipes.commands.keep_choice import measure_free_bytes
from picluster.core.console.dialogue import ask_at_terminal, show_message
from picluster.core.model.inventory import Inventory
from picluster.core.portable.console import has_keyboard
from picluster.core.system.files import replace_file_without_backup
from picluster.core.texts.amounts import join_with_and
from picluster.inventory import load
from picluster.inventory.files import read_document

MOST_NAMES = 3
ANSWERS = {"": True, "y": True, "yes": True, "n": False, "no": False}


def offer_backup(path: Path, inventory: Inventory, *, may_ask: bool) -> bool:
    """Ask whether data without `[backup]` is to be backed up, write either answer to the inventory, and return True.

    Without `may_ask` or a terminal, as in a script, the inventory stays as it is, and one line says what is missing.
    """
    names = list(dict.fromkeys(service.app_name for service in inventory.services if service.volumes))
    if not names or inventory.backup or has_backup_section(read_document(path).text, path):
        return False
    lack = f"The data of {join_with_and(names) if len(names) <= MOST_NAMES else f'{len(names)} apps'} has no backup."
    if not (may_ask and has_keyboard()):
        show_message(f"{lack} To set one up or decline, run picluster up at a terminal, without --yes")
        return False
    node = choose_backup_node(inventory, measure_free_bytes(inventory, path))
    answer = None
    while answer not in ANSWERS:
        answer = ask_at_terminal(f"{lack} Back it up to {node} every night? [Y/n] ", secret=False).strip().lower()
    document = read_document(path)
    if not has_backup_section(document.text, path):  # it may have been edited meanwhile
        text = set_backup_node(document.text, node if ANSWERS[answer] else "")
        load(text, str(path))
        replace_file_without_backup(path, document.encode(text))
        show_message(
            describe_backup_node(node) if ANSWERS[answer] else f'your answer was saved in {path}: to = "" in [backup]'
        )
    return True
