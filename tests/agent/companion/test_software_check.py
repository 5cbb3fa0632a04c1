"""The companion names a Python that has changed under picluster."""

import pytest

from picluster.agent.companion.entry import describe_changed_python


@pytest.mark.parametrize(
    ("present", "said"),
    [
        ("python3.11", ""),
        ("python3.13", "Python has changed from 3.11 to 3.13. Run: picluster up"),
        ("python3", ""),
    ],
)
def test_the_interpreter_is_compared_with_the_installation(tmp_path, present, said):
    (tmp_path / "lib/python3.11/site-packages/picluster_toolkit-0.9.0.dist-info").mkdir(parents=True)
    (tmp_path / "bin").mkdir()
    (tmp_path / present).touch()
    (tmp_path / "bin/python3").symlink_to(tmp_path / present)
    assert describe_changed_python(tmp_path) == said


def test_a_checkout_has_nothing_to_compare(tmp_path):
    assert describe_changed_python(tmp_path) == ""
