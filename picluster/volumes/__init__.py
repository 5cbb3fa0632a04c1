"""The data of services, copied to other nodes by btrfs snapshots or mirrored by DRBD.

`rules` decides whose copy is current, `daemon` is the replicator on each node, `system` drives btrfs and DRBD.
"""
