"""The volume that an app without mounts has for its layers."""

import pytest

from picluster.controller.cluster.installed_inventory import find_services_without_layers
from picluster.controller.edits.holdings import Holdings
from picluster.inventory import load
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


def test_an_upgrade_leaves_it_to_up(tmp_path):
    old, new, edited = (installed(tmp_path, text, "") for text in (WITHOUT_LAYER, STATELESS, STATELESS.replace(":1", ":2")))

    def find_kept_text(text):
        return find_services_without_layers([Holdings(load(text, ""), text=text)], load(new, ""), new.encode()).text

    assert (find_kept_text(old), find_kept_text(edited)) == (old, "")
