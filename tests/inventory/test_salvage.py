"""A mistake in the inventory stops the verbs that change something, and not those that only look."""

from contextlib import chdir

import pytest

from picluster.cli.main import main
from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.inventory.salvage import salvage_inventory_text

GOOD = """\
[cluster]
name = "home"
[addresses.web]
address = "192.168.1.200"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[services.mail]
unit = "mail.service"
address = "web"
"""


@pytest.mark.parametrize(
    "mistake",
    [
        "stop_s = soon\n",
        'stpo_s = 3\nports = [\n  "25,\n]\n',
        '[sites."news.home"]\nservice = "nothing"\n',
        "[services.half\nunit = 'half.service'\n",
        "[services.mail]\n",
    ],
)
def test_all_else_stays(mistake):
    inventory = load(salvage_inventory_text(GOOD + mistake, "home.toml"), "home.toml")
    assert (inventory.node_names, [service.name for service in inventory.services]) == (("pi1", "pi2", "pi3"), ["mail"])


def test_a_broken_compose_file_leaves_the_nodes(tmp_path):
    (tmp_path / "compose.yml").write_text("services: [")
    text, source = f'{GOOD}[apps.news]\ncompose = "compose.yml"\naddress = "192.168.1.60"\n', str(tmp_path / "home.toml")
    assert load(salvage_inventory_text(text, source), source).node_names == ("pi1", "pi2", "pi3")


def test_what_cannot_be_salvaged_is_refused_with_its_own_mistakes():
    with pytest.raises(InventoryError, match="nmae"):
        salvage_inventory_text(GOOD.replace("name", "nmae"), "home.toml")


@pytest.mark.parametrize(("words", "code"), [(["notify"], 0), (["volumes"], 0), (["up", "--yes"], 2), (["check"], 2)])
def test_only_verbs_that_look_go_on(words, code, tmp_path, capsys):
    (tmp_path / "home.toml").write_text(f"{GOOD}stpo_s = 3\n")
    with chdir(tmp_path):
        assert main(words) == code
    warnings = capsys.readouterr().err
    assert warnings.count("home.toml:11: services.mail.stpo_s") == 1
    assert ("skipping the invalid lines" in warnings) == (code == 0)
