"""The volume that an app without mounts has for its layers."""

import pytest

from tests.controller.edits.test_image_folders import installed, verdict_of

STATELESS = "services: {web: {image: 'example/web:1'}}"
WITHOUT_LAYER = "services: {web: {image: 'example/web:1', read_only: true}}"


@pytest.mark.parametrize(("off", "refusals"), [("", 0), ("pi2", 1), ("pi3", 1)])
def test_an_app_that_runs_gets_it_only_while_all_voters_answer(tmp_path, off, refusals):
    verdict = verdict_of(installed(tmp_path, WITHOUT_LAYER, ""), installed(tmp_path, STATELESS, ""), off=off)
    assert (len(verdict.refusals), verdict.stops) == (refusals, ())


def test_a_new_app_in_the_place_of_another_is_no_unclear_rename(tmp_path):
    old = installed(tmp_path, STATELESS, "")
    assert verdict_of(old, old.replace("wiki", "blog")).refusals == ()
