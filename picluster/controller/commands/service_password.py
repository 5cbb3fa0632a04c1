"""`picluster services password`: changes the password of a recipe's service or USER@SITE, in the secrets and on the Pis."""

from __future__ import annotations

from picluster.apps.commands.change_password import store_password
from picluster.controller.cluster.commands.final_plan import apply_secrets
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines
from picluster.core.console.options import Completion, flag, word
from picluster.core.portable.console import has_keyboard
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory
from picluster.inventory.files import read_inventory
from picluster.provision.secrets import Secrets, locate_secrets
from picluster.services.install.service_files import read_available_service_files
from picluster.sites.commands.site_users import store_site_password
from picluster.sites.settings import REVERSE_PROXY


class PasswordOptions(InventoryOption):
    service: str = word(
        "NAME", completes=Completion.SERVICES, if_missing="which service?", help="an app or service, or USER@SITE"
    )
    yes: bool = flag("-y", "--yes", help="generate a password without asking for confirmation")


def run(options: PasswordOptions) -> int:
    """Store a new password in the secrets, install it on the Pis, and return the exit code.

    The user types it, or with `--yes` it is generated. A name with `@` means a site's login. The password stays stored if
    installing it fails. Raises PiclusterError with neither a terminal nor `--yes`.
    """
    if not (options.yes or has_keyboard()):
        raise PiclusterError("there is no terminal to read a password from. Use --yes to generate one")
    path = find_inventory(options.inventory)
    inventory = read_inventory(path)
    if "@" in options.service:
        file = store_site_password(path, options.service, asks=not options.yes)
        changed = [name for service in inventory.services if service.name == REVERSE_PROXY for _, name in service.secrets]
        section = "sites"
    else:
        before = read_available_service_files(inventory, path, Secrets(locate_secrets(path))).secrets
        file = store_password(path, options.service, typed=not options.yes)
        after = read_available_service_files(inventory, path, Secrets(locate_secrets(path))).secrets
        changed = [name for name in after if after[name] != before.get(name)]
        section = f"services.{options.service}"
    show_lines(f"✓ {file} has the new password")
    code = 2
    try:
        code = apply_secrets(path, "services password", yes=options.yes, own=changed, section=section)
    finally:
        if code:
            show_lines("✗ not all Pis have it yet. Fix the problem, then run: picluster up")
    return code


COMMAND = Command(PasswordOptions, run)
