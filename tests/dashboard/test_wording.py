"""No page has a word that needs the glossary."""

import re

import pytest

from picluster.dashboard.actions import ClusterActions
from picluster.dashboard.navigation import Navigation, Page
from picluster.dashboard.screen import View, list_selectable
from picluster.dashboard.wording import name_services_in
from tests.dashboard.example import BUSY_APPS, SCENES, past_of
from tests.dashboard.test_screen import screen

JARGON = re.compile(
    r"\b(holder|held|voter|quorum|lease|epoch|successor|candidate|replica|untried|endpoint|(?<!round )trip)s?\b"
    r"|front-door(?!, in commands)",
    re.IGNORECASE,
)


@pytest.mark.parametrize("name", ["partition", "no-quorum", "services", "house-cut", "busy-apps"])
def test_every_page_has_only_everyday_words(name):
    snapshot = {**SCENES, "busy-apps": BUSY_APPS}[name]
    past = past_of(snapshot, 0.5)
    pages = [*map(Navigation, Page), *(Navigation(Page.NODE, chosen) for chosen in list_selectable(snapshot, ""))]
    for page in pages:
        shown = screen(snapshot, 200, 50, View(keys=ClusterActions.keys, browsing=page, past=past))
        assert not JARGON.search(shown), shown


@pytest.mark.parametrize(
    ("sentence", "shown"),
    [
        ("front-door runs on pi1", "reverse proxy runs on pi1"),
        ("front-door failed. See: picluster logs front-door", "reverse proxy failed. See: picluster logs front-door"),
        ("Run picluster up. Then front-door starts", "Run picluster up. Then reverse proxy starts"),
        ("front-door-camera and my-front-door stop", "front-door-camera and my-front-door stop"),
        ("no /etc/picluster/front-door.cfg", "no /etc/picluster/front-door.cfg"),
    ],
)
def test_the_reverse_proxy_keeps_its_name_where_it_is_typed(sentence, shown):
    assert name_services_in(sentence) == shown
