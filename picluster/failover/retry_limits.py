"""How often a candidate retries, and how long it then does not claim an address. These limits do not depend on the lease."""

from __future__ import annotations

from picluster.core.measures import NS_PER_MS

PROBES = 3
"""The number of probes for a foreign machine before an address is claimed for the first time."""
FOREIGN_PAUSE_NS = 5_000 * NS_PER_MS
"""An address is not claimed for this long after a machine outside the cluster was found to have it."""
BARRED_NS = 2_000 * NS_PER_MS
"""A node does not claim an address for this long after its kernel refused it."""
CLAIM_ROUNDS = 4
"""A claim without enough answers is sent this many times before it is withdrawn."""
UNFIT_GRACE_NS = 2_000 * NS_PER_MS
"""A node may be unfit for this long before it stops a service that runs nowhere else, so that a short loss of its link
causes no restart."""
CONFLICT_PAUSE_NS = 10_000 * NS_PER_MS
"""Shortest time between two announcements that defend an address (RFC 5227 section 2.4, DEFEND_INTERVAL)."""
DISCOVERY_NS = 5_000 * NS_PER_MS
"""How long a node with a working network looks for the other voter after its start, before that one can count as silent.
mDNS sends three queries within four seconds."""
