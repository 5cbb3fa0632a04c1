"""The story of `tests.zoo` for each app. A landing takes one of them."""

import pytest

from tests.household.images import built
from tests.machines.support.fresh import fresh
from tests.machines.support.stage import refused
from tests.own_network import outside
from tests.zoo.apps import APPS
from tests.zoo.story import Story

AT_LANDINGS = "ntfy"


def story_of(kind):
    def body(stage):
        Story(stage, kind).play()

    body.__name__ = body.__qualname__ = f"test_{kind.name.replace('-', '_')}"
    test = fresh(3, powered=False, prepared=True, most_s=1_500.0)(body)
    test.images = kind.images
    return test if kind.name == AT_LANDINGS else pytest.mark.rare(test)


@pytest.fixture(autouse=True)
def _images(request):
    if not refused(memory=False):
        with outside():
            for image in request.function.images:
                built(image)


globals().update({test.__name__: test for test in map(story_of, APPS.values())})
