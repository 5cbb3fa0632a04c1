"""Connects the containers of this node to those of other apps (`picluster.runtime.rules.links`)."""

from __future__ import annotations

import fcntl
import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.core.portable.processes import run
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.runtime.places import LINKS, LINKS_STATE
from picluster.runtime.rules.links import ServiceLinks, format_hosts, list_link_rules, parse_links, plan_tunnel
from picluster.runtime.system.firewall.loader import load_rules
from picluster.runtime.system.mounts.kernel import bind, detach
from picluster.runtime.system.network.inside import enter_network, find_own_address
from picluster.runtime.system.notes import complain, read_text, remove_file, write_text
from picluster.runtime.system.programs import log_with_tag, read_command_line, succeeds


@contextmanager
def _lock_service(service: str) -> Iterator[str]:
    """Wait for another process that changes this service, and yield the beginning of its files' paths."""
    os.makedirs(LINKS_STATE, exist_ok=True)
    with open(f"{LINKS_STATE}/{service}.lock", "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield f"{LINKS_STATE}/{service}"


def has_links() -> bool:
    return os.path.exists(LINKS) and os.path.getsize(LINKS) > 0


def connect_or_log(service: str, pid: int) -> None:
    """A container starts even if its links fail, since many never use them."""
    try:
        if has_links():
            connect(service, pid)
    except (OSError, ValueError) as error:
        log_with_tag("picluster-links", f"{service} is not connected to other apps: {error}")


def connect(service: str, pid: int) -> None:
    """Apply the service's links, unless it has them. The process is in its network and its unit."""
    with _lock_service(service) as state:
        links = parse_links(read_text(LINKS), service)
        applied = f"{pid} " + "\n".join(links.lines) + "\n"
        if read_text(f"{state}.applied") == applied or not (links.lines or os.path.exists(f"{state}.applied")):
            return
        write_text(f"{state}.applied", "")
        _remove_tunnel(state)
        is_in_node_network = os.readlink(f"/proc/{pid}/ns/net") == os.readlink("/proc/self/ns/net")
        if "on-node" in links.lines:
            source = _match_control_group(pid) if is_in_node_network else _match_address(pid)
            write_text(f"{state}.on-node", f"{pid} {source}\n")
            load_rules()
        else:
            _remove_node_rules(state)
        if not is_in_node_network:
            _connect_container(state, pid, links)
        write_text(f"{state}.applied", applied)


def _match_control_group(pid: int) -> str:
    """Return the expression of nft for the packets of a container in the node's network."""
    groups = (line.removeprefix("0::/") for line in read_text(f"/proc/{pid}/cgroup").splitlines() if line.startswith("0::/"))
    group = next(groups, "")
    return f'socket cgroupv2 level {group.count("/") + 1} "{group}"'


def _match_address(pid: int) -> str:
    with enter_network(f"/proc/{pid}/ns/net"):
        if sender := find_own_address():
            return f"ip saddr {sender[1]}"
    raise OSError("its eth0 has no address")


def _connect_container(state: str, pid: int, links: ServiceLinks) -> None:
    write_text(f"{state}.hosts", format_hosts(links))
    if _is_name_server(state, pid):
        os.kill(pid, signal.SIGHUP)
    with enter_network(f"/proc/{pid}/ns/net"):
        run("nft", "\n".join(list_link_rules(links)))
    if tunnel := plan_tunnel(links, network := f"{state}.network", pid):
        Path(network).touch()
        with NetworkNamespace.create() as namespace:
            bind(f"/proc/self/fd/{namespace.fileno()}", network)
        run("ip", "-batch", "-", text=tunnel.on_node)
        with enter_network(network):
            run("ip", "-batch", "-", text=tunnel.in_tunnel)
            run("bridge", "-batch", "-", text=tunnel.forwarding)
        with enter_network(f"/proc/{pid}/ns/net"):
            run("ip", "-batch", "-", text=tunnel.in_container)


def _is_name_server(state: str, pid: int | str) -> bool:
    return f"--pid-file={state}.pid" in read_command_line(pid)


def _remove_tunnel(state: str) -> None:
    """The kernel would remove the interfaces with their network, but too late for a container that starts again at once."""
    network = f"{state}.network"
    if os.path.ismount(network):
        with suppress(OSError), enter_network(network):  # an interrupted run has made none
            succeeds("ip", "link", "delete", "group", "1")
        detach(network)
    remove_file(network)


def _remove_node_rules(state: str) -> None:
    if os.path.exists(f"{state}.on-node"):
        remove_file(f"{state}.on-node")
        load_rules()


def disconnect(service: str) -> None:
    with _lock_service(service) as state:
        _remove_tunnel(state)
        _remove_node_rules(state)
        remove_file(f"{state}.applied")
        remove_file(f"{state}.hosts")


def update_links() -> int:
    """Give a changed file to the containers that run, and return an exit code."""
    code = 0
    for service, pid in _list_containers().items():
        try:
            connect(service, pid)
        except (OSError, ValueError) as error:
            if os.path.exists(f"/proc/{pid}/ns/net"):  # it may have ended just now
                complain(f"{service} is not connected to other apps: {error}")
                code = 1
    return code


def _list_containers() -> dict[str, int]:
    """Return a process of each container. One that is starting has only its name server yet. One in the node's network has
    none."""
    processes = {}
    for file in Path(LINKS_STATE).glob("*.pid"):
        if (pid := read_text(str(file)).strip()) and _is_name_server(f"{LINKS_STATE}/{file.stem}", pid):
            processes[file.stem] = int(pid)
    for line in run("podman", "ps", "--format", "{{.Names}} {{.Pid}}").splitlines():
        service, _, pid = line.partition(" ")
        if pid.isdecimal():
            processes.setdefault(service, int(pid))
    return dict(sorted(processes.items()))


def run_links_command(action: str, *arguments: str) -> int:
    """Carry out `connect SERVICE PID`, `disconnect SERVICE` or `update`."""
    match action, *arguments:
        case "connect", service, pid:
            connect(service, int(pid))
        case "disconnect", service:
            disconnect(service)
        case ("update",):
            return update_links()
        case _:
            complain("usage: picluster-links connect SERVICE PID | disconnect SERVICE | update")
            return 2
    return 0
