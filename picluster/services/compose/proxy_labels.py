"""Traefik's labels (doc.traefik.io/traefik/reference/routing-configuration/other-providers/docker): the names by which
a container was reached become sites of the front door."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from picluster.inventory.value_reader import DOMAIN
from picluster.services.compose.draft import Keys, Stack
from picluster.services.containers.install import WORDS_FILE

RULE = re.compile(r"--label=traefik\.http\.routers\.[^.=]+\.rule=(.*)", re.IGNORECASE)
HOST = re.compile(r"Host\(`([^`]+)`\)")
PORT = re.compile(
    r"--label=traefik\.http\.services\.[^.=]+\.loadbalancer\.server\.port=([1-9][0-9]{0,3}|[1-5][0-9]{4})", re.I
)
SPECIAL = re.compile(r"--label=traefik\.http\.[^=]*(?:middlewares|server\.scheme)", re.IGNORECASE)
"""A middleware may ask for a password, so its container must not be opened without it."""


@dataclass(frozen=True, slots=True)
class ProxiedName:
    name: str
    service: str
    port: int


def read_proxy_labels(services: Mapping[str, Keys], stack: Stack) -> list[ProxiedName]:
    """Publishes the ports that the names need. `services` are by their names in the file."""
    found: list[ProxiedName] = []
    for name, keys in services.items():
        rules = [rule[1] for rule in map(RULE.fullmatch, keys.options) if rule]
        if not rules or "--label=traefik.enable=false" in keys.options:
            continue
        hosts = list(dict.fromkeys(host.lower() for rule in rules for host in HOST.findall(rule)))
        is_plain = WORDS_FILE not in keys.secrets  # a label may be hidden there
        is_plain &= not any(HOST.sub("", rule).strip("| ") for rule in rules) and not any(map(SPECIAL.match, keys.options))
        ports = {int(port[1]) for port in map(PORT.fullmatch, keys.options) if port}
        is_clear = is_plain and len(ports) == 1 and hosts and all(map(DOMAIN.fullmatch, hosts))
        place = ("services", name, "labels")
        if is_clear and (number := _published(min(ports), keys, services)):
            found += [ProxiedName(host, keys.name, number) for host in hosts]
            mend = f'The front door does that, with [sites."{hosts[0]}"], service = "{keys.name}" and port = {number}'
            stack.notes.change(place, f"Traefik does not forward {hosts[0]} to it", mend)
        else:
            mend = "Publish its port, and add a site for it. Sites have no middlewares, and no rules for paths"
            stack.notes.leave(place, "no proxy reads its labels for Traefik", mend)
    return found


def _published(inside: int, keys: Keys, services: Mapping[str, Keys]) -> int:
    """The port of the node; 0 if there can be none."""
    if keys.host_network:
        return inside
    number = keys.published.get((inside, "tcp"))
    if number is not None:
        return number if any(port.partition(":")[0] == str(number) for port in keys.ports) else 0
    taken = {22, *(port for other in services.values() for port in other.published.values())}
    if inside in taken or "network" in keys.others or "oneshot" in keys.others:
        return 0
    keys.published[inside, "tcp"] = inside
    keys.ports.append(str(inside))
    return inside
