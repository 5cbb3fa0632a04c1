"""How a route that stays closed is added to an app's failover verdict."""

import pytest

from picluster.apps.routes.decisions import close_route, qualify_verdict
from picluster.apps.routes.route import Route


@pytest.mark.parametrize(
    ("verdict", "joint"),
    [
        ("✓ notes can fail over", ", but"),
        ("✓ notes can fail over, but it starts slowly", ", and"),
        ("! notes has no port and no site. To make it reachable, publish a port or add a site", ". Also,"),
    ],
)
def test_a_doubt_fits_the_sentence_before_it(verdict, joint):
    decisions = [close_route(Route("notes.home"), "it has a plugin")]
    assert qualify_verdict(f"{verdict}.", decisions) == f"{verdict}{joint} notes.home stays closed."
