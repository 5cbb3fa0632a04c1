"""Seeded series that take seconds."""

import pytest


def seeds(count, *, quick):
    """The first `quick` are part of `make test-all`, the others of `make scenarios`."""
    return [pytest.param(seed, marks=() if seed < quick else pytest.mark.scenario) for seed in range(count)]
