"""What a service may use and needs. Reserved memory is memory that a node must have."""

from __future__ import annotations

import re
from collections.abc import Mapping

from picluster.apps.compose.draft import ServiceDraft
from picluster.apps.compose.section import Section
from picluster.core.frozen import replace
from picluster.inventory.value_reader import quote_value
from picluster.runtime.places import USUAL_ALLOWANCE_MB
from picluster.services.containers.limits import (
    LIMIT_OPTIONS,
    parse_megabytes,
)

LIMITS = {
    "mem_limit": "memory_mb",
    "memswap_limit": "memory_and_swap_mb",
    "cpus": "cpus",
    "cpu_shares": "cpu_shares",
    "cpuset": "cpu_set",
    "pids_limit": "processes",
}
"""The fields of `Limits`, by their keys in a Compose file."""
DEPLOY_LIMITS = {"memory": "memory_mb", "cpus": "cpus", "pids": "processes"}
UNSUPPORTED_LIMITS = (
    "cpu_count",
    "cpu_percent",
    "cpu_quota",
    "cpu_period",
    "blkio_config",
    "mem_swappiness",
    "oom_kill_disable",
)
LARGEST_MB = 1 << 20
LOG_DEFAULTS = {"json-file": ("-1", "1"), "local": ("20m", "5")}
"""Docker's `max-size` and `max-file` for its drivers that write files. -1 means no limit."""


def read_resources(section: Section, draft: ServiceDraft) -> None:
    """Read the service's limits, reserved memory and log size into the draft, and note the settings that have no effect."""
    for key in UNSUPPORTED_LIMITS:
        if key in section:
            section.notes.add_unsupported(
                section.path_of(key), "picluster does not support this limit", "Use mem_limit, cpus or pids_limit"
            )
    section.skip(*UNSUPPORTED_LIMITS)
    draft.log_allowance_mb = _read_log_allowance_leniently(section)
    deploy = section.read_section("deploy")
    deploy.mark_unneeded("mode", "update_config", "rollback_config", "endpoint_mode", "placement")
    deploy.skip("labels", "restart_policy")  # `read_lifecycle` has the policy
    if any(label.startswith(("traefik.http", "caddy")) for label in deploy.peek().read_pairs("labels")):
        fix = "Move them to the service's labels before you add the app, or define a site"
        section.notes.add_unsupported(deploy.path_of("labels"), "Swarm labels are not converted to sites", fix)
    else:
        deploy.mark_unneeded("labels")
    resources = deploy.read_section("resources")
    reservations = resources.read_section("reservations")
    _read_limits(section, LIMITS, draft)
    _read_limits(resources.read_section("limits"), DEPLOY_LIMITS, draft)
    _read_memory_reservation(section, "mem_reservation", draft)
    _read_memory_reservation(reservations, "memory", draft)
    reservations.mark_unneeded("cpus")
    reservations.skip("devices")
    if "devices" in reservations:
        section.notes.add_unsupported(
            reservations.path_of("devices"),
            "a Pi has no GPU or similar device that a container could reserve",
            "Check whether the service works without it",
        )
    deploy.read_text("replicas")  # for the notes on its variables
    if (number := read_replicas(section)) == "0":
        fix = "To stop it, run picluster stop with the app's name"
        section.notes.add_unsupported(section.path, "it keeps running, since an app needs one service with a replica", fix)
    elif number != "1":
        section.notes.add_difference(section.path, f"Compose starts {number} instances", "picluster starts one")


def read_replicas(section: Section) -> str:
    """Return how many containers Compose starts for the service."""
    replicas = section.peek().read_section("deploy").read_text("replicas")
    scale = section.read_text("scale")
    return (replicas or scale or "1").strip()


def _read_limits(section: Section, fields: Mapping[str, str], draft: ServiceDraft) -> None:
    """Set the container's resource limits from a section. `fields` maps its keys to the fields of `Limits`.

    An invalid value is noted as a mistake and skipped.
    """
    for key, field in fields.items():
        if text := (section.read_text(key) or "").replace(" ", ""):
            _, parse = LIMIT_OPTIONS[field]
            try:
                limits = replace(draft.container.limits, **{field: parse(text)})
            except ValueError:
                section.notes.add_mistake(
                    section.path_of(key),
                    f"{quote_value(text)} is not a valid limit",
                    'Use a number, or a size such as "512m"',
                )
            else:
                draft.container = replace(draft.container, limits=limits)
                draft.spelling = replace(draft.spelling, limits=(*draft.spelling.limits, (field, text)))


def _read_memory_reservation(section: Section, key: str, draft: ServiceDraft) -> None:
    """Turn a memory reservation into the least memory that a node needs to run the service, and note that difference.

    An invalid size is noted as a mistake, and a missing one or 0 changes nothing.
    """
    if text := section.read_text(key):
        size_mb = parse_megabytes(text)
        if size_mb is None or size_mb > LARGEST_MB:
            section.notes.add_mistake(section.path_of(key), "this is not a size", 'Use a size such as "512m"')
        elif size_mb:
            draft.memory_mb = size_mb
            section.notes.add_difference(
                section.path_of(key), "no memory is reserved", f"It runs only on nodes with {size_mb} MB or more"
            )


def _read_log_allowance_leniently(section: Section) -> int | None:
    """Return the megabytes of log to keep for the service, or None for the default, and turn mistakes into warnings.

    They are only warnings, since stored inventories with such mistakes have to keep loading.
    """
    notes = section.notes
    earlier_mistakes = len(notes.mistakes)
    allowance_mb = _read_log_allowance(section)
    notes.unsupported += notes.mistakes[earlier_mistakes:]
    del notes.mistakes[earlier_mistakes:]
    return allowance_mb


def _read_log_allowance(section: Section) -> int | None:
    """Return the megabytes that Docker would keep of the service's log, or None for the default allowance. The driver `none`
    gives 0. An unknown driver, or options that set no valid size, give None and a note."""
    section.skip("logging")
    logging = section.read_section("logging") if section.is_section("logging") else Section(section.notes, {})
    driver = logging.read_text("driver") or section.read_text("log_driver") or "json-file"
    default_note = f"each Pi keeps the last {USUAL_ALLOWANCE_MB} MB of its log"
    logging.skip("options")
    section.skip("log_opt")
    if driver == "none":
        return 0
    if driver not in LOG_DEFAULTS:
        section.notes.add_difference(
            section.path_of("logging"), f"nothing is sent to {driver}, and {default_note}", "Read it with picluster logs"
        )
        return None
    options = section.read_pairs("log_opt") | logging.read_pairs("options")
    size = options.get("max-size") or LOG_DEFAULTS[driver][0]
    files = options.get("max-file") or LOG_DEFAULTS[driver][1]
    size_mb = parse_megabytes(size)
    if size_mb and re.fullmatch(r"[1-9][0-9]{0,5}", files):
        return min(size_mb * int(files), LARGEST_MB)
    if options.get("max-size") or options.get("max-file"):
        section.notes.add_difference(
            section.path_of("logging"), f"no size is set, so {default_note}", "To keep more, set max-size: 100m"
        )
    return None
