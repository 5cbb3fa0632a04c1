import tempfile
from pathlib import Path

import pytest

from tests.support.step_script import StepScript


@pytest.fixture
def script():
    with tempfile.TemporaryDirectory() as folder:  # the path of a socket has to be short
        yield StepScript(Path(folder))
