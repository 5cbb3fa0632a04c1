"""One rule says where an app runs, and where its copies go."""

import pytest

from picluster.core.placement import NodeLoad, rank_nodes


@pytest.mark.parametrize(
    ("loads", "order"),
    [
        pytest.param([], "", id="no member"),
        pytest.param([(0, 0, 0)] * 3, "abc", id="equal nodes keep their order"),
        pytest.param([(200, 50, 1), (0, 50, 1), (0, 0, 0)], "cab", id="space decides between idle nodes"),
        pytest.param([(200, 900, 1), (0, 900, 1), (400, 20, 2)], "bca", id="a roomy card does not attract every app"),
        pytest.param([(0, 0, 0), (200, 50, 1), (900, 10, 1)], "acb", id="a copy needs no memory"),
        pytest.param([(0, 0, 2), (0, 0, 1), (0, 0, 0)], "cba", id="volumes that reserve nothing count last"),
    ],
)
def test_the_order_of_nodes(loads, order):
    assert rank_nodes({name: NodeLoad(*load) for name, load in zip("abc", loads, strict=False)}) == list(order)
