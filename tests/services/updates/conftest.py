from functools import partial

import pytest

from tests.services.updates.played_pi import PlayedPi


@pytest.fixture
def pi_with(tmp_path, monkeypatch):
    """Makes a Pi from the sections of its services."""
    return partial(PlayedPi, tmp_path, monkeypatch)


@pytest.fixture
def pi(pi_with):
    return pi_with()
