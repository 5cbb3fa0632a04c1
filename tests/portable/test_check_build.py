"""`make check` notices a deprecation in the build."""

import pytest

from tests.portable.check_build import find_build_failure

PROJECT = '[project]\nname = "sample"\nversion = "1"\nlicense = {}\n[tool.setuptools]\npackages = []\n'


@pytest.mark.slow
@pytest.mark.parametrize(("licence", "fails"), [('"MIT"', False), ('{ text = "MIT" }', True)])
def test_a_deprecated_setting_fails_the_build(tmp_path, licence, fails):
    (tmp_path / "pyproject.toml").write_text(PROJECT.format(licence))
    (tmp_path / "README.md").write_text("sample")
    failure = find_build_failure(tmp_path)
    assert "license" in failure if fails else failure is None
