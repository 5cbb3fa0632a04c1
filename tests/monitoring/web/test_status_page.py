"""The status page as a browser reads it."""

from __future__ import annotations

import base64
import hashlib
from dataclasses import replace
from html.parser import HTMLParser

import pytest

from picluster.core.model.snapshot import NodeState
from picluster.lights.state_colours import IDENTIFYING, LIGHTS, Pattern, is_lit_at
from picluster.monitoring.web.files import shipped
from picluster.monitoring.web.status_page import VOID, Markup, element, lamp_classes, lamp_styles
from tests.dashboard.example import HEALTHY, NO_QUORUM, SCENES, SILENT
from tests.monitoring.web.scene import HOT, site_of


class Reader(HTMLParser):
    """Text and attributes; every element that is opened has to be closed."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.text, self.links, self.scripts = "", "", ""
        self.policy = ""
        self._open: list[str] = []
        self.feed(page)
        assert self._open == []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self._open += [] if tag in VOID else [tag]
        words = dict(attrs)
        self.links += "".join(f" {words[name]}" for name in ("href", "src", "action") if name in words)
        if words.get("http-equiv") == "Content-Security-Policy":
            self.policy = words["content"] or ""

    def handle_endtag(self, tag: str) -> None:
        assert self._open.pop() == tag

    def handle_data(self, data: str) -> None:
        if self._open and self._open[-1] == "script":
            self.scripts += data
        elif self._open and self._open[-1] != "style":
            self.text += f" {data}"


def read(scene: str = "silent") -> Reader:
    return Reader(site_of(SCENES[scene]).page("/").text)


@pytest.mark.parametrize("scene", SCENES)
def test_every_scene_is_whole_and_names_every_node(scene: str) -> None:
    text = read(scene).text
    assert all(node.name in text for node in SCENES[scene].nodes)


def test_the_page_says_who_answers_and_what_happened() -> None:
    text = " ".join(Reader(site_of(SILENT).page("/now").text).text.split())
    assert "web pi3 for 12 s successor pi2 192.168.1.50 moved in 148 ms: pi1 fell silent" in text
    assert "Reported by pi3." in text


def test_services_are_told_with_what_happens_next() -> None:
    text = " ".join(read("services").text.split())
    assert "home pi3 for 2 min successor pi1" in text
    assert "photos was stopped by hand" in text


def test_the_page_begins_with_the_trouble() -> None:
    text = " ".join(Reader(site_of(SCENES["house-cut"]).page("/now").text).text.split())
    assert text.startswith("home 03:12:18 AT RISK No failover left")
    moved = "MOVED pi2 is down. home-assistant and mqtt moved to pi1 in 9.3 s."
    assert text.index(moved) < text.index("pi2 has been silent") < text.index("pihole")


def test_services_are_links_but_only_to_web_pages() -> None:
    house = SCENES["house"]
    assert {"http://192.168.1.60:8123/", "https://photos.home/"} <= set(read("house").links.split())
    hostile = replace(house, services=(replace(house.services[0], link="javascript:alert(1)"),))
    assert "javascript" not in site_of(hostile).page("/now").text


def test_a_link_that_works_one_way_only_is_told() -> None:
    assert "pi1 cannot reach pi7, though pi7 reaches pi1" in read("ten").text


def test_what_is_not_covered_is_told() -> None:
    assert SCENES["starting"].notices[0] in read("starting").text


def test_nobody_is_named_where_nobody_answers() -> None:
    text = " ".join(Reader(site_of(NO_QUORUM).page("/now").text).text.split())
    assert "web down 192.168.1.50" in text


def test_a_board_that_is_unhealthy_says_why() -> None:
    text = Reader(site_of(HOT).page("/now").text).text
    assert "temperature: 81.5 °C" in text
    assert "voltage: too low now" in text


def test_the_jobs_of_a_board_are_counted() -> None:
    assert "runs one job" in Reader(site_of(HOT).page("/now").text).text


def test_nothing_comes_from_elsewhere_and_only_its_own_script_runs() -> None:
    page = read()
    assert set(page.links.split()[1:]) >= {"metrics", "status.json"}
    assert not [
        link for link in page.links.split() if "//" in link and not link.startswith("data:") and "w3.org" not in link
    ]
    digest = base64.b64encode(hashlib.sha256(page.scripts.encode()).digest()).decode()
    assert f"script-src 'sha256-{digest}'" in page.policy
    assert "default-src 'none'" in page.policy


def test_text_from_the_network_stays_text() -> None:
    nodes = (replace(HEALTHY.nodes[0], note="<script>alert(1)</script>"), *HEALTHY.nodes[1:])
    page = site_of(replace(HEALTHY, nodes=nodes)).page("/now").text
    assert "<script" not in page
    noticed = site_of(replace(HEALTHY, notices=("load < 1 <script>alert(1)</script>",))).page("/now").text
    assert "load &lt; 1 &lt;script&gt;" in noticed
    assert "<script" not in noticed
    assert element("p", "a<b", Markup("<i></i>"), title='"') == '<p title="&quot;">a&lt;b<i></i></p>'


@pytest.mark.parametrize("pattern", [pattern for pattern in Pattern if pattern.blinks])
def test_lamps_blink_as_on_the_board(pattern: Pattern) -> None:
    """Between the changes that the style sheet names, a lamp is as `is_lit_at` says."""
    name = pattern.name.lower()
    [steps] = [rule for rule in lamp_styles().splitlines() if rule.startswith(f"@keyframes {name}{{")]
    changes = [step.partition("%{opacity:") for step in steps.partition("{")[2].split("}") if "%" in step]
    for start, _, opacity in changes:
        moment_ms = float(start) / 100 * pattern.period_ms + 5
        assert is_lit_at(pattern, int(moment_ms * 1e6)) is (opacity == "1")
    assert f".lamp.{name}::before{{animation:{name} {pattern.period_ms}ms step-end infinite}}" in lamp_styles()


def test_each_node_has_the_lamp_that_a_panel_would_have() -> None:
    page = site_of(HOT).page("/now").text
    assert '<i class="lamp red blip"></i><div><b>pi1</b>' in page, "silent"
    assert '<i class="lamp red solid"></i><div><b>pi3</b>' in page, "holds, and is unwell"
    assert lamp_classes(LIGHTS[NodeState.LEFT]) == "lamp dark"
    colours = {light.colour for light in (*LIGHTS.values(), IDENTIFYING) if light.colour}
    assert all(f".lamp.{colour.value} " in shipped("page.css") for colour in colours)
