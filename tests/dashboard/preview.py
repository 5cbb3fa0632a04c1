"""Draws the example scenes, for work on the dashboard without a cluster.

python -m tests.dashboard.preview nodes     one module of `picluster.dashboard.panels`
python -m tests.dashboard.preview screen    the whole screen
python -m tests.dashboard.preview live      live; a digit selects a scene
python -m tests.dashboard.preview svg       docs/pictures/dashboard.svg
"""

import contextlib
import importlib
import sys

from rich.console import Console

from picluster.dashboard import export, live, screen
from picluster.dashboard.actions import ClusterActions
from picluster.lights.boards import Wiring
from tests.dashboard.example import BUSY_APPS, DEMO_KEYS, SCENES, Scenery, past_of, show


def preview(what):
    view = screen.View(keys=DEMO_KEYS)
    if what == "screen":
        for scene in SCENES.values():
            Console().print(screen.render(scene, view))
    elif what == "live":
        scenery = Scenery()
        with contextlib.suppress(KeyboardInterrupt):
            live.run(scenery.snapshot, scenery)
    elif what == "svg":
        scene = BUSY_APPS
        wirings = {node.name: Wiring() for node in scene.nodes}
        view = screen.View(keys=ClusterActions.keys, past=past_of(scene), wirings=wirings)
        sys.stdout.write(export.render_svg(scene, 166, 45, view))
    else:
        show(importlib.import_module(f"picluster.dashboard.panels.{what}").PANEL)


if __name__ == "__main__":
    preview(sys.argv[1] if sys.argv[1:] else "screen")
