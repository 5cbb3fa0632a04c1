"""Repeats the removals of VPN devices and site users in a copy of the secrets that is older than they are."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from picluster.controller.edits.outdated_copies import AppliedSettings
from picluster.controller.plan.commands.local_copy import list_revoked
from picluster.core.console.dialogue import show_message
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import replace_file_without_backup
from picluster.errors import PiclusterError
from picluster.inventory.files import read_document
from picluster.inventory.site_users import name_userlist_file
from picluster.provision.commands.ssh_session import Session
from picluster.sites.access_lists import list_device_credentials, list_user_credentials, remove_user_line
from picluster.sites.commands.site_users import prepare_userlists, remove_stored_user
from picluster.sites.settings import Sites
from picluster.sites.vpn.devices import remove_device_section
from picluster.sites.vpn.service import CONFIGURATION, find_vpn_service


def remove_revoked_access(session: Session, inventory: Inventory, on_nodes: Collection[AppliedSettings]) -> None:
    """Take each credential out of the secrets whose removal a node or this copy has recorded. Raises PiclusterError.

    A device or user that was added again has another credential, and stays.
    """
    if not (revoked := list_revoked(session.secrets, on_nodes)):
        return
    directory = session.secrets.directory
    vpn = find_vpn_service(inventory)
    if vpn and (name := dict(vpn.secrets).get(CONFIGURATION)) and (file := directory / name).exists():
        for device, digest in list_device_credentials(read_document(file).text).items():
            if digest in revoked:
                replace_file_without_backup(file, remove_device_section(read_document(file).text, device).encode())
                show_message(f"{device} had been removed from the VPN, so it was removed from {file} too")
    with suppress(PiclusterError):  # the plan reports a list that is unusable
        prepare_userlists(session.path, inventory, lambda _text: None)
    sites = inventory.setting(Sites)
    for list_name in sorted({site.users for site in sites.sites if site.users}) if sites else ():
        file = directory / name_userlist_file(list_name)
        for user, digest in list_user_credentials(read_document(file).text if file.exists() else "").items():
            if digest in revoked:
                remove_stored_user(session.path, list_name, user)
                replace_file_without_backup(file, remove_user_line(read_document(file).text, user).encode())
                show_message(f"{user} had been removed from the users {list_name}, and was removed from {directory} too")
