"""Writes one node's card in the middle of other work, which must not continue as root.

If only root may write the card, sudo runs this module as a program, with the inventory and the node as its arguments.
"""

from __future__ import annotations

import sys
from pathlib import Path

from picluster.cards.commands.card_commands import flash_cards
from picluster.cards.commands.card_secrets import ClusterCards
from picluster.cards.commands.disk_choice import DiskSettings
from picluster.cards.commands.image_choice import ImageSettings
from picluster.core.console.dialogue import show_message
from picluster.core.console.silence import SILENCE_NOTICE
from picluster.core.portable.processes import run_interactively
from picluster.core.system.sudo_user import sudo_prefix
from picluster.errors import PiclusterError, RootNeededError


def write_replacement_card(inventory_path: Path, node: str, *, may_use_sudo: bool = True) -> bool:
    """Ask for the disk, and write the usual image to it. Returns whether that has succeeded, and prints why not.

    If only root may write the card and `may_use_sudo` is set, a new process does it under sudo.
    """
    try:
        try:
            return flash_cards(ClusterCards.load(inventory_path), [node], ImageSettings(), DiskSettings()) == 0
        except RootNeededError as error:
            if not may_use_sudo:
                raise
            show_message(f"{error}; using sudo")
            SILENCE_NOTICE.suspend()
            # -P: root imports nothing from the working directory.
            return run_interactively([*sudo_prefix(), sys.executable, "-Pm", __name__, str(inventory_path), node]) == 0
    except (PiclusterError, OSError) as error:
        show_message(f"the card for {node} was not written: {error}")
        return False


if __name__ == "__main__":
    try:
        sys.exit(0 if write_replacement_card(Path(sys.argv[1]), sys.argv[2], may_use_sudo=False) else 1)
    except KeyboardInterrupt:
        sys.exit(130)
