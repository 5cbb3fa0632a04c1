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
