"""Searches the settings of Docker's containers for each other's names and for the address of their machine."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence

from picluster.apps.compose.mounts import SYSTEM_PATH
from picluster.apps.links.old_machine import OldMachine
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.system.docker_host import DockerHost

SUFFIXES = ("yml", "yaml", "conf", "cfg", "cnf", "ini", "json", "toml", "env", "xml", "properties", "sh")
FILE_NAMES = (*(f"*.{suffix}" for suffix in SUFFIXES), "*config*", "settings.*", "Caddyfile", "custom.list")
INCOMPLETE = "//incomplete"
PROXY_PORT_WORDS = "set $port "
PROXY_PORT = re.compile(r"\s*set \$port +\d{1,5};\s*")
PROXY_SERVER = re.compile(r'set \$server +"[A-Za-z][\w.-]*(?=";)')
SEARCH_SCRIPT = rf"""words=$1; shift
for path; do
    if [ -f "$path" ]; then
        grep -IHZF -m 200 -e "$words" -- "$path"; [ $? -le 1 ]
    elif [ -d "$path" ]; then
        timeout 15 find -H "$path" -xdev -maxdepth 4 -name node_modules -prune -o -name .git -prune -o -type f \
            \( {" -o ".join(f"-name '{name}'" for name in FILE_NAMES)} \) -size -1025k \
            -exec sh -c 'grep -IHZF -m 200 -e "$0" -- "$@"; [ $? -le 1 ]' "$words" {{}} +
    fi 2>/dev/null || printf '\n{INCOMPLETE}\0%s\n' "$path"
done"""
"""A shell script that prints a path, a zero byte and a line for each match."""
LISTENERS = r"""ss -Hltnp 2>/dev/null | while read -r _ _ _ local _ users; do
    pid=${users#*pid=}
    echo "$local" $(cat "/proc/${pid%%,*}/cgroup" 2>/dev/null)
done"""
"""A shell script that prints each listening TCP socket with its control group, which has the ID of Docker's container."""


def search_machine(host: DockerHost, projects: Sequence[OldProject], address: str) -> OldMachine:
    """Search the files of settings on a Docker host for container names and addresses, and list the listening ports.

    Ports are listed only for containers in the host's network. Raises PiclusterError.
    """
    containers = [container for project in projects for container in project.containers]
    host_network_containers = [container for container in containers if container.host_network and container.is_running]
    search_terms = {
        address,
        "172.",
        "host.docker.internal",
        PROXY_PORT_WORDS,
        *(("localhost", "127.0.0.1") if host_network_containers else ()),
    }
    search_terms |= {
        term for container in containers for network in container.networks for term in (*network.aliases, network.address)
    }
    paths = {
        mount.source for container in containers for mount in container.mounts if not SYSTEM_PATH.fullmatch(mount.source)
    }
    paths |= {posixpath.join(project.folder, file) for project in projects for file in (*project.files, ".env")}
    lines: dict[str, dict[str, None]] = {}
    output = host.run_script(SEARCH_SCRIPT, "\n".join(sorted(search_terms - {""})), *sorted(filter(posixpath.isabs, paths)))
    for path, is_match, line in (record.partition("\0") for record in output.split("\n")):
        if is_match:
            lines.setdefault(path, {})[line] = None
    unsearched = list(lines.pop(INCOMPLETE, ()))
    listeners = host.run_script(LISTENERS) if host_network_containers else ""
    listening = {container.id: read_listening_ports(listeners, container.id) for container in host_network_containers}
    texts = {path: text for path in lines if (text := join_proxy_target(list(lines[path])))}
    return OldMachine(host.name, address, projects, texts, unsearched, listening)


def join_proxy_target(lines: Sequence[str]) -> str:
    """Join a file's matching lines. Nginx Proxy Manager has a proxy host's container and port in two, which become one."""
    port_lines = [line for line in lines if PROXY_PORT.fullmatch(line)]
    text = "\n".join(line for line in lines if line not in port_lines)
    if len(port_lines) == 1 and len(PROXY_SERVER.findall(text)) == 1:
        port = port_lines[0].split()[-1].removesuffix(";")
        return PROXY_SERVER.sub(rf"\g<0>:{port}", text)
    return text


def read_listening_ports(listeners: str, container_id: str) -> list[int]:
    """Return the ports of a container from the output of `LISTENERS`, without those on the loopback.

    Only lines that contain `container_id` count. The ports are sorted and distinct.
    """
    endpoints = (line.split()[0] for line in listeners.splitlines() if container_id in line)
    loopback = ("127.", "[::1]", "[::ffff:127.")
    return sorted({int(endpoint.rpartition(":")[2]) for endpoint in endpoints if not endpoint.startswith(loopback)})
