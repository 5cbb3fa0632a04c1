"""Runs one job of `picluster spread`: shows how far it is, and what came of it."""

from __future__ import annotations

import json
import os
import sys
import time

from picluster.core.console.dialogue import show_message
from picluster.core.system.user_cache import locate_cache
from picluster.core.texts.amounts import format_duration
from picluster.errors import PiclusterError
from picluster.jobs.commands.spread_progress import JobProgress, LogView, NodeProgress, View
from picluster.jobs.settings import JobSettings
from picluster.jobs.sources import Task
from picluster.jobs.speed import estimate_speed_up
from picluster.jobs.system.finished_pieces import Record
from picluster.jobs.system.node_pool import NOT_INSTALLED, NodePool
from picluster.jobs.system.parallel import Parallel
from picluster.jobs.system.runs import Runs

CORES_GUESSED = 4
"""The number of cores that each node is assumed to have until it has answered. GNU parallel starts meanwhile."""
LOOK_S = 0.1
"""The longest wait for output of GNU parallel before the progress is shown again."""


class Job:
    """One run of `picluster spread`."""

    def __init__(self, settings: JobSettings, task: Task, nodes: NodePool) -> None:
        """Load the record of earlier runs, mark it as outdated for --again, and start GNU parallel."""
        self._settings = settings
        self._nodes = nodes
        self._piece_count = task.count
        record = Record(locate_cache("spread"), task.here, task.template)
        if settings.again:
            record.mark_all_outdated()
        self._runs = Runs(nodes, record, task.here, task.also, settings.timeout_s, verbose=settings.verbose)
        self._began_s = time.monotonic()
        self.elapsed_s = 0.0
        """The seconds that the job took. It is 0 until the job has ended."""
        input_files = [
            ("::::+" if source.in_step else "::::", os.fsencode("\0".join(source.values)) + b"\0") for source in task.sources
        ]
        initial_slots = CORES_GUESSED * len(nodes.members)
        self._parallel = Parallel(task.options, task.template, input_files, self._runs.run, initial_slots)
        self._view = choose_view(in_json=settings.in_json)

    def run(self) -> int:
        """Show the progress and the pieces' output until all have ended, and print the summary. Return 0 if all pieces are
        done, 1 if some are, and 2 if none is. The job is always shut down; after Ctrl-C, the count of finished pieces is
        printed and the interrupt is raised again.

        Raises PiclusterError if no node can run the job.
        """
        obstacles = ""
        try:
            while self._forward_output() and not obstacles:
                self._view.show(self._build_progress())
                if slots := self._nodes.total_slots():
                    self._parallel.set_slots(slots + len(self._nodes.members))
                obstacles = self._describe_obstacles()
            obstacles = obstacles or self._describe_obstacles()  # all pieces can fail between two polls
        except KeyboardInterrupt:
            self._shut_down()
            progress = f"{self._runs.done} of {self._piece_count} tasks are done"
            show_message(f"\ninterrupted: {progress}, and the nodes are cleaned up. Run the command again to resume")
            raise
        finally:
            self._shut_down()
        if obstacles:
            raise PiclusterError(f"no node can run this job:\n{obstacles}{suggest_remedy(obstacles)}")
        return self._report_outcome()

    def _describe_obstacles(self) -> str:
        """Return why no node can run the job, or an empty string if one can or any piece is done."""
        return "" if self._runs.done else self._nodes.describe_obstacles()

    def _forward_output(self) -> bool:
        """Wait up to `LOOK_S` for new output of GNU parallel, and print it; with `--json`, all of it goes to standard error.
        Return False once GNU parallel has ended."""
        outputs = self._parallel.read_output(LOOK_S)
        if outputs is None:
            return False
        for stream, chunk in zip((sys.stdout, sys.stderr), outputs, strict=True):
            if chunk:
                self._view.leave()
                target = sys.stderr if self._settings.in_json else stream
                target.flush()
                target.buffer.write(chunk)
                target.flush()
        return True

    def _shut_down(self) -> None:
        """Record the elapsed time, end GNU parallel and the connections, and remove temporary files. This may be
        repeated."""
        self.elapsed_s = self.elapsed_s or time.monotonic() - self._began_s
        self._view.leave()
        self._parallel.close()
        self._nodes.close()
        self._runs.clean_up()

    def _compute_speed_up(self, elapsed_s: float) -> float | None:
        """Return how many times as fast as one node the job has been, or None if too little has run to tell."""
        return estimate_speed_up([member.to_share(self._nodes.jobs) for member in self._nodes.members.values()], elapsed_s)

    def _build_progress(self) -> JobProgress:
        now_s = time.monotonic()
        nodes = []
        for member in self._nodes.members.values():
            slots, note = member.count_slots(self._nodes.jobs)
            running = [(label, now_s - began_s) for label, began_s in list(member.running.values())]
            nodes.append(NodeProgress(member.name, slots, member.done, running, note))
        runs = self._runs
        elapsed_s = now_s - self._began_s
        return JobProgress(
            self._piece_count, runs.done, runs.earlier, len(runs.failed), elapsed_s, self._compute_speed_up(elapsed_s), nodes
        )

    def _report_outcome(self) -> int:
        """Print the failures and the summary, or JSON. Return 0 if all pieces are done, 1 if some are, and 2 if none is.

        If all are done, pieces that made no files are dropped from the record.
        """
        runs = self._runs
        speed_factor = self._compute_speed_up(self.elapsed_s)
        if runs.done == self._piece_count:
            runs.record.forget_outputs()
        if self._settings.in_json:
            print(json.dumps(self._build_json_summary(speed_factor), indent=2))
        else:
            for failure in list(runs.failed.values()):
                show_message(f"✗ {failure.command}\n  {failure.node}{failure.node and ': '}{failure.reason}")
            for path in dict.fromkeys(runs.overwritten):
                show_message(f"! more than one task wrote {path}; the last one is kept")
            show_message(self._format_summary(speed_factor))
        if runs.done == self._piece_count:
            return 0
        return 1 if runs.done else 2

    def _format_summary(self, speed_factor: float | None) -> str:
        runs = self._runs
        earlier = f", {runs.earlier} of them earlier (--again reruns them)" if runs.earlier else ""
        lost = f"; {runs.lost} restarted because their node was lost" if runs.lost else ""
        speed = "" if speed_factor is None else f", {speed_factor:.1f} times as fast as a single node"
        return f"{runs.done} of {self._piece_count} tasks done{earlier} in {format_duration(self.elapsed_s)}{speed}{lost}"

    def _build_json_summary(self, speed_factor: float | None) -> dict[str, object]:
        runs = self._runs
        return {
            "pieces": self._piece_count,
            "done": runs.done,
            "done_before": runs.earlier,
            "began_again": runs.lost,
            "failed": [
                {"command": failure.command, "node": failure.node or None, "reason": failure.reason}
                for failure in list(runs.failed.values())
            ],
            "elapsed_s": round(self.elapsed_s, 2),
            "times_as_fast_as_one": None if speed_factor is None else round(speed_factor, 2),
            "nodes": [
                {"node": member.name, "pieces": member.done, "run_s": round(member.run_s, 2)}
                for member in self._nodes.members.values()
            ],
        }


def choose_view(*, in_json: bool) -> View:
    if in_json:
        return View()
    on_terminal = sys.stderr is not None and sys.stderr.isatty() and os.environ.get("TERM") != "dumb"
    if not on_terminal:
        return LogView(show_message)
    from picluster.jobs.commands.spread_view import LiveView  # noqa: PLC0415  loaded while the nodes are connected

    return LiveView()


def suggest_remedy(obstacles: str) -> str:
    """Return a line of advice for a missing program or a refused login, or an empty string for other obstacles."""
    if NOT_INSTALLED in obstacles:
        return '\nadd its package to packages = ["…"] under [system] in the inventory, then run: picluster up'
    if "Permission denied" in obstacles or "Host key verification" in obstacles:
        return "\nset the nodes up first; run: picluster up"
    return ""
