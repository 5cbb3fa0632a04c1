"""All contestants, one after the other, each on nodes that are fresh: what comes of it, and who could not take part."""

from __future__ import annotations

import os
import platform
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from importlib.metadata import version
from pathlib import Path

from benchmarks.provisioning.contestants import Contestant, install, is_installed, versions
from benchmarks.provisioning.hosts import hosts_from
from benchmarks.provisioning.lab import measured_in_lab
from benchmarks.provisioning.phases import FRESH, Round
from benchmarks.provisioning.runner import measure
from benchmarks.results import Finding, Results
from picluster import __version__
from picluster.errors import LabError
from picluster.lab.booted.machine import find_booted_lab_obstacle


class Contest:
    def __init__(
        self, contestants: Sequence[Contestant], environments: Path, work: Path, say: Callable[[str], None]
    ) -> None:
        """`environments` is where peers are installed, each in a directory of its own; `work` is where they work."""
        self._wanted = contestants
        self._environments = environments
        self._work = work
        self._say = say

    def gather(self, *, fetch: bool) -> list[str]:
        """Install whoever is missing, where that is wanted; returns who cannot take part, as sentences."""
        sentences = (self._brought(one, fetch=fetch) for one in self._wanted)
        return [sentence for sentence in sentences if sentence]

    def in_labs(self, sizes: Sequence[int]) -> list[Finding]:
        """On so many virtual Pis, and so many. Raises LabError where there can be none."""
        refused = find_booted_lab_obstacle()
        if refused:
            raise LabError(f"virtual Pis that boot cannot be had: {refused}")
        return [finding for nodes in sizes for one in self._ready for finding in self._in_lab(one, nodes)]

    def on_boards(self, hosts: Path) -> list[Finding]:
        """On those that the file names, `benchmarks.provisioning.hosts`."""
        boards = hosts_from(hosts)

        def measured(one: Contestant, environment: Path, place: Path) -> list[Finding]:
            return measure(one, boards, environment, place / "job", self._say)

        return [finding for one in self._ready for finding in self._with_a_place(one, measured)]

    def results(self, findings: Sequence[Finding], missing: Sequence[str]) -> Results:
        machine = f"{platform.machine()}, {os.cpu_count()} cores, {platform.system()} {platform.release()}"
        own = [f"picluster {__version__}", f"paramiko {version('paramiko')}", _openssh()]
        found = [*own, *versions(self._ready, self._environments)]
        return Results(machine, time.strftime("%Y-%m-%d"), found, findings, missing)

    @property
    def _ready(self) -> list[Contestant]:
        return [one for one in self._wanted if is_installed(one, self._environments)]

    def _brought(self, one: Contestant, *, fetch: bool) -> str:
        """Why it cannot take part; empty where it can."""
        if is_installed(one, self._environments):
            return ""
        if not fetch:
            return f"{one.title}: not installed"
        self._say(f"{one.title}: pip installs {', '.join(one.requirements)}")
        return _installed(one, self._environments)

    def _in_lab(self, one: Contestant, nodes: int) -> list[Finding]:
        """A lab that fails costs this contestant's figures, and no others."""

        def measured(one: Contestant, environment: Path, place: Path) -> list[Finding]:
            try:
                return measured_in_lab(one, nodes, environment, place, self._say)
            except LabError as error:
                self._say(f"{one.title}: {error}")
                return [Finding(one.key, Round(FRESH, nodes).key, failure=str(error))]

        return self._with_a_place(one, measured)

    def _with_a_place(self, one: Contestant, measured: Callable[[Contestant, Path, Path], list[Finding]]) -> list[Finding]:
        """In a directory of its own, which stays where something has failed: what everybody has said is in there."""
        place = Path(tempfile.mkdtemp(prefix=f"{one.key}-", dir=self._work))
        findings = measured(one, self._environments / one.key, place)
        if not any(finding.failure for finding in findings):
            shutil.rmtree(place)
        return findings


def merged(earlier: Results, later: Results) -> Results:
    """The later ones, and of the earlier ones what was not measured again."""
    again = {(finding.system, finding.scenario) for finding in later.findings}
    kept = [finding for finding in earlier.findings if (finding.system, finding.scenario) not in again]
    everything = dict.fromkeys([*later.versions, *earlier.versions])
    return replace(later, versions=list(everything), findings=[*kept, *later.findings])


def _installed(one: Contestant, environments: Path) -> str:
    try:
        install(one, environments)
    except (subprocess.CalledProcessError, OSError) as error:
        return f"{one.title}: cannot be installed ({error})"
    return ""


def _openssh() -> str:
    """As `ssh -V` says it, on its standard error: `OpenSSH_9.2p1 Debian-2+deb12u7, OpenSSL 3.0.17`."""
    try:
        return subprocess.run(["ssh", "-V"], capture_output=True, text=True, check=False).stderr.partition(",")[0].strip()
    except OSError:
        return "no OpenSSH"
