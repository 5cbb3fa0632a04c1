"""Judges a board's sensor readings: raw values in, verdicts out, each with its reason and what to do. Pure.

`judge` returns all readings, `troubles` those that are not good, `worst` the worst verdict; `unwell` is a yes or no for
lamps.
"""

from picluster.core.vitals.reading import Reading, Verdict, troubles, worst
from picluster.core.vitals.verdicts import judge, unwell

__all__ = ["Reading", "Verdict", "judge", "troubles", "unwell", "worst"]
