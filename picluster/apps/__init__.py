"""The ways in which programs come into an inventory. `picluster.services` runs them.

    compose     reads Compose files
    moves       brings apps with their data from Docker, and gives them back
    recipes     the ready-made services of `picluster services add`

Nodes need none of this.
"""
