"""What the proxy before Docker's containers does, and what becomes of it.

`reading.read_routes` gives a `Route` for each name and path. `picluster services add` then gives each one `RouteDecision`.
Whatever was not wholly understood counts as an access rule, and keeps its route closed.
"""
