"""Finds picluster's and Podman's packet rules in a ruleset that the owner has saved, as by `nft list ruleset > FILE`.

nft loads a file completely or not at all, and these rules would cost the owner all others:

- It cannot read the gate's sets of times back.
- It looks up the control groups that rules name, and at boot they do not exist yet.
- It may not touch the tables of a running agent.

The rest would load, and bring back what has ended: a lease, a guest of a restricted port, the way to a former container.
"""

from __future__ import annotations

import re

NOTE = "# picluster has disabled this copy of rules that are created at run time. See picluster docs firewalls"
TABLES = (
    r"\w+ picluster(?:-services|-waiting|-door|_\w+)?",
    r"inet (?:dns_clients|dns_devices|pihole_page)",  # of recipes
    r"inet netavark",
)
PODMAN_CHAIN = r"NETAVARK[\w-]*"
"""On Debian 12, Podman adds its chains to the tables of iptables, which may have the owner's rules too."""
BLOCK = (
    rf"(?P<indent>[ \t]*)(?:table (?:{'|'.join(TABLES)})|chain {PODMAN_CHAIN}) \{{(?: #.*)?\n"
    r"(?:(?P=indent)[ \t].*\n|\n)*"
    r"(?P=indent)\}$"
)
"""A block in nft's layout. One that was edited into another does not match, since it might include the owner's rules."""
JUMP = rf"[ \t]+[^\s#{{}}][^#{{}};\n]*\bjump {PODMAN_CHAIN}(?: comment \"[^\"\n]*\")?$"
GENERATED_RULES = re.compile(rf"^(?:{BLOCK}|{JUMP})", re.MULTILINE)


def disable_generated_rules(ruleset: str) -> str:
    """Return the text with these rules turned into comments. All other lines stay as they are."""
    return GENERATED_RULES.sub(lambda match: NOTE + "".join(f"\n# {line}" for line in match[0].split("\n")), ruleset)
