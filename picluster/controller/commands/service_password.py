"""`picluster services password`: changes the password of a recipe's service or USER@SITE, or removes such a user."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from picluster.apps.commands.change_password import store_password
from picluster.controller.cluster.commands.access_removal import open_access_removal
from picluster.controller.cluster.commands.final_plan import apply_secrets
from picluster.controller.cluster.revocation import AccessList
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import Completion, flag, word
from picluster.core.model.inventory import Inventory
from picluster.core.portable.console import has_keyboard
from picluster.core.texts.amounts import join_with_and
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory
from picluster.inventory.files import read_inventory
from picluster.inventory.site_users import name_userlist_file
from picluster.inventory.value_reader import suggest_option
from picluster.provision.secrets import Secrets, locate_secrets
from picluster.services.install.service_files import read_available_service_files
from picluster.sites.access_lists import list_user_credentials, remove_user_line
from picluster.sites.commands.site_users import list_stored_users, remove_stored_user, store_site_password
from picluster.sites.settings import REVERSE_PROXY, Site, Sites


class PasswordOptions(InventoryOption):
    service: str = word(
        "NAME", completes=Completion.SERVICES, if_missing="which service?", help="an app or service, or USER@SITE"
    )
    yes: bool = flag("-y", "--yes", help="generate a password without asking for confirmation")
    remove: bool = flag("--remove", help="remove the user USER@SITE, and change nothing else")


def run(options: PasswordOptions) -> int:
    """Store a new password in the secrets, install it on the Pis, and return the exit code.

    The user types it, or with `--yes` it is generated. A name with `@` means a site's login. The password stays stored if
    installing it fails. Raises PiclusterError with neither a terminal nor `--yes`.
    """
    if options.remove:
        return remove_site_user(find_inventory(options.inventory), options.service, yes=options.yes)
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


def remove_site_user(path: Path, login: str, *, yes: bool) -> int:
    """Remove the user of `login`, which is `USER@SITE`, from the site's list, here and on the Pis. Returns the exit code."""
    with open_access_removal(path, "services password") as removal:
        guarded = [site for inventory in removal.inventories for site in _list_sites_with_login(inventory)]
        site = next((site for site in guarded if login.endswith(f"@{site.key}")), None)
        if site is None or site.users is None:
            keys = ", ".join(dict.fromkeys(site.key for site in guarded)) or "none"
            raise removal.build_error(f"{login} is not USER@SITE for a site with a login. Sites with a login: {keys}")
        user = login.removesuffix(f"@{site.key}")
        access = removal.find_list(partial(_find_user_list, site.users), f"the reverse proxy has no list {site.users}")
        names = sorted({*list_stored_users(path, site.users), *removal.fetch_names(access)})
        if user not in names:
            advice = suggest_option(user, names) if names else "There are none"
            raise removal.build_error(f"{site.key} has no user {user!r}. {advice}")
        sites = join_with_and(list(dict.fromkeys(other.key for other in guarded if other.users == site.users)))
        if not confirm(f"Remove {user} from {sites}?", yes=yes):
            raise PiclusterError("no user was removed")
        remove_stored_user(path, site.users, user)
        code = removal.remove(access, user)
    if not code:
        show_lines(f"✓ {user} can no longer log in to {sites}")
    elif code == 1:
        missed = join_with_and(sorted(removal.failures))
        show_message(f"{user} was removed, except on {missed}. To finish, run this again, or: picluster up")
        show_message(
            "  Until then, a Pi that was off serves no sites, and one that stayed on stops serving them within 3 minutes"
        )
    else:
        show_message(f"{user} can still log in, because no Pi got the change. Run this again")
    return code


def _list_sites_with_login(inventory: Inventory) -> list[Site]:
    sites = inventory.setting(Sites)
    return [site for site in sites.sites if site.users] if sites else []


def _find_user_list(list_name: str, inventory: Inventory) -> AccessList | None:
    for service in (service for service in inventory.services if service.name == REVERSE_PROXY):
        for path in (path for path, name in service.secrets if name == name_userlist_file(list_name)):
            return AccessList(service, path, list_user_credentials, remove_user_line)
    return None


COMMAND = Command(PasswordOptions, run)
