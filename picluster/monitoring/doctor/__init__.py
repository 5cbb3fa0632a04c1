"""What is wrong with a cluster, and how to fix it: small pure functions from evidence to findings.

    evidence       what was observed: on each node, on the network, beside the inventory
    findings       the result of a check: a verdict, its evidence and the fix
    board, system, network, cluster, services, secret_checks    the checks themselves
    checks         all of them in one table, each with its reason
    text           findings as lines for people, and as JSON

This package does no I/O: `picluster.monitoring.commands.doctor` gathers the evidence. What could not be checked is a finding
too.
"""
