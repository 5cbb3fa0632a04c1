"""The dashboard alone, at 80 by 24, tells which of ten apps spins, which leaks until it is killed, and which exits."""

import random

import pytest

from picluster.core.measures import MEGABYTE
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.screens.owner import Owner
from tests.machines.screens.test_ten_apps import APPS, publish
from tests.machines.screens.viewer import watching
from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, Images, serving
from tests.machines.support.stage import refused

pytestmark = pytest.mark.rare

COMPOSE = """services:
  web:
    image: {image}
    restart: unless-stopped
    ports: ["8080:8080"]
    command:
      - sh
      - -c
      - httpd -p 8080 -h /bin; until test -e /fault; do sleep 2; done; cp /fault /now; rm /fault; exec sh /now
"""
CHATTY_PART = """  db:
    image: {image}
    restart: unless-stopped
    command: [sh, -c, "while sleep 1; do echo checkpoint complete; done"]
"""
SPIN = "until test -e /calm; do :; done; exec idle"
LEAK = """exec awk 'BEGIN {
    page = "x"; while (length(page) < 1000000) page = page page
    for (mb = 1; mb < 2000; mb++) { kept[mb] = page mb; if (mb % 12 == 0) system("sleep 1") }
}'"""
EXIT = "echo cannot open the index; exit 3"
SPARE_MB = 400
ROW = r" [●▲✕] (\S+) "


def set_up_the_apps(stage, registry, exiting):
    new(stage, "--subnet", "10.77.0.0/24")
    put_cards_in(stage, *stage.names)
    publish(registry, "app", "1.0")
    for app in APPS:
        (stage.desk / "stacks" / app).mkdir(parents=True)
        compose = COMPOSE + CHATTY_PART * (app == exiting)
        (stage.desk / "stacks" / app / "compose.yml").write_text(compose.format(image=f"127.0.0.1:{PORT}/app:1.0"))
    owner = Owner(stage)
    owner.types("services add stacks")
    owner.types("up")
    assert not owner.misses
    return stage.settled(most_s=300.0)


def run_in(stage, app, exiting, *command):
    stage.picluster("services", "exec", f"{app}/web" if app == exiting else app, "--", *command)


def leave_little_memory(pi):
    """A virtual Pi has no limits for single containers, so the leak ends at that of the whole Pi."""
    lines = pi._group.memory_limit_file.with_name("memory.stat").read_text().splitlines()
    sizes = {name.removeprefix("total_"): int(size) for name, size in map(str.split, lines)}
    pi.limit_memory(sizes.get("anon", sizes.get("rss")) + sizes["shmem"] + SPARE_MB * MEGABYTE)


@pytest.fixture(autouse=True)
def _needs_memory_limits():
    if obstacle := refused(memory=True):
        pytest.skip(obstacle)


@fresh(3, powered=False, prepared=True, most_s=1_500.0)
def test_the_screen_names_the_app_that_spins_leaks_or_exits(stage):
    spinning, leaking, exiting = random.sample(APPS, 3)
    print(f"{spinning} spins, {leaking} leaks, {exiting} exits", flush=True)
    registry = Images()

    def cause(app, fault):
        run_in(stage, app, exiting, "sh", "-c", 'echo "$0" >/draft; cp /draft /fault', fault)

    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        cluster = set_up_the_apps(stage, registry, exiting)
        [leaking_pi] = next(view.runs_on for view in cluster.services if view.app == leaking)
        with watching(stage) as viewer:
            viewer.finds("10 of 10 services running|11 of 11 services running")

            cause(spinning, SPIN)
            viewer.press("C")
            assert viewer.finds(rf"↓CPU.*\n{ROW}.*? \d\d+ % +\d+ MB")[1] == spinning
            run_in(stage, spinning, exiting, "touch", "/calm")

            leave_little_memory(stage.pi(leaking_pi))
            cause(leaking, LEAK)
            viewer.press("M")
            assert viewer.finds(rf"↓memory.*\n{ROW}.* \d{{3}} MB")[1] == leaking
            viewer.press("M")
            assert viewer.finds(rf"{ROW}.* 1, out of memory", 240.0)[1] == leaking

            cause(exiting, EXIT)
            found = viewer.finds(rf"{ROW}.* 1, code 3")
            assert found[1] == exiting
            assert "CRASHED" in found.string
            viewer.resize(200, 50)
            viewer.finds(r"CPU +0–\d+ %")
            viewer.resize(80, 24)
            viewer.press(f"/{found[1]}\r\r")
            details = viewer.finds(r"(?s)web exited with code 3.*cannot open the index.*web +CPU").string
            assert "checkpoint" not in details

        on_a_pi = stage.picluster("ssh", leaking_pi, "--", "picluster", "watch", "--once", code=None).screen
        assert "3 of 3 Pis up" in on_a_pi, on_a_pi
