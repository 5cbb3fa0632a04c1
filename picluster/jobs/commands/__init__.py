"""`picluster spread`."""

from __future__ import annotations

from picluster.cli.feature_verbs import Verbs

__all__ = ["PART"]

PART = Verbs(after="run", lines={"spread": "run a command for many files on the cores of all nodes"})
