"""`picluster up` offers once to end the questions for sudo's password. The inventory keeps the answer."""

from __future__ import annotations

import argparse
from collections.abc import Collection
from pathlib import Path

from picluster.core.console.dialogue import confirmed, show_message
from picluster.core.model.inventory import Inventory, Role
from picluster.core.system.files import renew_file
from picluster.inventory import load
from picluster.inventory.files import read_document
from picluster.inventory.toml.editor import TomlEditor


def offer_to_end_password(path: Path, inventory: Inventory, asking: Collection[str], arguments: argparse.Namespace) -> bool:
    """`asking` are the nodes on which sudo wanted a password. Returns whether the inventory was changed.

    `--yes` does not agree to this, and a run for a part of the cluster cannot bring the answer to all nodes.
    """
    nodes = [node for node in inventory.nodes if node.name in asking and node.role is Role.MEMBER]
    is_partial = arguments.limit or arguments.only or arguments.wait
    if not nodes or nodes[0].access.sudo_password is not None or is_partial or arguments.yes or arguments.dry_run:
        return False
    user = nodes[0].access.user
    show_message(
        f"sudo on {', '.join(node.name for node in nodes)} wants a password, so each command that changes something asks."
    )
    show_message(f"picluster can turn that off, as on the cards that it writes. Then whoever logs in as {user}, or has")
    show_message(f"{path.with_suffix('.secrets')}, is root on the Pis without a password. `picluster reset` undoes it.")
    keeps = not confirmed("Use sudo without a password from now on?", arguments)
    document = read_document(path)
    editor = TomlEditor(document.text)
    editor.set(("access", "sudo_password"), str(keeps).lower())
    load(editor.text, str(path))
    renew_file(path, document.encode(editor.text))
    show_message(f"{path} has your answer: sudo_password = {str(keeps).lower()} in [access]")
    return True
