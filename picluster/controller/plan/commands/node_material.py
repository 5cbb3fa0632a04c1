"""Collects what the controller installs on nodes: keys, secrets, units, and the files of services and features."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster import features
from picluster.backup.secrets import read_host_keys
from picluster.controller.commands.generated_secrets import (
    load_backup_secrets,
    load_volume_key,
)
from picluster.core.model.inventory import Inventory
from picluster.core.system.scratch_copy import open_scratch_copy
from picluster.power.commands.node_outlets import read_plug_secrets
from picluster.provision.commands.ssh_session import Session
from picluster.provision.needs import Needs
from picluster.provision.node_context import Material
from picluster.provision.secrets import Secrets
from picluster.provision.software.unit_files import read_unit_files
from picluster.services.install.service_files import ServiceFiles, read_service_files
from picluster.sites.commands.site_certificates import prepare_certificates


def prepare_material(
    session: Session,
    inventory: Inventory,
    content: bytes,
    show_message: Callable[[str], None],
    *,
    dry_run: bool,
    fallback: ServiceFiles | None = None,
) -> Material:
    """Missing keys and certificates are created, in a dry run only in a copy of the secrets. `content` is the inventory's
    text for the nodes, and `fallback` stands in for files of services that this machine lacks."""
    path = session.path
    if not dry_run:
        prepare_certificates(path, inventory, show_message)
        return _read_material(path, inventory, content, session.secrets, show_message, fallback)
    with open_scratch_copy(session.secrets.directory, "lock") as copy:
        prepare_certificates(copy.with_name(path.name), inventory, lambda _text: None)
        material = _read_material(path, inventory, content, Secrets(copy), show_message, fallback)
    # Host keys are read later, after the logins that may add some.
    return replace(material, backup=replace(material.backup, host_keys=partial(read_host_keys, session.secrets)))


def _read_material(
    path: Path,
    inventory: Inventory,
    content: bytes,
    secrets: Secrets,
    show_message: Callable[[str], None],
    fallback: ServiceFiles | None,
) -> Material:
    service_files = read_service_files(inventory, path, secrets, show_message, fallback)
    units = read_unit_files()
    public_key_path = Path(f"{secrets.controller_key_path}.pub")
    return Material(
        cluster_key=secrets.read_cluster_key(),
        inventory_text=content,
        authorized_key=public_key_path.read_text(encoding="utf-8").strip(),
        units=units,
        sysusers=units["sysusers.conf"],
        service_files=service_files.files,
        service_secrets=service_files.secrets,
        volume_key=load_volume_key(secrets, inventory),
        plug_secrets=read_plug_secrets(path, inventory),
        backup=load_backup_secrets(inventory, path, secrets),
        supplies=tuple(
            needs.supply(str(path), inventory) for needs in features.load_feature_parts("install", Needs) if needs.supply
        ),
    )
