"""Offers to let sudo on the Pis work without a password."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path

from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.core.console.dialogue import confirm, show_message
from picluster.core.model.inventory import Inventory, Role
from picluster.core.system.files import replace_file_without_backup
from picluster.inventory import load
from picluster.inventory.files import read_document
from picluster.inventory.toml.editor import TomlEditor


def offer_passwordless_sudo(path: Path, inventory: Inventory, asking: Collection[str], settings: UpSettings) -> bool:
    """Ask the owner once whether sudo on the Pis should work without a password, and write the answer to the inventory.

    `asking` are the nodes on which sudo wanted a password. Returns whether the inventory was changed.

    `--yes` does not agree to this, and a run for a part of the cluster cannot bring the answer to all nodes. So nothing is
    asked in those cases, nor in a dry run, if no member wanted a password, or if `sudo_password` is set. Either answer is
    written to `path`, and gives True.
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
    keeps_password = not confirm("Use sudo without a password from now on?", yes=settings.yes)
    document = read_document(path)
    editor = TomlEditor(document.text)
    editor.set(("access", "sudo_password"), str(keeps_password).lower())
    load(editor.text, str(path))
    replace_file_without_backup(path, document.encode(editor.text))
    show_message(f"your answer was saved in {path}: sudo_password = {str(keeps_password).lower()} in [access]")
    return True
