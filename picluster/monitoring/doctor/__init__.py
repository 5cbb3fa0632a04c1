"""What is wrong with a cluster, and how to fix it: small pure functions from evidence to findings.

    signs          what a node probes, and its answer
    evidence       what was observed: on each node, on the network, beside the inventory
    findings       the result of a check: a verdict, its evidence and the fix
    *_checks       the checks themselves: of a node's system, the network and the cluster
    checks         all of them in one table, each with its reason
    output         findings as lines for people, and as JSON

This package does no I/O: `picluster.monitoring.commands.doctor` gathers the evidence. What could not be checked is a finding
too.
"""
