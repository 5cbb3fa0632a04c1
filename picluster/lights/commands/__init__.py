"""`picluster lights` and `picluster identify`."""

from __future__ import annotations

from picluster.cli.feature_verbs import Verbs

__all__ = ["PART"]

PART = Verbs(
    after="logs",
    lines={
        "lights": "explain the status LEDs, or show how each board is lit",
        "identify": "make a board's LEDs blink so that you can find it",
    },
)
