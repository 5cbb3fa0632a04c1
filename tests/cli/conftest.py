"""`--rewrite-verbs`: write docs/reference/commands.md anew from the program's own help."""

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite-verbs", action="store_true", help="write docs/reference/commands.md anew from the program's own help"
    )
