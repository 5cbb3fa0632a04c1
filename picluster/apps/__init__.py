"""The ways in which programs come into an inventory. `picluster.services` runs them.

    compose     reads Compose files
    moves       brings apps with their data from Docker, and gives them back
    routes      reads the routes of a proxy, which may become sites
    recipes     the ready-made services of `picluster services add`

Nodes load only the list of keys in `inventory`.
"""
