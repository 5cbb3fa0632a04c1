"""The benchmark of commands: its inputs, its table and its verdict."""

import argparse
import random
import tempfile

import pytest

from benchmarks.commands.inputs import Size, draw_app_names, parse_size, write_app
from benchmarks.commands.report import Samples, Timing, describe_steep_growth, format_timings

SMALL = Size(3, 10)
LARGE = Size(6, 100)


def test_the_seed_decides_the_inputs(tmp_path):
    def draw(folder, seed):
        chance = random.Random(seed)
        write_app(tmp_path / folder, chance)
        return draw_app_names(chance, 3), (tmp_path / folder / "compose.yml").read_text()

    assert draw("first", 1) == draw("again", 1) != draw("other", 2)


@pytest.mark.parametrize("text", ["", "3", "2x10", "3x0", "3x10x1", "threexten"])
def test_a_wrong_size_is_refused_with_an_example(text):
    with pytest.raises(argparse.ArgumentTypeError, match="as in 3x10"):
        parse_size(text)


def test_a_command_gets_the_medians_of_its_own_and_its_peers_samples():
    with tempfile.TemporaryFile("a+") as file:
        samples = Samples(file)
        for seconds, peer_s in ((9.0, 0.1), (1.0, 0.2), (2.0, 0.9)):
            samples.add(Timing("ps", SMALL, seconds, "compose ps", peer_s))
        samples.add(Timing("ps", LARGE, 4.0))
        assert samples.compute_medians() == [Timing("ps", SMALL, 2.0, "compose ps", 0.2), Timing("ps", LARGE, 4.0)]


def test_the_widest_gap_comes_first_whatever_the_times():
    timings = [
        Timing("stop", SMALL, 10.0, "compose stop", 9.5),
        Timing("doctor", SMALL, 2.0),
        Timing("ps", SMALL, 4.0, "compose ps", 1.0),
    ]
    assert [line.split()[0] for line in format_timings(timings)[1:]] == ["ps", "doctor", "stop"]


def test_only_a_time_that_grows_faster_than_the_input_is_reported():
    times_s = {"check": (1.0, 10.0), "up": (1.0, 25.0)}
    timings = [Timing(name, *pair) for name in times_s for pair in zip((SMALL, LARGE), times_s[name], strict=True)]
    timings.append(Timing("failed on the small cluster", LARGE, 99.0))
    assert list(describe_steep_growth(timings, SMALL, LARGE)) == ["up takes 25.0 times as long for 10.0 times the input"]
