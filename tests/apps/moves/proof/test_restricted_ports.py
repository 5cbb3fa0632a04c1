"""A port that refuses the owner's computer on purpose must not roll a migration back."""

from dataclasses import replace

import pytest

from picluster.inventory.files import read_inventory
from tests.apps.moves.proof.test_questions import FIRST_LOOK, WEB, list_plain_entrances, plan_move

PORT = "192.168.1.9:8000 192.168.1.60:80"
GUARD = '"guarded.home" = { service = "news/web", port = 80, users = "family"'
LIST = '[old_addresses."192.168.1.9".ports]\n80 = '


@pytest.mark.parametrize(
    ("more", "is_probed"),
    [(f"{GUARD} }}", False), (f"{GUARD}, open_port = true }}", True), (f"{LIST}[]", False), (f'{LIST}["everyone"]', True)],
)
def test_a_restricted_port_is_only_compared_from_within(tmp_path, more, is_probed):
    move = plan_move(tmp_path, 'old_address = "192.168.1.9"')
    [path] = tmp_path.glob("*.toml")
    path.write_text(f"{path.read_text()}\n{more}\n")
    move = replace(move, inventory=read_inventory(path))
    assert (PORT in list_plain_entrances(move)) == is_probed
    assert move.choose_questions(FIRST_LOOK).parts[WEB].ports == {(8080, "tcp")}
