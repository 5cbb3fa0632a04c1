"""Changes picluster's tables in nft, its rules in iptables, and the reserved ports."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Sequence

from picluster.core.portable.processes import ProgramResult, run, try_program
from picluster.runtime.migrations import FORMER_FORWARD_CHAIN
from picluster.runtime.rules.rule_selection import list_removals
from picluster.runtime.system.firewall.files import read_text, write_text

RESERVED = "/proc/sys/net/ipv4/ip_local_reserved_ports"
NEEDS_GROUPS = r"socket cgroupv2| picluster_owners arriving .* goto refuse$"
"""The second kind of rule would refuse the clients of an app whose sockets are not recognised."""


def replace_rules(commands: Sequence[str]) -> None:
    """Make these commands the whole content of the tables whose names begin with `picluster_`. Raises OSError."""
    try:
        _commit(commands)
    except OSError as error:
        # A kernel that cannot match control groups loses only the rules that need them.
        _commit([command for command in commands if not re.search(NEEDS_GROUPS, command)])
        print(error, file=sys.stderr)


def _commit(commands: Sequence[str]) -> None:
    removals = list_removals(commands, try_program("nft", "list", "chains").output)
    run("nft", "-f", "/dev/stdin", text="\n".join((*removals, *commands)) + "\n")


def pass_forward_filters(earlier: Sequence[str], wanted: Sequence[str]) -> None:
    """Accept the forwarded packets of the `wanted` interfaces, and no longer those of the `earlier` ones.

    Docker and ufw drop the forwarded packets that no rule of iptables accepts. Failures are ignored, since a node with
    only a VPN may lack the program.
    """
    if wanted:
        _run_iptables("-N", "DOCKER-USER")  # the owner may fill it before Docker starts
    for direction in ("-i", "-o"):
        for interface in earlier:
            if interface not in wanted:
                _run_iptables("-D", "FORWARD", direction, interface, "-j", "ACCEPT")
        for interface in wanted:
            _place_behind_jump(direction, interface, "-j", "ACCEPT")
        for interface in (*earlier, *wanted):
            _run_iptables("-D", FORMER_FORWARD_CHAIN, direction, interface, "-j", "ACCEPT")


def _place_behind_jump(*rule: str) -> None:
    """The owner's rules in DOCKER-USER have to decide first. Docker puts the jump there on top when it starts later."""
    listing = _run_iptables("-S", "FORWARD").output.splitlines()
    # The listing begins with the policy, so the line of the jump is the position behind it.
    jump = max((number for number, line in enumerate(listing, 1) if line.endswith(" -j DOCKER-USER")), default=0)
    if _run_iptables("-C", "FORWARD", *rule).code:
        _run_iptables("-I", "FORWARD", str(jump or 1), *rule)
    elif f"-A FORWARD {' '.join(rule)}" in listing[:jump] and not _run_iptables("-I", "FORWARD", str(jump), *rule).code:
        _run_iptables("-D", "FORWARD", *rule)


def _run_iptables(*words: str) -> ProgramResult:
    return try_program("iptables", "-w", "2", *words)


def reserve_ports(ports: Sequence[str], owners_file: str) -> None:
    """Add these to the ports that the owner has reserved, in place of the earlier ones. `owners_file` keeps the owner's."""
    if not os.path.exists(owners_file):
        if not ports:
            return
        write_text(owners_file, read_text(RESERVED))
    write_text(RESERVED, ",".join((*read_text(owners_file).split(), *ports)) + "\n")
