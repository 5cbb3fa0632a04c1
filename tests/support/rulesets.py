"""The packet rules of a network, in a form that two can be compared."""

import re

LIST_RULES = (
    "nft --stateless --terse list ruleset 2>/dev/null; echo; iptables-save 2>/dev/null | grep -e '-[io] podman+' || :"
)


def read_rules(listing):
    """Return a line for each chain and rule of picluster's derived tables. Only the order within a chain counts."""
    lines = {line for line in listing.splitlines() if line.startswith("-A ")}
    for table, body in re.findall(r"^table (\S+ picluster_\S+) \{(.*?)^\}", listing, re.MULTILINE | re.DOTALL):
        lines.add(table)
        for chain, rules in re.findall(r"^\t(\w+ \S+) \{\n(.*?)^\t\}", body, re.MULTILINE | re.DOTALL):
            lines |= {f"{table} {chain} {number}: {rule.strip()}" for number, rule in enumerate(["", *rules.splitlines()])}
    return lines
