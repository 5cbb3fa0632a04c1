"""Containers are removed from a full card only if they are known to have ended."""

import pytest

from picluster.provision.remote.card.containers import StoredContainer, remove_container
from picluster.provision.remote.failure import Failure


def test_a_container_keeps_its_files_if_crun_gives_no_answer(node):
    file = node.put("/layer/notes", "written")
    node.put("/run/crun/abc/status", "{}")
    with pytest.raises(Failure, match="whether diary is running"):
        remove_container(node.node(), StoredContainer("diary", "abc", file.parent, file))
    assert file.read_text() == "written"
