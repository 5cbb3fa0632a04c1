"""`picluster recover --login`: gets inventory, files and secrets from the running Pis, with the owner's own SSH login."""

from __future__ import annotations

import tomllib
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path

from picluster.agent.install.agent import CONFIGURATION, INVENTORY
from picluster.backup.secrets import SHEET_DUE_TEXT
from picluster.controller.cluster.commands.final_plan import apply_final_plan, find_applied_settings, is_complete
from picluster.controller.commands.generated_secrets import record_that_cluster_had_data
from picluster.controller.edits.folder_needs import knows_of_data
from picluster.controller.edits.holdings import Holdings, request_holdings
from picluster.controller.plan.commands.local_copy import record_rebuilt_folder
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.recovery.commands.lost_controller import HOST
from picluster.controller.recovery.commands.node_actions import RecoverySettings, remove_revoked_access
from picluster.controller.recovery.commands.survey import ASK_S
from picluster.controller.recovery.rebuilt_folder import (
    BACKUP_KEY,
    BACKUP_PASSWORD,
    CLUSTER_KEY,
    TIMERS,
    RebuiltFolder,
    rebuild_folder,
)
from picluster.controller.recovery.system.controller_files import (
    temporary_folder,
    unpack_seed_archive,
    write_missing_file,
)
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.model.inventory import Inventory, Node
from picluster.core.portable.permissions import make_private_directory
from picluster.core.system.files import create_file, ignore_in_git, replace_file_without_backup
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.node_failures import describe_failures_by_reason
from picluster.errors import PiclusterError
from picluster.inventory.files import read_inventory
from picluster.inventory.stored import load_installed
from picluster.provision.commands.console import QuietWatcher, choose_watcher
from picluster.provision.commands.ssh_session import NodeConnector, lock_cluster, open_session
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.nodes.requests import CommandRequest, Reply, call
from picluster.provision.remote.facts import collect_facts
from picluster.provision.secrets import PRIVATE, SHEET_DUE, Secrets, locate_secrets, make_secrets
from picluster.provision.ssh.keys import derive_public_key, make_key_pair
from picluster.provision.ssh.shell import connect
from picluster.provision.ssh.user_config import SshTarget
from picluster.provision.trust.known_hosts import KnownHosts
from picluster.services.commands.container_images import image_notes_path, open_container_images
from picluster.services.containers.image_choice import format_image_notes

NO_CLUSTER = '[cluster]\nname = "unknown"\n[nodes.unknown]\n'


class ReadNodeFile(CommandRequest[str]):
    """Read a file that every user of a node may read."""

    rights = Rights.LOGIN
    path: str

    def command(self) -> str:
        return f"cat {self.path}"

    def read(self, reply: Reply) -> str:
        reply.check()
        return "\n".join(reply.lines)


def recover_by_login(login: str, named_path: Path | None, settings: RecoverySettings) -> int:
    """Write the controller's files that are missing here, give the Pis this computer's keys, and return the exit code.

    No service is changed. After an interruption, it can be run again. Raises PiclusterError.
    """
    with temporary_folder() as scratch:
        inventory, known_hosts = _log_in_to_first_node(login, scratch)
        path = named_path or Path(f"{inventory.cluster}.toml")
        is_new = not path.exists()
        if is_new and not locate_secrets(path).exists() and any(path.parent.glob("[!.]*")):
            raise PiclusterError(f"there are other files here, but no {path}. Use an empty folder, or name your inventory")
        path = scratch / path.name if settings.dry_run else path
        try:
            make_private_directory(locate_secrets(path))
            write_missing_file(path.parent, Secrets(locate_secrets(path)).known_hosts_path, known_hosts.encode())
            watcher = QuietWatcher(inventory.nodes)
            connector = NodeConnector(inventory, Secrets(locate_secrets(path)), Prompts(watcher))
            with NodePool(connector.open, connector.prompts) as pool:
                nodes, folder = _fetch_folder(pool, inventory, path)
            watcher.clear_display()
            _write_secrets(path, folder, nodes)
            _write_other_files(path, folder, is_new=is_new)
        except OSError as error:
            raise PiclusterError(f"{error.filename} cannot be written: {error.strerror}") from error
        what = f"{path.name}, its files and its secrets" if is_new else f"the missing secrets of {path.name}"
        show_lines(f"{what} would be written into this folder" if settings.dry_run else f"✓ {what} were restored")
        if is_new and (timers := [Path(name).stem for name in folder.secrets if name.startswith(f"{TIMERS}/")]):
            show_message(
                f"! picluster up will remove the scheduled commands {join_with_and(timers)}, unless you first put their "
                f"apps back into [apps]. Their settings are in {locate_secrets(path).name}/{TIMERS}"
            )
        return 0 if settings.dry_run else _install_keys(path, nodes.values(), settings, is_new=is_new)


def _log_in_to_first_node(login: str, scratch: Path) -> tuple[Inventory, str]:
    """Return the inventory of the Pi at `[USER@]HOST[:PORT]`, and the line of known_hosts that the owner has confirmed."""
    if not (match := HOST.fullmatch(login)):
        raise PiclusterError(f"--login {login} does not name a Pi. Specify its address, such as pi@192.168.1.11")
    host = match["name"] or match["bracketed"] or match["bare"]
    target = SshTarget(host, (host,), int(match["port"]) if match["port"] else None, login.rpartition("@")[0] or None)
    watcher = QuietWatcher([Node(host)])
    connector = NodeConnector(load_installed(NO_CLUSTER), Secrets(scratch), Prompts(watcher))
    texts = []
    with NodePool(
        lambda _node: connect(target, connector.credentials, connector.trust, connector.configuration), connector.prompts
    ) as pool:
        for file in (INVENTORY, f"{CONFIGURATION}/agent.toml"):
            outcome = send_quietly(pool, [Node(host)], ReadNodeFile(file), ASK_S)[host]
            if outcome.value is None:
                fix = (
                    "This needs a Pi of the cluster, and your own key in its ~/.ssh/authorized_keys. See picluster docs lost"
                )
                raise PiclusterError(f"{host}: {outcome.failure}\n{fix}")
            texts.append(outcome.value)
    [key] = KnownHosts.parse(connector.trust.known_hosts.read_text(encoding="utf-8")).keys_of(host)
    return load_installed(texts[0]), KnownHosts().add(tomllib.loads(texts[1])["node"], key).text


def _fetch_folder(pool: NodePool, inventory: Inventory, path: Path) -> tuple[dict[str, Holdings], RebuiltFolder]:
    """Ask the nodes of the first Pi's inventory, and then those that only a newer inventory has."""
    known: dict[str, Node] = {}
    nodes: dict[str, Holdings] = {}
    failures = {}
    while unknown := {node.name: node for node in inventory.nodes if node.name not in known}:
        known |= unknown
        for name, outcome in send_quietly(pool, unknown.values(), request_holdings(), ASK_S).items():
            if outcome.value is None:
                failures[name] = str(outcome.failure)
            elif outcome.value.inventory and outcome.value.inventory.cluster == inventory.cluster:
                nodes[name] = outcome.value
        if not nodes:
            raise PiclusterError("\n".join(("no Pi of the cluster can be asked", *describe_failures_by_reason(failures))))
        inventory = max(nodes.values(), key=lambda holdings: holdings.installed_s).inventory or inventory
    for line in describe_failures_by_reason(failures):
        show_message(f"! not asked: {line}")

    def ask(names: Collection[str], question: FactsQuery) -> Mapping[str, Facts]:
        outcomes = send_quietly(pool, (known[name] for name in names), call(collect_facts, question), FACTS_TIMEOUT_S)
        if failed := {name: str(outcome.failure) for name, outcome in outcomes.items() if outcome.value is None}:
            raise PiclusterError("\n".join((*describe_failures_by_reason(failed), "Fix that, and run this again")))
        return {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}

    return nodes, rebuild_folder(nodes, ask, open_container_images(path, show_message).fetch_latest_digest)


def _write_secrets(path: Path, folder: RebuiltFolder, nodes: Mapping[str, Holdings]) -> None:
    """The backups keep the first word of their password. The second one is new, so there has to be a new sheet."""
    from picluster.backup.system.password import generate_backup_password  # noqa: PLC0415  it is slow to load

    directory = locate_secrets(path)
    inventory = load_installed(folder.inventory_text)
    secrets = dict(folder.secrets)
    if CLUSTER_KEY not in secrets:
        raise PiclusterError("no Pi has a cluster key that can be read. Turn on the other Pis, and run this again")
    for name in (CLUSTER_KEY, BACKUP_PASSWORD):
        if (directory / name).exists() and not (directory / name).read_bytes().startswith(secrets.get(name, b"").strip()):
            raise PiclusterError(
                f"{directory / name} is not the one that the Pis have. Move {directory} away, and try again"
            )
    if inventory.backup and nodes.keys() >= {*inventory.node_names}:  # then no backup has been made
        secrets.setdefault(BACKUP_PASSWORD, generate_backup_password().encode())
    if BACKUP_PASSWORD in secrets and not (directory / BACKUP_PASSWORD).exists():
        password = b"%s %s\n" % (secrets.pop(BACKUP_PASSWORD).strip(), generate_backup_password().encode())
        secrets |= {f"backup/{SHEET_DUE}": SHEET_DUE_TEXT.encode(), BACKUP_PASSWORD: password}
    if BACKUP_KEY in secrets:
        secrets[f"{BACKUP_KEY}.pub"] = derive_public_key(secrets[BACKUP_KEY], f"backups of {inventory.cluster}").encode()
    for name, content in secrets.items():
        write_missing_file(directory, directory / name, content)
    known_hosts = Secrets(directory).known_hosts_path
    if inventory.backup and not KnownHosts.parse(known_hosts.read_text(encoding="utf-8")).keys_of(inventory.backup.node):
        replace_file_without_backup(known_hosts, known_hosts.read_bytes() + folder.known_hosts.encode())  # that Pi is off
    make_secrets(path, inventory.node_names, str, make_key_pair, create_file)
    if any(map(knows_of_data, nodes.values())):
        record_that_cluster_had_data(path)


def _write_other_files(path: Path, folder: RebuiltFolder, *, is_new: bool) -> None:
    """The inventory comes last, so that other commands find none that lacks its files. It has the values of variables."""
    if folder.images:
        write_missing_file(path.parent, image_notes_path(path), format_image_notes(folder.images).encode(), 0o644)
    if is_new:
        for source, archive in folder.seeds.items():
            unpack_seed_archive(path.parent, path.parent / source, archive)
        for source, file in folder.files.items():
            write_missing_file(path.parent, path.parent / source, file.content, file.mode & 0o700)
        ignore_in_git(path.parent, [path.name])
        write_missing_file(path.parent, path, folder.inventory_text.encode(errors="surrogateescape"), PRIVATE)


def _install_keys(path: Path, nodes: Collection[Holdings], settings: RecoverySettings, *, is_new: bool) -> int:
    """Give the Pis the new login key, and the archive for backups. Return the exit code."""
    inventory = read_inventory(path)
    with lock_cluster(path, "recover"), open_session(path, inventory, choose_watcher(inventory.nodes)) as session:
        records = [holdings.applied for holdings in nodes]
        record_rebuilt_folder(session, records, is_from_nodes=is_new)
        remove_revoked_access(session, inventory, records)
        up_settings = UpSettings(yes=settings.yes, only=("ssh", "agent"), wheels=settings.wheels, may_add_sites=False)
        if not is_new:
            up_settings = replace(up_settings, installed=find_applied_settings(session, nodes))
        report = apply_final_plan(session, up_settings, with_edits=is_new)
    return 0 if is_complete(report) else 1
