"""A piece on a node, without a connection."""

import os

import pytest

from picluster.jobs.remote.runner import DATA, END, FILE, OUTPUT, UNABLE, Piece, session_of
from tests.patience import until

pytestmark = pytest.mark.skipif(not hasattr(os, "pidfd_open"), reason="nodes run Linux")


@pytest.mark.parametrize(
    ("cancelled_at", "kinds"),
    [(None, [OUTPUT, FILE, DATA, END]), (OUTPUT, [OUTPUT, UNABLE]), (DATA, [OUTPUT, FILE, DATA, UNABLE])],
)
def test_a_piece_that_is_cancelled_after_its_command_has_succeeded_is_not_done(tmp_path, cancelled_at, kinds):
    """As at Ctrl-C, or when the node shuts down: its folder is removed, perhaps before all results are sent."""
    said = []

    def say(_number, kind, data):
        said.append(kind)
        if kind == OUTPUT:
            until(lambda: session_of(int(data)) is None, "the command has ended")
        if kind == cancelled_at:
            piece.cancel()

    piece = Piece(1, str(tmp_path / "piece"), say)
    piece.run(b"1 inf echo result >result; echo $$")
    assert said == kinds
