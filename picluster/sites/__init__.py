"""One reverse proxy for the house: sites by name, spread over the nodes by HAProxy (docs/guides/sites.md).

`[sites]` adds one service to the inventory, `front-door`, which runs on every candidate of its floating address. So its
placement, health, changes and removal are those of any service. `haproxy` makes its configuration from the inventory.
"""
