from pathlib import Path

import pytest

GOLDEN = Path(__file__).parent / "golden"


@pytest.fixture
def golden(expect):
    """`golden(name, drawing)` compares a drawing with the file of this name."""
    return lambda name, drawn: expect(GOLDEN / name, drawn)
