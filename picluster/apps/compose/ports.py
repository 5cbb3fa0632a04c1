"""The ports of a service (docs.docker.com/reference/compose-file/services, `ports`)."""

from __future__ import annotations

import re

from picluster.apps.compose.draft import Keys, Stack
from picluster.apps.compose.section import Section
from picluster.inventory.toml.positions import KeyPath

RANGE = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?")
LOOPBACK = ("127.0.0.1", "[::1]", "::1", "localhost")
EVERYWHERE = ("", "0.0.0.0", "[::]", "::", "*")  # noqa: S104  addresses to read, not to listen on
SSH = 22
MOST = 32
"""Ports of a range that are written one by one. More become an option, which says it in one line."""
EXAMPLE = 'Write the port of the host and the one in the container, "8080:80"'


def read_ports(section: Section, keys: Keys, stack: Stack) -> None:
    for number, item in enumerate(section.items("ports")):
        path = (*section.at("ports"), str(number))
        if isinstance(item, str):
            whole, _, protocol = item.partition("/")
            outer, _, inside = whole.rpartition(":")
            host, _, published = outer.rpartition(":")
            _read_port(stack, keys, path, (host, published, inside, protocol or "tcp"))
        else:
            item.skip("name", "mode", "app_protocol")
            parts = (item.text(key) or "" for key in ("host_ip", "published", "target", "protocol"))
            host, published, inside, protocol = parts
            _read_port(stack, keys, path, (host, published, inside, protocol or "tcp"))
    keys.ports = list(dict.fromkeys(keys.ports))


def _read_port(stack: Stack, keys: Keys, path: KeyPath, words: tuple[str, str, str, str]) -> None:
    host, published, inside, protocol = *words[:3], words[3].lower()
    outer, inner = _numbers(published or inside), _numbers(inside)
    if not inner or not outer or (len(outer) != len(inner) and len(inner) != 1):
        stack.notes.mistake(path, "this is not a port", EXAMPLE)
        return
    stack.notes.count(path, 0, len(inner) if len(inner) <= MOST else len(inner) // MOST)
    if protocol == "tcp" and SSH in (inner if keys.host_network else outer[: len(inner)]):
        stack.notes.mistake(
            path, "port 22 is that of the Pi's SSH server, which picluster needs", 'Choose another, such as "2222:22"'
        )
        return
    if keys.host_network:
        listed = inner if protocol in ("tcp", "udp") and len(inner) <= MOST else ()  # they are open anyway
        keys.ports += [_spelled(port, port, protocol) for port in listed]
        keys.published.update({(port, protocol): port for port in inner})
        return
    if not published:
        stack.notes.change(path, "Compose would choose any free port", f"It is {inside} now")
    if len(outer) != len(inner):
        stack.notes.change(path, "Compose would choose one of these ports", f"It is {outer[0]} now")
        outer = outer[:1]
    keys.published.update({(port, protocol): number for number, port in zip(outer, inner, strict=True)})
    if host in LOOPBACK and len(outer) == 1 and protocol == "tcp" and outer[0] in stack.target.site_ports:
        host = ""
    if host in LOOPBACK or len(inner) > MOST or protocol not in ("tcp", "udp"):
        if host in LOOPBACK:
            site = f'Add a site with service = "{stack.target.name}" and port = {outer[0]}, or remove {host} from it'
            fix = site if stack.target.is_app else f"For a site, or for other machines, remove {host} from it"
            stack.notes.change(path, "it is open only to programs on the Pi itself, and not at the floating address", fix)
        here = f"{host}:" if host in LOOPBACK else ""
        here = {"localhost:": "127.0.0.1:", "::1:": "[::1]:"}.get(here, here)  # Podman takes neither spelling
        keys.options.append(f"--publish={here}{_range(outer)}:{_range(inner)}/{protocol}")
        return
    if host not in EVERYWHERE:
        place = "its floating address" if stack.target.own_ports else "all addresses of the node"
        stack.notes.change(path, f"it was open at {host} only", f"It is open at {place} now")
    keys.ports += [_spelled(number, port, protocol) for number, port in zip(outer, inner, strict=True)]


def _numbers(text: str) -> range:
    """The ports from the first to the last; empty where the text has none."""
    match = RANGE.fullmatch(text.strip())
    first, last = (int(match[1]), int(match[2] or match[1])) if match else (0, 0)
    return range(first, last + 1) if 0 < first <= last < 65_536 else range(0)


def _range(ports: range) -> str:
    return f"{ports[0]}" if len(ports) == 1 else f"{ports[0]}-{ports[-1]}"


def _spelled(number: int, inside: int, protocol: str) -> str:
    whole = f"{inside}" if number == inside else f"{number}:{inside}"
    return whole if protocol == "tcp" else f"{whole}/{protocol}"
