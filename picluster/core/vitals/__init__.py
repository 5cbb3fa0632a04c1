"""Judges a board's sensor readings: raw values in, verdicts out, each with its reason and what to do. Pure.

`judge` returns all readings, `troubles` those that are not good, `worst` the worst verdict; `is_unhealthy` is a boolean for
lamps.
"""

from picluster.core.vitals.thresholds import Rating, Reading, troubles, worst
from picluster.core.vitals.verdicts import is_unhealthy, judge

__all__ = ["Rating", "Reading", "is_unhealthy", "judge", "troubles", "worst"]
