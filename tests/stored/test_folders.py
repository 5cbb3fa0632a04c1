"""A node still knows the folder that a release has marked as a volume's data. See `writers/folders.py`."""

import pytest

from picluster.core.conditions.reasons import Code
from picluster.provision.remote.node import Node
from picluster.volumes.system.folder_gate import find_folder_refusal
from tests.stored.archives import list_releases, unpack

pytestmark = pytest.mark.needs("root")


@pytest.mark.parametrize("release", list_releases("folders"))
def test_the_marked_folder_is_accepted_and_an_empty_one_in_its_place_is_not(tmp_path, release):
    node = Node(str(unpack("folders", release, tmp_path, "node")))
    assert find_folder_refusal(node, "/srv/photos") is None
    node.locate("/srv/photos").rename(node.locate("/srv/elsewhere"))
    node.locate("/srv/photos").mkdir()
    assert find_folder_refusal(node, "/srv/photos") is Code.DATA_MISSING
