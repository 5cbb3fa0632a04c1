"""The sections `[apps.NAME]`, each of which names a Compose file."""

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from picluster.core.model.inventory import Inventory
from picluster.inventory.app_parts import AppUrls
from picluster.inventory.apps import AppSource, apps_of
from picluster.inventory.section import Expansion, Section
from picluster.inventory.service_spec import APP_KEYS
from picluster.inventory.value_reader import Table

URL = re.compile(r"https?://[\w.-]+(?::\d{1,5})?(?:/\S*)?")


def expand(root: Table, content: Mapping[str, Any]) -> Expansion:
    """Replace each section `[apps.NAME]` by the address, volume and services of its Compose file."""
    from picluster.apps.compose.app_sections import expand_apps  # noqa: PLC0415  nodes read no YAML

    expansion = expand_apps(root, content)
    urls = tuple((app, keys["url"]) for app, keys in content["apps"].items() if "url" in keys)
    for app, url in urls:
        if not (isinstance(url, str) and url.isprintable() and URL.fullmatch(url)):
            fix = 'Use a URL such as "https://photos.example.org/"'
            root.findings.add(("apps", app, "url"), "this is not the URL of a web page", fix)
    root.findings.raise_if_any()
    return replace(expansion, settings=(*expansion.settings, AppUrls(urls))) if urls else expansion


def complete(root: Table, inventory: Inventory) -> Inventory:
    """Return the inventory with each app judged and written out as TOML, and warn in `root` of links that cannot work. An
    inventory with mistakes or without apps is returned unchanged.

    This runs after the owner's keys for the services of the apps have been read.
    """
    if not apps_of(inventory) or root.findings.mistakes:
        return inventory
    from picluster.apps.compose.inventory_text import add_app_sections  # noqa: PLC0415  as above
    from picluster.apps.needs import list_app_needs  # noqa: PLC0415  as above
    from picluster.runtime.places import GATEWAY  # noqa: PLC0415  as above
    from picluster.services.links.calls import list_links  # noqa: PLC0415  as above
    from picluster.services.links.machine_ports import LOOPBACK_NAMES  # noqa: PLC0415  as above
    from picluster.services.links.peers import get_network  # noqa: PLC0415  as above

    for link in (link for link in list_links(inventory) if not link.works):
        problem = f"{link.caller.name} cannot reach {link.target} because links need IPv4 and the default container network"
        fix = f"Publish that port of {link.callee.app}, and call it at its floating address"
        if link.host in LOOPBACK_NAMES or any(ports.at == GATEWAY for ports in get_network(link.callee).unmanaged_ports):
            problem = f"{link.caller.name} cannot reach {link.target}, which is open only to containers on the same Pi"
            fix = f'Set address = "{link.callee.address}" in [apps.{link.caller.app}]'
        root.findings.warn(("apps", link.caller.app, "compose"), problem, fix)
    settings = (add_app_sections(one) if isinstance(one, AppSource) else one for one in inventory.settings)
    return replace(inventory, settings=(*settings, *list_app_needs(inventory, root.findings.source)))


PART = Section(
    keys={
        "": ("apps",),
        "apps.*": (
            "compose",
            "address",
            "nodes",
            "keep",
            "size",
            "disks",
            "shares",
            "volume",
            "was",
            "folders",
            "volumes",
            "main",
            "rehearse",
            "disposable",
            "from",
            "without",
            "leave_out",
            "old_address",
            "old_ports",
            "calls",
            *(key.name for key in APP_KEYS.values()),
            "url",
            "services",
            "timers",
        ),
        "apps.*.timers.*": ("schedule", "command", "service", "user", "workdir", "environment", "time_zone", "timeout_s"),
    },
    expand=expand,
    complete=complete,
)
