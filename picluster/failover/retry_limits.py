"""How often a candidate retries, and how long it then does not claim an address. These limits do not depend on the lease."""

from __future__ import annotations

from picluster.core.units import NS_PER_MS

PROBES = 3
FOREIGN_PAUSE_NS = 5_000 * NS_PER_MS
"""For so long an address is not claimed after a machine outside the cluster was found to have it."""
BARRED_NS = 2_000 * NS_PER_MS
"""For so long a node does not claim an address after its kernel refused it."""
CLAIM_ROUNDS = 4
"""A claim without enough answers is sent so often before it is withdrawn."""
UNFIT_NS = 2_000 * NS_PER_MS
"""For so long a node may be unfit before it stops a service that runs nowhere else, so that a short loss of its link causes
no restart."""
CONFLICT_PAUSE_NS = 10_000 * NS_PER_MS
"""Shortest time between two announcements that defend an address (RFC 5227 section 2.4, DEFEND_INTERVAL)."""
