"""One service of a compose file, key by key."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Sequence
from itertools import pairwise

from picluster.core.model.containers import unit_of
from picluster.inventory.value_reader import quoted
from picluster.services.compose.amounts import megabytes, seconds
from picluster.services.compose.draft import Keys, Shared, Stack, joined
from picluster.services.compose.environment import is_secret, read_environment
from picluster.services.compose.health_check import read_health_check
from picluster.services.compose.mounts import read_mounts
from picluster.services.compose.options import read_options
from picluster.services.compose.ports import read_ports
from picluster.services.compose.section import Reasons, Section
from picluster.services.containers.inventory import IMAGE, is_argument

__all__ = ["read_service"]

LEFT: Reasons = {
    "build": (
        "picluster builds no images",
        "Build it for the Pis' processor, and push it to a registry from which they fetch it",
    ),
    "external_links": (
        "containers of other compose files have no names here",
        "Write the floating address and a port instead",
    ),
    "gpus": ("a Pi has no such processor", "Look whether the service works without"),
    "runtime": ("nodes run containers with Podman's own runtime", "Look whether the service works without"),
    "domainname": ("Podman has no such option", "Write the whole name as hostname"),
    "volumes_from": ("containers do not share this here", "Name the volumes of the other service here too"),
    "post_start": ("picluster runs nothing in containers", "Make it a part of the container's command"),
    "pre_stop": ("picluster runs nothing in containers", "Make it a part of the container's command"),
    "pid": ("each container has processes of its own", "Look whether the service works without"),
    "cgroup_parent": ("picluster has a control group for each service", "Delete it"),
}
WITHOUT_NEED = (
    *("container_name", "expose", "logging", "log_driver", "log_opt", "pull_policy", "pull_refresh_after"),
    *("attach", "tty", "stdin_open", "develop", "links", "profiles", "device_cgroup_rules"),
)
"""The journal has the logs, services reach each other at all ports, and nobody types into a container."""
LIMITS = (
    *("cpus", "cpuset", "cpu_count", "cpu_percent", "cpu_shares", "cpu_quota", "cpu_period", "pids_limit", "blkio_config"),
    *("mem_reservation", "mem_swappiness", "memswap_limit"),
)
FILE_MODES = ("uid", "gid", "mode")


def read_service(section: Section, keys: Keys, stack: Stack) -> None:
    keys.image = section.text("image") or ""
    if not IMAGE.fullmatch(keys.image) and section.at("image") not in stack.notes.missing.values():
        section.notes.mistake(section.at("image"), f"{quoted(keys.image)} is no image", 'Write one such as "redis:8"')
    if section.text("network_mode") == "host":
        keys.host_network = True
    section.own(*WITHOUT_NEED)
    _read_command(section, keys)
    read_ports(section, keys, stack)
    read_mounts(section, keys, stack)
    _read_files(section, keys, stack)
    read_environment(section, keys, stack)
    _read_devices(section, keys)
    read_options(section, keys, stack)
    read_health_check(section, keys)
    _read_order(section, keys, stack)
    _read_life(section, keys)
    _read_deployment(section, keys)
    section.finish(LEFT)


def _read_command(section: Section, keys: Keys) -> None:
    for key in ("entrypoint", "command"):
        words = list(section.texts(key))
        if key in section and not any(words) and len(words) < 2:
            words = []
            keys.options += ["--entrypoint="] * (key == "entrypoint")  # not that of the image
        if len(words) == 1 and not section.is_list(key):
            try:
                words = shlex.split(words[0])
            except ValueError:
                section.notes.mistake(section.at(key), "a quote has no end", "Close it")
        if not all(map(is_argument, words)):
            section.notes.mistake(section.at(key), "it has control characters", "Write a script, and mount that")
        elif words and key == "command":
            keys.others["command"] = words
        elif words:
            keys.options.append(f"--entrypoint={json.dumps(words, ensure_ascii=False)}")
        if _has_password(words):
            wrong = "a password stands in the command, and so in the inventory"
            section.notes.change(section.at(key), wrong, "Let the program read it from a variable or a file, if it can")


def _has_password(words: Sequence[str]) -> bool:
    """As in `--token=VALUE` or `--requirepass VALUE`."""
    pairs = [word.partition("=")[::2] for word in words if word.startswith("-")]
    pairs += [pair for pair in pairwise(words) if pair[0].startswith("-") and not pair[1].startswith("-")]
    return any(is_secret(name.strip("-"), value) for name, value in pairs)


def _read_files(section: Section, keys: Keys, stack: Stack) -> None:
    """The file's `configs` and `secrets`, which Compose mounts from its own folder."""
    for kind, folder in (("configs", "/"), ("secrets", "/run/secrets/")):
        for item in section.items(kind):
            name = item if isinstance(item, str) else item.text("source") or ""
            target = name if isinstance(item, str) else item.text("target") or name
            if not isinstance(item, str):
                item.skip(*FILE_MODES)
            path = target if target.startswith("/") else f"{folder}{target}"
            shared = stack.shared[kind].get(name)
            if shared is None:
                stack.notes.mistake(section.at(kind), f"the file has no {name} below {kind}:", "Add it there")
            elif kind == "configs":
                keys.files[path] = _config(stack, name, shared)
            else:
                keys.secrets[path] = _secret(section, stack, name, shared)


def _config(stack: Stack, name: str, shared: Shared) -> str:
    """Its place beside the inventory."""
    if shared.file:
        return stack.beside_inventory(shared.file)
    place = f"{stack.target.name}/{name}"
    stack.copies[place] = shared.content
    return place


def _secret(section: Section, stack: Stack, name: str, shared: Shared) -> str:
    """Its name in the directory of secrets."""
    place = joined(stack.target.name, name)
    text = stack.files.text(shared.file) if shared.file else shared.content
    if text:
        stack.private[place] = text
    else:
        wrong = f"there is no {shared.file or name}"
        section.notes.leave(
            section.at("secrets"), wrong, f"Write the secret into the file {place}, with the cluster's secrets"
        )
    return place


def _read_devices(section: Section, keys: Keys) -> None:
    for item in section.items("devices"):
        if isinstance(item, str):
            source, _, inside = item.partition(":")
        else:
            source, inside = item.text("source") or "", item.text("target") or ""
            inside += f":{item.text('permissions')}" if "permissions" in item else ""
        inside = inside.removesuffix(":rwm")
        if not source.startswith("/dev/") or ".." in source:
            section.notes.leave(section.at("devices"), f"{source} is no path of a device", "Write one below /dev")
            continue
        keys.devices.append(source)
        if inside not in ("", source):
            keys.options.append(f"--device={source}:{inside}")
    keys.devices = list(dict.fromkeys(keys.devices))


def _read_order(section: Section, keys: Keys, stack: Stack) -> None:
    for name, inner in (found := section.sections("depends_on")).items():
        inner.skip("restart", "required")
        if inner.text("condition") == "service_healthy" and name in stack.names:
            wrong = f"it starts when the container of {name} runs, and does not wait until that is healthy"
            section.notes.change(inner.at("condition"), wrong, "If it ends because of that, picluster starts it again")
    after = [stack.names[name] for name in found if name in stack.names]
    if after:
        keys.others["after"] = after


def _read_life(section: Section, keys: Keys) -> None:
    """How it starts and ends."""
    restart = section.text("restart") or "always"
    if re.match(r"no$|on-failure|false", restart):
        section.notes.change(
            section.at("restart"), "picluster starts a service again whenever it ends", "Leave out what should end"
        )
    else:
        section.own("restart")
    if text := section.text("stop_grace_period"):
        if (time := seconds(text)) is None:
            section.notes.mistake(section.at("stop_grace_period"), "this is no time", 'Write "30s"')
        else:
            keys.others["stop_s"] = min(600, max(1, round(time)))


def _read_deployment(section: Section, keys: Keys) -> None:
    """Memory that the service asks for becomes memory that a board must have. The control group is that of its unit, so
    Podman sets no limits (`--cgroups=disabled`), but systemd can."""
    limited = [section.at(key) for key in LIMITS if key in section]
    section.skip(*LIMITS)
    found, path, copies = section.text("mem_limit"), section.at("mem_limit"), section.text("scale")
    if "deploy" in section:
        deploy = section.section("deploy")
        copies = deploy.text("replicas") or copies
        deploy.own("restart_policy", "mode", "update_config", "rollback_config", "endpoint_mode", "labels", "placement")
        resources = deploy.section("resources")
        limits, reserved = resources.section("limits"), resources.section("reservations")
        limited += [limits.at(key) for key in ("cpus", "pids") if key in limits]
        limits.skip("cpus", "pids", "memory")
        reserved.skip("cpus")
        if "devices" in reserved:
            section.notes.leave(
                reserved.at("devices"), "a Pi has no such processor", "Look whether the service works without"
            )
            reserved.skip("devices")
        found = found or reserved.text("memory") or limits.text("memory")
        path = resources.path
    if limited:
        mend = f"After `picluster up`, on the node: systemctl set-property {unit_of(keys.name)} CPUQuota=50% TasksMax=500"
        section.notes.change(limited[0], "picluster does not limit what a container uses", mend)
    if copies not in (None, "1"):
        section.notes.change(section.path, f"Compose starts {copies} of them", "picluster starts one")
    if found:
        if size := megabytes(found):
            keys.others["memory_mb"] = size
            section.notes.change(path, f"a node needs {size} MB of memory for it", "The container may use more")
        else:
            section.notes.mistake(path, "this is no size", 'Write "512m"')
