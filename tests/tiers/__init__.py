"""The two tiers of tests: `landing` is `.ci/run`, and `release` is `make release-check`.

A *long test* is chosen, timed and sharded as a whole: one test function on booted Pis, or the scenarios of one file.
"""

from pathlib import Path

ROOT = Path(__file__).parents[2]
