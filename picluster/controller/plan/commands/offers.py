"""What `picluster up` offers beside its plan: backups for data that has none, and sudo without a password."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from picluster.apps.commands.first_backup import (
    choose_backup_node,
    describe_backup_node,
    has_backup_section,
    set_backup_node,
)
from picluster.apps.recipes.commands.keep_choice import measure_free_bytes
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.core.console.dialogue import ask_at_terminal, ask_for_consent, show_message
from picluster.core.model.inventory import Inventory, Role
from picluster.core.portable.console import has_keyboard
from picluster.core.system.files import replace_file_without_backup
from picluster.core.texts.amounts import join_with_and
from picluster.inventory import load
from picluster.inventory.files import read_document
from picluster.inventory.toml.editor import TomlEditor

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


def offer_passwordless_sudo(path: Path, inventory: Inventory, asking: Collection[str], settings: UpSettings) -> bool:
    """Ask the owner once whether sudo on the Pis should work without a password, and write the answer to the inventory.

    `asking` are the nodes on which sudo wanted a password. Returns whether the inventory was changed.

    `--yes` does not agree to this, and a run for a part of the cluster cannot bring the answer to all nodes. So nothing is
    asked in those cases, nor in a dry run, if no member wanted a password, or if `sudo_password` is set. A yes or a no is
    written to `path`, and gives True. Enter decides nothing.
    """
    nodes = [node for node in inventory.nodes if node.name in asking and node.role is Role.MEMBER]
    is_partial = settings.limit or settings.only or settings.wait_s
    if not nodes or nodes[0].access.sudo_password is not None or is_partial or settings.yes or settings.dry_run:
        return False
    user = nodes[0].access.user
    show_message(
        f"sudo on {', '.join(node.name for node in nodes)} needs a password, so you are asked for it on every change. "
        f"picluster can make sudo passwordless, as on the cards it writes. Anyone who can log in as {user} or read "
        f"{path.with_suffix('.secrets')} then has root access to the Pis. `picluster reset` undoes this."
    )
    answer = ask_for_consent("Use sudo without a password from now on?").strip()
    if not answer or answer not in ANSWERS:
        show_message("sudo keeps its password for now. The next picluster up asks again, until you answer y or n")
        return False
    keeps_password = not ANSWERS[answer]
    document = read_document(path)
    editor = TomlEditor(document.text)
    editor.set(("access", "sudo_password"), str(keeps_password).lower())
    load(editor.text, str(path))
    replace_file_without_backup(path, document.encode(editor.text))
    show_message(f"your answer was saved in {path}: sudo_password = {str(keeps_password).lower()} in [access]")
    return True
