"""Whose copy of a volume is current, and which snapshots are sent and kept. Pure.

A majority of the voters decides who may write (`picluster.failover`), but not whose data is the newest. So the voters also
keep a record of that for each volume: `record`. `snapshots` has the rest.
"""
