"""The three ways to play the demo in a lab: with keys, as a script, and as an animation."""

from __future__ import annotations

import sys
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from picluster.core.conditions.survival import judge_survival
from picluster.core.console.recent_history import RecentHistory
from picluster.core.model.events import Severity
from picluster.core.model.inventory import DEFAULT_PORT
from picluster.core.model.snapshot import ClusterSnapshot, Health, NodeState
from picluster.core.system.network.http_server import Listener, listen, serve_in_background
from picluster.dashboard.animation import Frame, render_animated_svg
from picluster.dashboard.asciicast import Recording
from picluster.dashboard.export import render_svg
from picluster.dashboard.live import run as run_dashboard
from picluster.dashboard.panels.footer import Key
from picluster.dashboard.screen import View, draw_screen
from picluster.errors import KernelError, LabError, PiclusterError
from picluster.lab.backend import ModeChoice
from picluster.lab.demo import report as demo_report
from picluster.lab.demo.keys import DemoOperator
from picluster.lab.demo.script import SCENES, Director, Scene, SceneResult, spread_work
from picluster.lab.fake_sensors import send_sensor_readings
from picluster.lab.sample_service import order_crash, read_runs
from picluster.lab.world import World
from picluster.monitoring.web.routes import Routes

SETTLING_S = 3.5
"""How long an observer needs until later changes count as new events."""
WELL_TIMEOUT_S = 30.0
"""After this time the dashboard opens in any case, and shows what is wrong."""
POLL_INTERVAL_S = 0.1
PAGE_HOST = "127.0.0.1"
PICTURE_WIDTH = 96
"""The width of the drawn terminal, in cells."""
PICTURE_HEIGHT = 30
"""The height of the drawn terminal, in lines."""
ANIMATION_HEIGHT = 24
FRAME_S = 0.4
BEFORE_CUT_S = 3.0
"""How long the animation shows the healthy cluster."""
AFTER_CUT_S = 5.0
"""How long the animation shows the takeover."""
AFTER_CRASH_S = 6.0
"""How long it goes on once the crash is reported, which takes a few seconds."""


def open_status_page_port() -> Listener:
    """Open the port of the status page, before the lab gets its own network: browsers are outside of it."""
    try:
        return listen(DEFAULT_PORT, PAGE_HOST)
    except KernelError:
        return listen(0, PAGE_HOST)


def play_interactively(page: Listener, recording: Recording | None, world: World, choice: ModeChoice) -> int:
    """Start the Pis, and once they are well show the dashboard with its keys until the user quits. Meanwhile the status page
    is served on the listening socket `page`, and the agents get made-up sensor readings. End with a summary,
    and return 0."""
    director = Director(world)
    print(f"{choice.mode.value} mode: {choice.reason}", flush=True)
    director.start()
    print("the Pis have found each other; starting their services …", flush=True)
    director.wait_for_service_node()
    spread_work(world, director.wait)
    began_ns = time.monotonic_ns()
    page_notice = f"For your browser: http://{PAGE_HOST}:{page.getsockname()[1]}/ (the demo is in {choice.mode.value} mode)"
    operator = DemoOperator(world, (page_notice,))
    try:
        with (
            send_sensor_readings(world),
            serve_in_background(page, Routes("", operator.observer_snapshot, time.monotonic).page),
        ):
            director.wait(lambda: is_all_well(operator.snapshot()), WELL_TIMEOUT_S)
            run_dashboard(operator.snapshot, Keyboard(operator), recording, lambda: operator.wirings)
            world.client.read_records()
            summary = demo_report.summarize_session(
                world.client.ledger, read_runs(world.diary), began_ns, time.monotonic_ns()
            )
    finally:
        operator.close()
    with suppress(OSError):  # the terminal may be gone
        print(f"\n{summary}\n\n{demo_report.NEXT_STEPS}", flush=True)
    return 0


def is_all_well(snapshot: ClusterSnapshot) -> bool:
    """Return whether everything runs and has a successor, which a new observer learns only bit by bit."""
    return snapshot.health is Health.HEALTHY and judge_survival(snapshot).severity is Severity.INFO


def notices_of(world: World, choice: ModeChoice) -> tuple[str, ...]:
    """Return the notice for the dashboard that says which kind of lab runs."""
    return (f"{choice.mode.value} mode: {world.description}",)


class Keyboard:
    """The keys of the demo for the dashboard. Each means one Pi, or the holder of the address, so no question is needed."""

    asking = False
    report: tuple[str, ...] = ()

    def __init__(self, operator: DemoOperator) -> None:
        self._operator = operator
        self.keys = tuple(Key(key.keys, key.word, key.meaning) for key in operator.key_meanings)

    @property
    def prompt(self) -> str:
        """The result of the last key, which the dashboard shows for a few seconds."""
        return self._operator.prompt

    def turn(self) -> None:
        """Do nothing in the dashboard's periodic turn, since the demo has its own loop."""

    def press(self, key: str, _snapshot: ClusterSnapshot, _chosen: str) -> None:
        self._operator.press(key)


def play_and_save_picture(scene: Scene, director: Director, operator: DemoOperator, file: Path) -> SceneResult:
    """Play the scene with a running observer, save the dashboard afterwards as SVG, and return the scene's result. This
    waits for the dashboard to settle before and after the scene, and closes `operator`.

    Raises LabError if the file cannot be written.
    """
    try:
        past = RecentHistory()
        settled_s = time.monotonic() + SETTLING_S
        while time.monotonic() < settled_s:
            past = past.with_snapshot(operator.snapshot(), time.monotonic_ns())
            time.sleep(POLL_INTERVAL_S)
        result = director.play(scene, operator.track_external_action)
        snapshot = operator.snapshot()
        deadline_s = time.monotonic() + SETTLING_S
        while not _shows_power_cut(snapshot) and time.monotonic() < deadline_s:
            time.sleep(POLL_INTERVAL_S)
            snapshot = operator.snapshot()
        past = past.with_snapshot(snapshot, time.monotonic_ns())
        view = View(keys=Keyboard(operator).keys, past=past, wirings=operator.wirings)
        picture = render_svg(snapshot, PICTURE_WIDTH, PICTURE_HEIGHT, view)
    finally:
        operator.close()
    save_picture(file, picture)
    return result


def _shows_power_cut(snapshot: ClusterSnapshot) -> bool:
    """The address moves long before its last holder counts as silent, and before the client has counted its losses."""
    is_counted = snapshot.client is not None and bool(snapshot.client.recent)
    return is_counted and any(node.state is NodeState.SILENT for node in snapshot.nodes)


def play_animation(file: Path, world: World, _choice: ModeChoice) -> int:
    """Start the Pis, pull the plug of the one that holds `web`, crash `diary`, and save the dashboard of that time to
    `file` as an animated SVG. Print where it is, and return 0. Raises LabError if no other Pi took over."""
    director = Director(world)
    director.start()
    director.wait_for_service_node()
    spread_work(world, director.wait)
    operator = DemoOperator(world)
    screens: list[tuple[int, ClusterSnapshot]] = []

    def record_screens(seconds: float) -> None:
        end_s = time.monotonic() + seconds
        while time.monotonic() < end_s:
            snapshot = operator.snapshot()
            # The first notice names the next key. The others are about this computer, and not for a page.
            screens.append((time.monotonic_ns(), replace(snapshot, notices=snapshot.notices[:1])))
            director.wait(lambda: False, FRAME_S)

    try:
        with send_sensor_readings(world):
            record_screens(SETTLING_S)
            director.wait(lambda: is_all_well(operator.snapshot()), WELL_TIMEOUT_S)
            screens.clear()
            record_screens(BEFORE_CUT_S)
            if not (unplugged := director.wait_for_holder()):
                raise LabError("no Pi answers at the address web")
            operator.press(str(world.stack.pi(unplugged).number % 10))
            record_screens(AFTER_CUT_S)
            order_crash(world.diary)
            deadline_s = time.monotonic() + WELL_TIMEOUT_S
            while time.monotonic() < deadline_s and not any(view.last_exit for view in screens[-1][1].services):
                record_screens(FRAME_S)
            record_screens(AFTER_CRASH_S)
    finally:
        operator.close()
    if (successor := director.wait_for_holder()) in ("", unplugged):
        raise LabError(f"no other Pi took over web from {unplugged}")
    view = View(keys=Keyboard(operator).keys, wirings=operator.wirings)
    frames = []
    for at_ns, snapshot in screens:
        view = replace(view, past=view.past.with_snapshot(snapshot, at_ns))
        frames.append(Frame((at_ns - screens[0][0]) / 1e9, draw_screen(snapshot, PICTURE_WIDTH, ANIMATION_HEIGHT, view)))
    title = f"picluster demo: {unplugged} loses its power, and {successor} takes over"
    save_picture(file, render_animated_svg(frames, frames[-1].at_s + FRAME_S, PICTURE_WIDTH, title))
    print(f"{title}; saved as {file}")
    return 0


def save_picture(file: Path, picture: str) -> None:
    """Write the text of an SVG picture to the file. Raises LabError if that fails."""
    try:
        file.write_text(picture, encoding="utf-8")
    except OSError as error:
        raise LabError(f"{file} cannot be written: {error.strerror}. Choose another file") from error


def play_script(world: World, choice: ModeChoice, *, as_json: bool, picture: Path | None = None) -> int:
    """Start the Pis, play the scenes without keys, and print their results. At the first failure, stop, print the ends of
    the logs, and return 1; otherwise return 0. With `picture`, the dashboard after the power cut is saved there.

    With JSON on standard output, progress goes to standard error.
    """
    stream = sys.stderr if as_json else sys.stdout
    results: list[SceneResult] = []
    started_s = 0.0
    failure = ""

    def print_progress(text: str, end: str = "\n") -> None:
        print(text, end=end, file=stream, flush=True)

    print_progress(f"{world.description}\n({choice.mode.value} mode: {choice.reason})")
    director = Director(world)
    try:
        started_s = director.start()
        print_progress(
            f"ready after {started_s:.1f} s: {director.wait_for_holder()} holds web; sending 1,000 requests a second\n"
        )
        print_progress(demo_report.HEADING)
        for scene in SCENES:
            if stream.isatty():
                print_progress(demo_report.format_progress(director.format_title(scene)), end="\r")
            if picture and scene.name == "cut":
                results.append(
                    play_and_save_picture(scene, director, DemoOperator(world, notices_of(world, choice)), picture)
                )
            else:
                results.append(director.play(scene))
            print_progress(demo_report.format_row(results[-1]))
            if results[-1].failure:
                break
        print_progress(f"\n{demo_report.summarize_results(results)}")
        if not any(result.failure for result in results):
            print_progress(f"\n{demo_report.NEXT_STEPS}")
    except PiclusterError as error:
        failure = str(error)
        print_progress(f"FAILED  {failure}")
    failed = bool(failure) or any(result.failure for result in results)
    if failed:
        print_progress(demo_report.read_log_tails(world.logs))
    if as_json:
        print(demo_report.format_json(choice.mode.value, choice.reason, world.stack, started_s, results, failure))
    return int(failed)
