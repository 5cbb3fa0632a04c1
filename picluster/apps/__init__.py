"""The ways in which programs come into an inventory. `picluster.services` runs them.

    compose     reads Compose files
    moves       brings apps with their data from Docker, and gives them back
    mounts      decides what becomes of each folder that Docker mounts
    links       decides what becomes of each port, and of each call between apps
    routes      reads the routes of a proxy, which may become sites
    recipes     the ready-made services of `picluster services add`

`evidence` and `checks` let `picluster doctor` look at the Docker of a node from which apps have moved in. The daemons
load only the list of keys in `inventory`.
"""
