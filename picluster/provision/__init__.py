"""Compares the wanted state of a node with its facts, plans the changes, and applies them over SSH.

    inventory ──────────▶ resources ─┐
                                     ├─ compare ──▶ changes, each with its reason, its diff and its steps ──▶ plan
    node ───────────────▶ facts ─────┘

A node is asked once for everything that its resources compare (`facts`), and receives all changes at once (`steps`).
`picluster.provision.remote` does both on the node. So a node without changes costs one round trip.

The running state is compared, and not only files: if a connection was cut before a restart, the next run detects that the
restart is still due.
"""
