"""Keeps a broken layer from keeping its container down. Nothing here deletes a container's file, or touches a mount."""

from __future__ import annotations

import errno
import os
import time
from collections.abc import Callable, Sequence
from contextlib import chdir

from picluster.runtime.places import CRASH_REPORT
from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.system.layers.notices import note_running, note_suspicion
from picluster.runtime.system.layers.overlay import MERGED, OPTIONS
from picluster.runtime.system.layers.power_cuts import is_known_to_fail, mark_in_use
from picluster.runtime.system.layers.selection import PIN, describe_database
from picluster.runtime.system.layers.trials import begin_trial, end_trial, has_files, has_trial, locate_layers, pass_trial
from picluster.runtime.system.mounts.folders import open_folder
from picluster.runtime.system.mounts.kernel import mount_overlay
from picluster.runtime.system.mounts.pins import Pins
from picluster.runtime.system.notes import complain, read_text, remove_file, say
from picluster.runtime.system.programs import report_failure, run
from picluster.services.layers.places import (
    BY_CRASHES,
    BY_MOUNT,
    BY_OWNER,
    BY_REHEARSAL,
    BY_REPLICA,
    FRESH_REQUESTS,
    OUTDATED,
    TRIAL,
)

SHORTEST_TRIAL_S = 30
"""A container has to run this long on a fresh layer, before its old one counts as broken."""
LEAST_FREE_BYTES = 2_000_000
FILLING_SHARE = 0.25
"""A layer with this share of what a full volume holds is named as the cause."""


class Fallback:
    """The layers of one container during its start."""

    def __init__(self, name: str, preparations: Sequence[Sequence[str]]) -> None:
        self._name = name
        self._folder = locate_layers(name, preparations)
        self._pins = Pins(name)
        self._layers = self._pins / PIN
        self._trial_reason = ""
        self._trial_s = SHORTEST_TRIAL_S

    def choose_layer(self, *, has_layers: bool) -> bool:
        """Act on a request for a fresh layer, and on the executor's report of crashes. Tell whether a layer is mounted."""
        request = f"{FRESH_REQUESTS}/{self._name}"
        trial_s = read_text(CRASH_REPORT.format(self._name)).strip()
        if trial_s:
            remove_file(CRASH_REPORT.format(self._name))
        if trial_s != "0":
            note_suspicion(self._name, "")
        is_kept = has_layers and os.path.isdir(f"{self._layers}/{CURRENT}")
        if is_kept and os.path.lexists(f"{self._layers}/{CURRENT}/{OUTDATED}"):
            self._replace_layer(BY_REPLICA)  # the replicator has looked for a database
        if os.path.exists(request):
            if is_kept:
                self._follow_request(read_text(request).strip() or BY_OWNER)
            remove_file(request)
        elif is_kept and is_known_to_fail(self._name, self._layers):
            self._follow_request(BY_REHEARSAL)
        elif is_kept and trial_s.isdecimal() and int(trial_s) and has_files(self._layers):
            self._try_fresh_layer(BY_CRASHES, max(SHORTEST_TRIAL_S, int(trial_s)))
        if is_kept:
            mark_in_use(f"{self._layers}/{TRIAL if self._trial_reason else CURRENT}")
        self._note_running("" if is_kept or not has_layers else "cannot store them")
        return is_kept

    def _follow_request(self, reason: str) -> None:
        if not has_files(self._layers):
            return
        if reason != BY_OWNER and (obstacle := describe_database(f"{self._layers}/{CURRENT}")):
            note_suspicion(self._name, obstacle)
            return
        self._replace_layer(reason)

    def _replace_layer(self, reason: str) -> None:
        begin_trial(self._layers)
        pass_trial(self._layers, reason)
        note_suspicion(self._name, "")
        say(f"{self._name} starts on a fresh layer. Its earlier one is set aside: picluster services kept")

    def _try_fresh_layer(self, reason: str, trial_s: int) -> bool:
        """Begin a trial, unless only the owner may decide, or a fresh layer would have no room either."""
        if obstacle := self._describe_filling() or describe_database(f"{self._layers}/{CURRENT}"):
            note_suspicion(self._name, obstacle)
            return False
        try:
            begin_trial(self._layers)
        except OSError as error:
            complain(f"no fresh layer can be made for {self._name}: {error}")
            return False
        self._trial_reason = reason
        self._trial_s = trial_s
        say(f"{self._name} tries a fresh layer. If it runs for {trial_s} s, its earlier one is set aside")
        return True

    def _describe_filling(self) -> str:
        space = os.statvfs(self._layers)
        if space.f_bavail * space.f_frsize >= LEAST_FREE_BYTES:
            return ""
        layer_bytes = int(run("du", "--summarize", "--block-size=1", self._layers).split()[0])
        used_bytes = (space.f_blocks - space.f_bfree) * space.f_frsize
        return "fill its volume" if layer_bytes >= FILLING_SHARE * used_bytes else ""

    def replace_unmountable_layer(self) -> bool | None:
        """Call this after Podman has failed. Return None unless it is worth another run, and else whether that has a
        layer."""
        if self._trial_reason or os.path.ismount(self._pins / MERGED) or not self._probe(CURRENT):
            return None
        if not self._try_fresh_layer(BY_MOUNT, SHORTEST_TRIAL_S):
            return None
        if not (code := self._probe(TRIAL)):
            return True
        self._trial_reason = ""
        is_unsupported = code == errno.EINVAL
        if is_unsupported and has_files(self._layers):
            pass_trial(self._layers, BY_MOUNT)
        end_trial(self._layers, has_failed=True)
        if not is_unsupported:  # the storage may be failing, and another node should have the app
            return None
        self._note_running("cannot hold an overlay")
        return False

    def _probe(self, layer: str) -> int:
        """Return the number of the error with which a layer cannot be mounted, or 0."""
        with self._pins.add_temporary("lower") as lower, self._pins.add_temporary("probe") as point:
            try:
                with chdir(f"{self._layers}/{layer}"):
                    os.makedirs("work", exist_ok=True)
                    mount_overlay(point, f"lowerdir={lower},{OPTIONS}")
            except OSError as error:
                return error.errno or errno.EIO
        return 0

    def _note_running(self, fault: str = "") -> None:
        """A `fault` of the volume keeps the container from having a layer."""
        if fault:
            say(f"{self._name} runs without keeping its files outside its mounts, since its volume {fault}")
        note_running(self._name, self._layers, *([("layer-not-kept", fault)] if fault else []))

    def watch_trial(self, is_running: Callable[[], bool]) -> None:
        """Leave a process behind that passes the trial in time. It ends with the unit, and holds no volume open."""
        if not self._trial_reason or os.fork():
            return
        try:
            time.sleep(self._trial_s)
            with report_failure("the earlier layer cannot be set aside"), open_folder(self._folder, create=False) as folder:
                if is_running() and has_trial(folder.path):
                    self._pass_trial(folder.path)
        finally:
            os._exit(0)

    def _pass_trial(self, layers: str) -> None:
        pass_trial(layers, self._trial_reason)
        note_running(self._name, layers)
        say(f"{self._name} works on a fresh layer. Its earlier one is set aside: picluster services kept")
