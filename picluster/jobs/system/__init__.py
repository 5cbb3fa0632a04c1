"""Runs one big job on many nodes.

parallel      starts GNU parallel, which makes the pieces; each of them asks this process to run it
runs          runs a piece: chooses a node, sends files, moves results into place
nodes         the connections, and which node takes the next piece
connection    one node: `picluster.jobs.remote` over OpenSSH
results       files that come back
record        what is done, for the next run
"""
