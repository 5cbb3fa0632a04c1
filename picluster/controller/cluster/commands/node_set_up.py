"""The options and steps that `picluster node add`, `remove` and `replace` share."""

from __future__ import annotations

from pathlib import Path

from picluster.controller.cluster.commands.final_plan import is_complete
from picluster.controller.commands.membership_editor import MembershipEditor
from picluster.controller.commands.set_up_options import WheelsOption
from picluster.controller.plan.report import Report
from picluster.controller.protection.costs import advise_on_voters
from picluster.core.console.dialogue import show_message
from picluster.core.console.options import YesOption, flag
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import create_file
from picluster.failover.wire import Keyring
from picluster.inventory.commands.inventory_option import InventoryWord
from picluster.provision.commands.forget_host import remove_known_host_key
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair

NOTHING_DONE = "nothing was done"


class InstallOptions(InventoryWord, WheelsOption, YesOption):
    with_edits: bool = flag("--with-edits", help="also apply the edits that wait for `picluster up`")


def judge_newcomer(path: Path, name: str, report: Report | None, *, awaits_vote: bool = False) -> int:
    """Return 0 if the plan has set the node up and the others hear it. Otherwise say so, and return the exit code."""
    if report is None:
        return 1
    has_failed = any(node.node == name for node in report.failed)
    if not has_failed and report.standing is not None and name not in report.standing.unheard:
        return 0
    vote = " It does not vote yet." * awaits_vote
    command = f"picluster node add {name}{' --voter' * awaits_vote}"
    show_message(f"{name} is in {path} but is not set up.{vote} When it is reachable, run: {command}")
    return 2 if has_failed else 1


def conclude_set_up(editor: MembershipEditor, report: Report | None) -> int:
    """Say which data a new card lacks, and return the exit code."""
    if report is not None:
        editor.relist_backups(report)
    editor.warn_of_missing_data()
    return 0 if is_complete(report) else 1


def make_host_key(path: Path, name: str) -> None:
    """Make the host key for the node's card, if there is none."""
    make_secrets(path, [name], Keyring.fresh, make_key_pair, create_file)


def forget_host_key(path: Path, name: str) -> Path:
    """Delete the host key that was made for the node's card, and its known host keys; returns the path of the former."""
    key_path = open_secrets(path).host_key_path(name)
    key_path.unlink(missing_ok=True)
    Path(f"{key_path}.pub").unlink(missing_ok=True)
    remove_known_host_key(path, name)
    return key_path


def warn_of_even_voters(inventory: Inventory) -> None:
    """Print a warning if the inventory has an even number of voters and no tie breaker."""
    if advice := advise_on_voters(inventory):
        show_message(f"! {advice}")
