"""A Pi that is left alone with the gateway, under every preset and with timers that hardly fit together."""

from dataclasses import replace

import pytest

from picluster.core.model.timing import PRESETS
from tests.failover.stage import Stage

TIMINGS = {
    **PRESETS,
    "no probing": replace(PRESETS["wired"], probe_ms=0),
    "long probing": replace(PRESETS["sprint"], probe_ms=10_000),
    "slow retries": replace(PRESETS["wired"], retry_ms=64),
}


@pytest.mark.parametrize("name", TIMINGS)
def test_a_lone_pi_takes_the_address_after_its_boot(name):
    stage, timing = Stage(), TIMINGS[name]
    stage.timing = timing
    for line in ("nodes pi1 pi2", "gateway alive", "addresses web", "start pi1"):
        stage.play(line)
    stage.play(f"run {5_000 + 6 * timing.lease_ms + timing.probe_ms}")
    assert stage.play("who")[0].endswith("web: pi1")
    stage.play(f"run {10 * timing.lease_ms}")
    assert stage.play("who")[0].endswith("web: pi1")


def play(*lines):
    stage = Stage()
    return [told for line in ("nodes pi1 pi2", "gateway alive", "addresses web", *lines) for told in stage.play(line)]


@pytest.mark.slow
@pytest.mark.parametrize("found_ms", [300, 1_300, *range(4_000, 4_100, 10)])
@pytest.mark.parametrize("offline_ms", [0, 8_000])
def test_of_two_pis_that_find_each_other_late_only_one_takes_the_address(offline_ms, found_ms):
    boot = ("cut pi1 pi2", "gateway dead", "start pi1 pi2", f"run {offline_ms}", "gateway alive")
    told = play(*boot, f"run {found_ms}", "mend pi1 pi2", "run 400")
    assert sum("taken" in line for line in told) == 1


def test_the_time_before_the_first_heartbeat_is_no_silence():
    boot = ("cut pi1 pi2", "start pi1 pi2", "run 1000")
    told = play(*boot, "freeze pi2", "mend pi1 pi2", "run 140", "who")
    assert told[-1].endswith("web: nobody")


def test_a_pi_that_has_heard_its_peer_does_not_wait_for_discovery():
    assert play("start pi1 pi2", "kill pi2", "run 300", "who")[-1].endswith("web: pi1")
