"""List, add or remove the phones and laptops that may connect to your home VPN.

    picluster vpn              list the devices
    picluster vpn add phone    let a new device connect

First run `picluster services add wireguard`. `add` runs `picluster up`, and `remove` changes nothing but the
device. A device's key is shown once, and is not stored. See docs/guides/vpn.md.

Exit code 0: done; 1: some nodes did not get the change, so run `picluster up` again; 2: no node got it.
"""

from __future__ import annotations

import json
import sys
from contextlib import nullcontext, redirect_stdout
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import JsonOption, flag, option, word
from picluster.core.console.qr_code import show_qr_code
from picluster.core.model.inventory import Inventory
from picluster.core.model.serialization import to_plain
from picluster.core.system.files import create_file, replace_file_without_backup
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.layout import format_table
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory
from picluster.inventory.files import read_document, read_inventory
from picluster.inventory.value_reader import suggest_option
from picluster.provision.secrets import locate_secrets
from picluster.sites.access_lists import list_device_credentials
from picluster.sites.vpn.devices import (
    Device,
    add_device_section,
    find_free_tunnel_address,
    list_vpn_devices,
    read_wireguard_setting,
    remove_device_section,
    render_device_configuration,
)
from picluster.sites.vpn.service import CONFIGURATION, TEMPLATE, find_vpn_service

if TYPE_CHECKING:
    from picluster.controller.cluster.revocation import AccessList

PRIVATE_MODE = 0o600


class ListOptions(InventoryOption, JsonOption):
    pass


class DeviceOptions(InventoryOption, JsonOption):
    device: str = word("DEVICE", if_missing="which device?", help="the name of the device, such as phone")
    yes: bool = flag("-y", "--yes", help="do not ask for confirmation")


class AddOptions(DeviceOptions):
    to: Path | None = option(
        "--to",
        parse=Path,
        metavar="FILE",
        help="write the device's configuration to this new file (default: show a QR code)",
    )


def run_list(options: ListOptions) -> int:
    """Print the VPN's devices with their addresses, and return the exit code."""
    path = find_inventory(options.inventory)
    devices = list_vpn_devices(read_document(find_server_configuration(path, read_inventory(path))).text)
    lines = format_table((device.address, device.name) for device in devices) or ["no devices yet: picluster vpn add phone"]
    show_lines(json.dumps(to_plain(devices), indent=2) if options.json else "\n".join(lines), verbatim=True)
    return 0


def find_server_configuration(path: Path, inventory: Inventory) -> Path:
    """Return the path of the WireGuard server's configuration among the secrets. Raises PiclusterError if there is no
    VPN."""
    service = find_vpn_service(inventory)
    name = dict(service.secrets).get(CONFIGURATION) if service else None
    if name is None:
        raise PiclusterError(f"{path} has no VPN. Add it: picluster services add wireguard")
    return locate_secrets(path) / name


def find_device_template(inventory_path: Path, inventory: Inventory) -> Path:
    """Return the path of the template for the configurations of new devices. Raises PiclusterError if the VPN names none.

    The template's name is relative to the inventory's folder.
    """
    service = find_vpn_service(inventory)
    name = dict(service.files).get(TEMPLATE) if service else None
    if name is None:
        line = f'files = {{ "{TEMPLATE}" = "wireguard/device.conf" }}'
        raise PiclusterError(f"the VPN in {inventory_path} has no settings for new devices. Add to its service: {line}")
    return inventory_path.parent / name


def run_add(options: AddOptions) -> int:
    """Add a device with new keys to the VPN, output its configuration as a QR code, a file or JSON, and return the exit
    code.

    This rewrites the server's configuration and runs `up`, whose code is returned. The device's configuration is output even
    if that code is not 0.
    """
    from picluster.sites.system.wireguard_keys import generate_device_keys  # noqa: PLC0415  its library takes a moment to load

    path = find_inventory(options.inventory)
    inventory = read_inventory(path)
    file = find_server_configuration(path, inventory)
    server = read_document(file).text
    try:
        keys = generate_device_keys(read_wireguard_setting(server, "PrivateKey"))
    except ValueError:
        raise PiclusterError(f"{file} has no valid PrivateKey. Restore the file from a backup") from None
    source = find_device_template(path, inventory)
    template = read_document(source).text
    device = Device(options.device, str(find_free_tunnel_address(server, template, str(source))))
    new_server = add_device_section(server, device, keys)
    text = render_device_configuration(template, str(source), inventory, device, keys)
    if options.to:
        _create_private_file(options.to, text)
    try:
        code = apply_server_configuration(path, file, server, new_server, yes=options.yes, as_json=options.json)
    except BaseException:
        if options.to:
            options.to.unlink()
        raise
    if options.json:
        configuration_entry = {"file": str(options.to)} if options.to else {"configuration": text}
        print(json.dumps({"name": device.name, "address": device.address, **configuration_entry}, indent=2))
    elif options.to:
        show_lines(
            f"Import {options.to} into WireGuard on {device.name}, then delete the file: it gives access to your network."
        )
    else:
        show_qr_code(text)
        show_lines(f"Scan this with the WireGuard app on {device.name}. Keep it private: it gives access to your network.")
    if not read_wireguard_setting(text, "DNS"):
        show_message(f"{device.name} keeps its own DNS server, which may not resolve your sites. See picluster docs vpn")
    if code:
        show_message(f"{device.name} may not be able to connect until `picluster up` succeeds")
    return code


def run_remove(options: DeviceOptions) -> int:
    """Remove a device from the VPN's configuration, here and on the nodes, and return the exit code."""
    from picluster.controller.cluster.commands.access_removal import open_access_removal  # noqa: PLC0415  it loads SSH

    path = find_inventory(options.inventory)
    name = options.device
    with open_access_removal(path, "vpn remove") as removal:
        access = removal.find_list(_find_device_list, f"{path} has no VPN")
        file = locate_secrets(path) / access.secret
        own = list_device_credentials(read_document(file).text) if file.exists() else {}
        names = sorted({*own, *removal.fetch_names(access)})
        if name not in names:
            advice = suggest_option(name, names) if names else "There are none"
            raise removal.build_error(f"there is no device {name!r}. {advice}")
        if not confirm(f"Remove {name} from the VPN?", yes=options.yes):
            raise PiclusterError("no VPN device was changed")
        code = removal.remove(access, name)
    if options.json:
        print(json.dumps({"name": name, "removed": not code}, indent=2))
    elif not code:
        show_lines(f"✓ {name} can no longer connect")
    if code == 1:
        missed = join_with_and(sorted(removal.failures))
        show_message(f"{name} was removed, except on {missed}, where the VPN stops within 3 minutes. Then run: picluster up")
    elif code:
        show_message(f"{name} can still connect, because no Pi got the change. Run this again")
    return code


def _find_device_list(inventory: Inventory) -> AccessList | None:
    from picluster.controller.cluster.revocation import AccessList  # noqa: PLC0415  it loads the planner

    service = find_vpn_service(inventory)
    if service is None or CONFIGURATION not in dict(service.secrets):
        return None
    return AccessList(service, CONFIGURATION, list_device_credentials, remove_device_section)


def apply_server_configuration(path: Path, file: Path, before: str, after: str, *, yes: bool, as_json: bool) -> int:
    """Replace the text `before` of the server's configuration `file` by `after`, run `up` for the inventory at `path`, and
    return its exit code.

    If `up` is declined, refuses the plan, raises or is interrupted, the old text is put back, so that the command can be
    repeated. If it only reports failures, the new text stays. Raises PiclusterError if the plan is refused or declined,
    or the file has changed meanwhile. `yes` applies the plan without confirmation, and `as_json`
    sends the output of `up` to standard error.
    """
    from picluster.controller.commands.up_run import UpRun  # noqa: PLC0415  SSH is loaded where it is wanted
    from picluster.controller.plan.commands.up_settings import UpSettings  # noqa: PLC0415  as above
    from picluster.provision.commands.console import choose_watcher  # noqa: PLC0415  as above
    from picluster.provision.commands.ssh_session import lock_cluster, open_session  # noqa: PLC0415  as above

    inventory = read_inventory(path)
    with (
        redirect_stdout(sys.stderr) if as_json else nullcontext(),
        lock_cluster(path, "vpn"),
        open_session(path, inventory, choose_watcher(inventory.nodes, quiet=as_json)) as session,
    ):
        if read_document(file).text != before:
            raise PiclusterError(f"{file} was changed in the meantime. Run this again")
        up_run = UpRun(session, UpSettings(yes=yes))
        replace_file_without_backup(file, after.encode())
        try:
            up_round = up_run.plan_and_apply(())
        except BaseException:
            replace_file_without_backup(file, before.encode())
            raise
        if up_round.plan.refusals:
            replace_file_without_backup(file, before.encode())
            raise PiclusterError("no VPN device was changed. Fix the problem above, then run this command again")
        if up_round.report is None:
            replace_file_without_backup(file, before.encode())
            raise PiclusterError("no VPN device was changed")
        return up_run.print_result(up_round.plan, up_round.report)


def _create_private_file(file: Path, text: str) -> None:
    """Write a new file that only its owner can read. Raises PiclusterError if it exists or cannot be written."""
    try:
        create_file(file, text, PRIVATE_MODE)
    except OSError as error:
        raise PiclusterError(f"{file} cannot be created: {error.strerror}. Choose another file") from error


COMMAND = CommandGroup(
    Subcommand("", "list the devices that may connect to the VPN", Command(ListOptions, run_list, only_looks=True)),
    Subcommand(
        "add",
        "add a device to the VPN and show a QR code for its WireGuard app",
        Command(AddOptions, run_add),
        "    picluster vpn add phone                      show a QR code to scan\n"
        "    picluster vpn add laptop --to laptop.conf    write a configuration file instead\n\n"
        "The command runs `picluster up`. The device's key is shown once and is not stored. See docs/guides/vpn.md.",
    ),
    Subcommand(
        "remove",
        "remove a device from the VPN and disconnect it",
        Command(DeviceOptions, run_remove),
        "    picluster vpn remove phone    lock out a lost phone\n\n"
        "Your other edits wait, and a mistake in the inventory does not stop it. See docs/guides/vpn.md.",
    ),
)
