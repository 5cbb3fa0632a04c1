"""The two tiers of tests: `landing` is `.ci/run`, which has a budget, and `release` is `make release-check`.

A *story* is a long test that is chosen or left out as a whole: one test on Pis that boot, or the scenarios of one file.
"""

from pathlib import Path

ROOT = Path(__file__).parents[2]
