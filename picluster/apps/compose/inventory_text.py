"""The imported services as text of an inventory."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping

from picluster.apps.compose.draft import Keys, Value
from picluster.apps.compose.stack import Imported
from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.value_reader import BARE_KEY

WIDEST = 110
"""Characters of a list in one line."""
FEW = 2
"""Variables that stand in one line."""

SHORT_LEASE = "lease_ms = 3_000                     # a second less to wait after a power cut; on Wi-Fi write 4_000"


def written(imported: Imported, address: str, node: str, new_address: str = "", existing: Collection[str] = ()) -> str:
    """`address` is the name of the floating address that they follow; `new_address` its value where it is a new one.
    `existing` are volumes that have their sections already."""
    parts = [f"[addresses.{address}]\naddress = {_spelled(new_address)}\n{SHORT_LEASE}\n"] if new_address else []
    parts += [section_text(("services", keys.name), service_keys(keys, address)) for keys in imported.services]
    for volume in (volume for volume in imported.volumes if volume.name not in existing):
        path = {"path": volume.path} if volume.path != f"/srv/{volume.name}" else {}
        parts.append(section_text(("volumes", volume.name), {"nodes": [node], **path}))
    return "\n".join(parts)


def service_keys(keys: Keys, address: str) -> dict[str, object]:
    settings: dict[str, Value] = {
        "image": keys.image,
        "address": address,
        "network": "host" if keys.host_network else "",
        "ports": keys.ports,
        "volumes": keys.volumes,
        "shares": keys.shares,
        "packages": keys.packages,
        "devices": keys.devices,
        "files": keys.files,
        "secrets": keys.secrets,
        **keys.others,
        "options": keys.options,
        "environment": keys.environment,
    }
    return {key: value for key, value in settings.items() if value}


def section_text(path: KeyPath, keys: Mapping[str, object]) -> str:
    """Many variables get a section of their own."""
    variables = keys.get("environment")
    if isinstance(variables, Mapping) and len(variables) > FEW and len(path) == 2:
        others = {key: value for key, value in keys.items() if key != "environment"}
        return section_text(path, others) + section_text((*path, "environment"), variables)
    lines = [f"[{'.'.join(map(_key, path))}]", *(f"{_key(key)} = {_spelled(value)}" for key, value in keys.items())]
    return "".join(f"{line}\n" for line in lines)


def _spelled(value: object) -> str:
    if isinstance(value, str):
        return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
    if isinstance(value, Mapping):
        return f"{{ {', '.join(f'{_key(name)} = {_spelled(item)}' for name, item in value.items())} }}"
    if not isinstance(value, list):
        return str(value).lower()
    line = f"[{', '.join(map(_spelled, value))}]"
    return line if len(line) <= WIDEST else "".join(["[\n", *(f"    {_spelled(item)},\n" for item in value), "]"])


def _key(name: str) -> str:
    return name if BARE_KEY.fullmatch(name) else _spelled(name)
