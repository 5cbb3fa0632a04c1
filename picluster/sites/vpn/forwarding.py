"""Limits the networks that devices reach through the VPN: the home's, and those of the template for new devices.

AllowedIPs in a device's own settings limits nothing, since its user can change it.
"""

from __future__ import annotations

from picluster.core.model.inventory import Inventory

LIMIT, TABLE = "/etc/wireguard/picluster-limit.nft", "ip picluster_vpn_limit"
ALLOW = (
    'tr -cd "[:print:][:space:]" <{template} | grep -i "^[[:space:]]*AllowedIPs" | cut -d "#" -f 1'
    ' | grep -Eo "([0-9]+[.]){{3}}[0-9]+(/[0-9]+)?"'
    f" | xargs -r -I NET /usr/sbin/nft add rule {TABLE} allowed ct original ip daddr NET accept || true"
)
"""Adds the networks of the template. A wrong one is reported in the journal, and stays closed."""
UNIT_TEXT = f"""\
[Service]
ExecStartPre=/usr/sbin/nft -f {LIMIT}
ExecStartPre=/bin/sh -c '{ALLOW}'
ExecReload=/usr/sbin/nft -f {LIMIT}
ExecReload=/bin/sh -c '{ALLOW}'
ExecStopPost=-/usr/sbin/nft delete table {TABLE}
"""
RULES_TEXT = """\
# Made by picluster from the inventory. `picluster up` replaces it.
table {table}
delete table {table}
table {table} {{
    chain allowed {{
{home}    }}
    chain from_devices {{
        type filter hook forward priority 0;
        iifname "{interface}" jump allowed
        iifname "{interface}" drop
    }}
}}
"""


def limit_files(inventory: Inventory, unit: str, interface: str, template: str) -> tuple[tuple[str, str], ...]:
    """The rules and the unit's drop-in, each with its path."""
    subnet = inventory.subnet
    home = f"        ct original ip daddr {subnet} accept\n" if subnet and subnet.version == 4 else ""
    return (
        (LIMIT, RULES_TEXT.format(table=TABLE, home=home, interface=interface)),
        (f"/etc/systemd/system/{unit}.d/limit.conf", UNIT_TEXT.format(template=template)),
    )
