"""What a service may use and needs: limits become options, and reserved memory is memory that a node must have."""

from __future__ import annotations

from picluster.apps.compose.draft import Keys
from picluster.apps.compose.section import Section
from picluster.core.model.containers import Container
from picluster.inventory.apps import Weight
from picluster.inventory.value_reader import quoted
from picluster.services.containers.limits import megabytes
from picluster.services.containers.option_reader import read_options

OPTIONS = {
    "mem_limit": "--memory",
    "memswap_limit": "--memory-swap",
    "cpus": "--cpus",
    "cpu_shares": "--cpu-shares",
    "cpuset": "--cpuset-cpus",
    "pids_limit": "--pids-limit",
}
DEPLOY_OPTIONS = {"memory": "--memory", "cpus": "--cpus", "pids": "--pids-limit"}
OTHER_LIMITS = ("cpu_count", "cpu_percent", "cpu_quota", "cpu_period", "blkio_config", "mem_swappiness", "oom_kill_disable")
LARGEST_MB = 1 << 20


def read_resources(section: Section, keys: Keys) -> None:
    for key in OTHER_LIMITS:
        if key in section:
            section.notes.leave(section.at(key), "picluster has no such limit", "mem_limit, cpus and pids_limit work")
    section.skip(*OTHER_LIMITS)
    deploy = section.section("deploy")
    deploy.own("restart_policy", "mode", "update_config", "rollback_config", "endpoint_mode", "labels", "placement")
    resources = deploy.section("resources")
    reserved = resources.section("reservations")
    options = {**_limits(section, OPTIONS), **_limits(resources.section("limits"), DEPLOY_OPTIONS)}
    keys.options += [f"{name}={value}" for name, value in options.items()]
    _read_reserved(section, "mem_reservation", keys)
    _read_reserved(reserved, "memory", keys)
    reserved.skip("cpus", "devices")
    if "devices" in reserved:
        section.notes.leave(
            reserved.at("devices"), "a Pi has no such processor", "Look whether the service works without", Weight.DOUBTFUL
        )
    copies = [deploy.text("replicas"), section.text("scale")]
    if (number := copies[0] or copies[1]) not in (None, "1"):
        section.notes.change(section.path, f"Compose starts {number} of them", "picluster starts one")


def _limits(section: Section, options: dict[str, str]) -> dict[str, str]:
    found = {}
    for key, option in options.items():
        if value := (section.text(key) or "").replace(" ", ""):
            if read_options(Container(""), [f"{option}={value}"]).unknown_options:
                section.notes.mistake(section.at(key), f"{quoted(value)} is no such limit", 'Write a number, or "512m"')
            else:
                found[option] = value
    return found


def _read_reserved(section: Section, key: str, keys: Keys) -> None:
    if text := section.text(key):
        size = megabytes(text)
        if size is None or size > LARGEST_MB:
            section.notes.mistake(section.at(key), "this is not a size", 'Write "512m"')
        elif size:
            keys.others["memory_mb"] = size
            section.notes.change(section.at(key), "no memory is reserved", f"It runs only on nodes with {size} MB or more")
