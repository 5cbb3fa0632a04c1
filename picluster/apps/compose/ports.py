"""The ports of a service (docs.docker.com/reference/compose-file/services, `ports`)."""

from __future__ import annotations

from dataclasses import replace

from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.compose.section import Section
from picluster.core.model.containers import (
    Port,
    PortRange,
)
from picluster.inventory.toml.positions import KeyPath
from picluster.services.containers.option_reader import parse_port_numbers

LOOPBACK = {"127.0.0.1": "127.0.0.1", "localhost": "127.0.0.1", "[::1]": "::1", "::1": "::1"}
"""The addresses, by their spellings in Compose files."""
EVERYWHERE = ("", "0.0.0.0", "[::]", "::", "*")  # noqa: S104  addresses to read, not to listen on
SSH = 22
MOST = 32
"""Ports of a range that are written one by one. More stay one `PortRange`."""
EXAMPLE = 'Write the port of the host and the one in the container, "8080:80"'


def read_ports(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    for number, item in enumerate(section.items("ports")):
        path = (*section.at("ports"), str(number))
        if isinstance(item, str):
            whole, _, protocol = item.partition("/")
            outer, _, inside = whole.rpartition(":")
            host, _, published = outer.rpartition(":")
            _read_port(stack, draft, path, (host, published, inside, protocol or "tcp"))
        else:
            item.skip("name", "mode", "app_protocol")
            parts = (item.text(key) or "" for key in ("host_ip", "published", "target", "protocol"))
            host, published, inside, protocol = parts
            _read_port(stack, draft, path, (host, published, inside, protocol or "tcp"))
    draft.ports = list(dict.fromkeys(draft.ports))


def _read_port(stack: Stack, draft: ServiceDraft, path: KeyPath, words: tuple[str, str, str, str]) -> None:
    host, published, inside, protocol = *words[:3], words[3].lower()
    outer = parse_port_numbers(published or inside)
    inner = parse_port_numbers(inside)
    if not inner or not outer or (len(outer) != len(inner) and len(inner) != 1):
        stack.notes.mistake(path, "this is not a port", EXAMPLE)
        return
    stack.notes.count(path, 0, len(inner) if len(inner) <= MOST else len(inner) // MOST)
    if protocol == "tcp" and SSH in (inner if draft.host_network else outer[: len(inner)]):
        stack.notes.mistake(
            path, "port 22 is that of the Pi's SSH server, which picluster needs", 'Choose another, such as "2222:22"'
        )
        return
    if draft.host_network:
        listed = inner if protocol in ("tcp", "udp") and len(inner) <= MOST else ()  # they are open anyway
        draft.ports += [Port(port, port, protocol) for port in listed]
        draft.published.update({(port, protocol): port for port in inner})
        return
    if not published:
        stack.notes.change(path, "Compose would choose any free port", f"It is {inside} now")
    if len(outer) != len(inner):
        stack.notes.change(path, "Compose would choose one of these ports", f"It is {outer[0]} now")
        outer = outer[:1]
    draft.published.update({(port, protocol): number for number, port in zip(outer, inner, strict=True)})
    is_for_site = (stack.target.name, outer[0]) in stack.target.site_ports or outer[0] in stack.list_site_ports(draft.name)
    if host in LOOPBACK and len(outer) == 1 and protocol == "tcp" and is_for_site:
        host = ""
    if host in LOOPBACK or len(inner) > MOST or protocol not in ("tcp", "udp"):
        if host in LOOPBACK:
            site = f'Add a site with service = "{stack.target.name}" and port = {outer[0]}, or remove {host} from it'
            fix = site if stack.target.is_app else f"For a site, or for other machines, remove {host} from it"
            stack.notes.change(path, "it is open only to programs on the Pi itself, and not at the floating address", fix)
        ports = PortRange(outer[0], inner[0], len(inner), protocol, LOOPBACK.get(host, ""))
        draft.network = replace(draft.network, unmanaged_ports=(*draft.network.unmanaged_ports, ports))
        return
    if host not in EVERYWHERE:
        place = "its floating address" if stack.target.own_ports else "all addresses of the node"
        stack.notes.change(path, f"it was open at {host} only", f"It is open at {place} now")
    draft.ports += [Port(number, port, protocol) for number, port in zip(outer, inner, strict=True)]
