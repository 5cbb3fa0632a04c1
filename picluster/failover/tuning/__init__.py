"""How long a lease has to be on this hardware and this network: from measurements to the settings of `[failover]`.

A short lease makes takeovers quick, but also moves an address without need whenever a renewal comes too late. So the
question is how often renewals are late, or lost. `picluster.agent.latency_probe` measures the voters' answers; this package
is pure. Reading order: `measurement` (the measured values), `advice` (how often longer delays are to be expected, and the
recommended lease), `text` (the report). `docs/guides/tune.md` says how to use it, and what it assumes.
"""
