"""What an edit of each key can do to data. A test demands a line here for every key of these sections."""

from __future__ import annotations

SECTIONS = ("addresses", "services", "volumes", "backup")

JUDGED = {
    "addresses.*": ("candidates",),
    "services.*": ("unit", "image", "run", "address", "volumes", "devices", "memory_mb", "ports", "ports_at", "held"),
    "volumes.*": ("nodes", "path", "keep", "size", "size_mb", "disks", "was"),
    "backup": ("to", "also", "without", "days", "weeks", "months"),
}
"""These decide where data is, or who may write it. `verdict.judge_edit` has a rule for each, and a test edits each."""

HARMLESS = {
    # The address keeps its name, and so its lease.
    "addresses.*": ("address", "priorities", "failback", "interface", "lease_ms", "fence", "was", "sites"),
    "services.*": (
        # A new version of the program, which is tried and undone with its data (`picluster.services.updates`).
        *("packages", "files", "node_files", "secrets", "command", "network", "environment", "options", "container"),
        *("ready", "oneshot", "local_domain", "dhcp_range", "shares", "app", "seeds"),
        # How it is started, watched and backed up.
        *("after", "check", "start_s", "stop_s", "watch_s", "dump", "restart", "essential"),
        *("rehearse", "priority", "door_ports", "open_port"),
    ),
    "services.*.check": ("tcp", "http", "dns", "command", "inside", "every_s", "timeout_s", "failures"),
    "backup": ("at",),
}
"""Nodes may get these one by one, while services run."""
