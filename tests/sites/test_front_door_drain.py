"""How long the reverse proxy waits for its requests before an address moves, in virtual time."""

from math import inf

import pytest

from picluster.sites.system.front_door_drain import wait_for_requests


@pytest.mark.parametrize(
    ("ends_s", "busy_s", "waited_s"),
    [
        pytest.param(0.4, (0, 0.4), 0.4, id="the workers end"),
        pytest.param(inf, (0, 0), 0.8, id="idle connections"),
        pytest.param(inf, (0, 1.5), 2.3, id="a slow request"),
        pytest.param(inf, (0.6, 1), 1.8, id="a late request"),
        pytest.param(inf, (0, inf), 3, id="an endless request"),
    ],
)
def test_requests_are_waited_for(ends_s, busy_s, waited_s):
    pauses = []
    wait_for_requests(
        lambda: sum(pauses) < ends_s, lambda: not busy_s[0] <= sum(pauses) < busy_s[1], pauses.append, lambda: sum(pauses)
    )
    assert sum(pauses) == pytest.approx(waited_s, abs=0.1)
