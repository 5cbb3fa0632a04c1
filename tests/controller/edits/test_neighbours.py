"""The plan names the apps that have to restart for a new one, and no others."""

import pytest

from picluster.volumes.rules.record import Record
from tests.controller.edits.situations import COPIED, Edit

WIKI = (
    '[services.wiki]\nimage = "example/wiki:1"\naddress = "{}"\nvolumes = ["pages:/data"]\n[volumes.pages]\nnodes = {}\n{}'
)
RUNS = {"containers": ("app",)}
FILES = {"filled": {"/srv/pages": 1_000}}


def add_wiki(address="web", nodes='["pi1", "pi2"]', keep='keep = "10 s"'):
    return Edit(COPIED, more=WIKI.format(address, nodes, keep))


@pytest.mark.parametrize(
    ("edit", "why"),
    [
        (add_wiki().given(pi2=RUNS), ""),
        (add_wiki().given(pi2=RUNS, off=("pi3",)), ""),
        (add_wiki().given(pi1=RUNS | FILES), ""),
        (add_wiki("other").given(pi2=RUNS, pi1=FILES), ""),
        (add_wiki().given(pi2=RUNS, unable=[("pi1", "wiki"), ("pi2", "wiki")]), ""),
        (add_wiki().given(pi2=RUNS, pi1=FILES), "its data is on pi1"),
        (add_wiki().given(pi2=RUNS, pi3={"records": {"pages": Record(2, 2, "pi1", ("pi1",))}}), "its data is on pi1"),
        (add_wiki().given(pi2=RUNS, unable=[("pi2", "wiki")]), "only pi1 can run it"),
        (add_wiki(nodes='["pi1"]', keep="").given(pi2=RUNS), "only pi1 can run it"),
    ],
)
def test_a_move_of_the_address_is_announced(edit, why):
    verdict = edit.verdict()
    expected = f"app restarts on another node when the address web moves: wiki cannot start on pi2 because {why}"
    assert (verdict.refusals, [text for text in verdict.notices if "restarts" in text]) == ((), [expected] if why else [])
