"""The choice of releases on the command line."""

import pytest

from picluster.errors import LabError
from picluster.lab.booted.hardware import Hardware, read_releases

NAMES = ("pi1", "pi2", "pi3")


def test_a_release_is_chosen_for_all_pis_and_for_single_ones():
    assert read_releases([], NAMES) == (13, {})
    assert read_releases(["pi2=13", "12"], NAMES) == (12, {"pi2": 13})


@pytest.mark.parametrize(
    ("choice", "reason"),
    [
        ("trixie", "not a release number"),
        ("pi2=", "not a release number"),
        ("pi9=12", "there is no 'pi9'"),
        ("=12", "there is no ''"),
    ],
)
def test_a_wrong_choice_is_refused_with_its_reason(choice, reason):
    with pytest.raises(LabError, match=reason):
        read_releases([choice], NAMES)


def test_a_release_that_no_pi_boots_is_refused_before_anything_is_built():
    with pytest.raises(LabError, match="cannot boot Debian 11"):
        Hardware(releases={"pi1": 11}).prepare(pytest.fail)
