"""The systemd units of picluster's daemons. Each package has its own in a folder `systemd`."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from pathlib import Path

import picluster
from picluster.core.unit_steps import HEALTH_LOOP, RUNTIME, RUNTIME_MODULE, SCRIPT
from picluster.provision.software.standalone import build_standalone_program


def read_unit_files() -> dict[str, str]:
    """Return the text of each file in the `systemd` folders of picluster's packages, by its file name."""
    files = sorted(Path(picluster.__file__).parent.glob("*/systemd/*"))
    return {file.name: file.read_text(encoding="utf-8") for file in files}


@cache
def read_runtime_programs() -> Mapping[str, str]:
    """Return the text of each file of `picluster.runtime` by its path on a node. Each comes before those that call it."""
    files = read_unit_files()
    loop, forwarder = (files[path.rpartition("/")[2]] for path in (HEALTH_LOOP, SCRIPT))
    return {HEALTH_LOOP: loop, RUNTIME: build_standalone_program(RUNTIME_MODULE), SCRIPT: forwarder}
