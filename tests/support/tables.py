"""Tables of cases, in which each row has a name."""

import pytest


def cases(names: str, rows: dict[str, object]) -> pytest.MarkDecorator:
    """Like `parametrize`. A failure shows the name of its row."""
    return pytest.mark.parametrize(names, list(rows.values()), ids=list(rows))
