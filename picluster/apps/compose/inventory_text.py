"""Writes the services of a Compose file, with their address and their volumes, as text of an inventory."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from picluster.apps.compose.conversion import ConvertedProject
from picluster.inventory.apps import AppSource
from picluster.inventory.toml.writer import write_section
from picluster.services.containers.private_values import hide_private_settings, make_hider
from picluster.services.sections.writer import write_spec

SHORT_LEASE = "lease_ms = 3_000                     # fails over one second sooner; on Wi-Fi use 4_000\n"


def add_app_sections(app: AppSource) -> AppSource:
    """Return the app with the TOML text of the address, volume and services that it stands for, without private values."""
    others = [write_section(path, values) for path, values in app.other_sections.items()]

    def format_sections(*, is_typed: bool) -> str:
        return "\n".join([*others, *(write_spec(spec, make_hider, is_typed=is_typed) for spec in app.specs)])

    return replace(app, sections=format_sections(is_typed=False), node_sections=format_sections(is_typed=True))


def format_imported_sections(
    imported: ConvertedProject,
    address: str,
    node: str,
    new_address: str = "",
    existing: Collection[str] = (),
    *,
    is_printed: bool = False,
) -> str:
    """Return the TOML text of the imported services, with their new address and volumes.

    `address` is the name of the floating address that they follow, and `new_address` its IP address if it is a new one.
    `existing` names the volumes that have their sections already. A text that `is_printed` has no values from `.env`.
    """
    sections = [write_section(("addresses", address), {"address": new_address}) + SHORT_LEASE] if new_address else []
    sections += [
        write_spec(draft.build_spec(address), hide_private_settings if is_printed else None) for draft in imported.services
    ]
    for volume in (volume for volume in imported.volumes if volume.name not in existing):
        path = {"path": volume.path} if volume.path != f"/srv/{volume.name}" else {}
        sections.append(write_section(("volumes", volume.name), {"nodes": [node], **path}))
    return "\n".join(sections)
