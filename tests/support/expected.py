"""Compares output with files in the repository, which `make expected` rewrites."""

import pytest


def pytest_addoption(parser):
    parser.addoption("--rewrite", action="store_true", help="run only the tests with expected output, and rewrite it")


def pytest_collection_modifyitems(config, items):
    if config.getoption("rewrite"):
        config.hook.pytest_deselected(items=[item for item in items if "expect" not in item.fixturenames])
        items[:] = [item for item in items if "expect" in item.fixturenames]


@pytest.fixture
def expect(request):
    """`expect(file, text)` asserts that the file has this text."""

    def compare(file, text):
        if request.config.getoption("rewrite"):
            file.write_text(text, encoding="utf-8", newline="\n")
        assert text == file.read_text(encoding="utf-8"), "If this change is intended, run: make expected"

    return compare
