"""The status page: a single HTML file without external resources, made for a phone.

Only the element `<main>` changes; it is rendered here from each snapshot. The page's script requests it once a second and
replaces what is different. So all text comes from `texts/`, as in the terminal. Without scripts the browser reloads the
whole page.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterator, Sequence
from html import escape
from itertools import accumulate

from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.conditions.link_faults import NOT_SENDING_STATES
from picluster.core.conditions.rehearsals import Proof
from picluster.core.conditions.survival import describe_counts, judge_survival, predict_failure_effects
from picluster.core.conditions.workloads import Workload, list_workloads
from picluster.core.measures import DAY_S
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView, QuorumView
from picluster.core.texts.amounts import format_duration, spell_count
from picluster.core.texts.exits import describe_last_exit
from picluster.core.texts.headlines import find_main_headline, list_headlines
from picluster.core.texts.service_data import describe_backup, describe_copy, describe_fill
from picluster.core.texts.services import describe_cause, describe_move_time
from picluster.core.texts.usage import describe_usage
from picluster.core.vitals import Rating, Reading, judge, worst
from picluster.lights.colour_fallback import assign_panel_lights
from picluster.lights.state_colours import Light, Pattern
from picluster.monitoring.web.files import shipped

SEVERITY_CLASSES = {Severity.INFO: "good", Severity.WARNING: "warning", Severity.BAD: "bad"}
SERVICE_LAMPS = {Severity.INFO: "green", Severity.WARNING: "amber", Severity.BAD: "red"}
DATA_DESCRIBERS = {"copy": describe_copy, "volume": describe_fill, "backup": describe_backup}
ICON = (
    "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'%3E"
    "%3Crect width='16' height='16' rx='4' fill='%23121920'/%3E%3Ccircle cx='8' cy='8' r='4' fill='%2334e07a'/%3E%3C/svg%3E"
)
UNLIT = 0.12
"""The opacity of a lamp that is off, so that it stays visible."""
VOID = ("br", "link", "meta")
"""Elements without content (HTML Living Standard, section 13.1.2)."""


class Markup(str):
    """Text that is already HTML. `element` escapes all else, so text is always escaped once."""

    __slots__ = ()


def element(name: str, /, *children: str | None, **attributes: str | None) -> Markup:
    """Return an HTML element with escaped content and attributes. Children and attributes that are None are left out.

    `element("p", "pi1 < pi2", kind="note")` is `<p class="note">pi1 &lt; pi2</p>`: `kind` is the attribute `class`, a
    keyword in Python, and underscores become hyphens.
    """
    tag_parts = [name]
    for key, value in attributes.items():
        if value is not None:
            tag_parts.append(f'{"class" if key == "kind" else key.replace("_", "-")}="{escape(value)}"')
    start_tag = f"<{' '.join(tag_parts)}>"
    return Markup(start_tag if name in VOID else f"{start_tag}{join_markup(*children)}</{name}>")


def join_markup(*pieces: str | None) -> Markup:
    """Join the pieces into HTML, escaping those that are plain text and skipping None."""
    return Markup("".join(piece if isinstance(piece, Markup) else escape(piece) for piece in pieces if piece is not None))


def lamp_classes(light: Light) -> str:
    return f"lamp {light.colour.value} {light.pattern.name.lower()}" if light.colour else "lamp dark"


def lamp_styles() -> str:
    return "".join(_build_blink_css(pattern) for pattern in Pattern if pattern.blinks)


def _build_blink_css(pattern: Pattern) -> str:
    name = pattern.name.lower()
    steps = "".join(f"{share:.4g}%{{opacity:{1 if lit else UNLIT}}}" for share, lit in _list_blink_phases(pattern))
    rule = f".lamp.{name}::before{{animation:{name} {pattern.period_ms}ms step-end infinite}}"
    return f"@keyframes {name}{{{steps}}}\n{rule}\n"


def _list_blink_phases(pattern: Pattern) -> Iterator[tuple[float, bool]]:
    """Yield the start of each phase of the pattern, in percent of its period, and whether the lamp is lit in it."""
    starts_ms = (0, *accumulate(pattern.value[:-1]))
    for phase, start_ms in enumerate(starts_ms):
        yield 100 * start_ms / pattern.period_ms, phase % 2 == 0


def render_whole_page(main: Markup) -> str:
    style = shipped("page.css") + lamp_styles()
    script = shipped("page.js")
    head = element(
        "head",
        element("meta", charset="utf-8"),
        element("meta", name="viewport", content="width=device-width, initial-scale=1, viewport-fit=cover"),
        element("meta", http_equiv="Content-Security-Policy", content=_build_security_policy(script)),
        element("title", "picluster"),
        element("link", rel="icon", href=ICON),
        element("noscript", element("meta", http_equiv="refresh", content="2")),
        element("style", Markup(style)),
    )
    silence = element("p", id="silence", role="alert", hidden="")
    body = element("body", main, silence, element("script", Markup(script)))
    return f"<!doctype html>\n{element('html', head, body, lang='en')}\n"


def render_main_element(snapshot: ClusterSnapshot, reporter: str) -> Markup:
    """Render the cluster's state as the element `<main>`. `reporter` is the node that answers, or empty for an observer."""
    rows = [_render_workload(workload) for workload in list_workloads(snapshot)]
    return element(
        "main",
        element("header", element("h1", snapshot.cluster), element("time", snapshot.clock)),
        _render_outlook(snapshot),
        element("section", element("ul", *rows), kind="services") if rows else None,
        element("section", _render_nodes(snapshot), kind="nodes"),
        _render_footer(reporter, snapshot.notices),
        kind=snapshot.health.value,
        data_title=f"{judge_survival(snapshot).word.lower()} · {snapshot.cluster}",
    )


def render_agent_error(reporter: str, reason: str) -> Markup:
    explanation = element("p", f"{reporter or 'This machine'} cannot report the cluster's state: {reason}")
    section = element(
        "section", element("div", element("h2", "UNKNOWN"), explanation, kind="verdict"), kind="outlook is-bad"
    )
    return element("main", section, _render_footer(reporter), kind="down", data_title="no agent")


def _render_outlook(snapshot: ClusterSnapshot) -> Markup:
    """Render the section that has the headlines, and lists all problems."""
    cluster_outlook = find_main_headline(snapshot)
    counts = element("div", element("span", describe_counts(snapshot)), _render_voters(snapshot.quorum), kind="counts")
    verdict = element("div", element("h2", cluster_outlook.word), element("p", cluster_outlook.text), counts, kind="verdict")
    problem_elements = [
        element("p", element("strong", other.word), f" {other.text}", kind=f"problem {SEVERITY_CLASSES[other.severity]}")
        for other in list_headlines(snapshot)
        if other != cluster_outlook
    ]
    problem_elements += [
        element("p", str(problem), kind=f"problem {SEVERITY_CLASSES[problem.severity]}")
        for problem in list_cluster_problems(snapshot)
    ]
    return element("section", verdict, *problem_elements, kind=f"outlook is-{SEVERITY_CLASSES[cluster_outlook.severity]}")


def _render_voters(quorum: QuorumView) -> Markup:
    dots = (element("i", kind=None if voter in quorum.alive else "missing") for voter in quorum.voters)
    count = f"{spell_count(len(quorum.alive))} of {spell_count(len(quorum.voters))} voters are alive"
    return element("div", *dots, kind="voters", role="img", aria_label=count, title=count)


def _render_workload(workload: Workload) -> Markup:
    """Render the list item of an app, service or address: its lamp, node, successor, data and last move."""
    link = workload.service.link if workload.service else ""
    name = (
        element("a", workload.name, href=link, rel="noreferrer")
        if link.startswith(("http://", "https://"))
        else workload.name
    )
    level = Severity.WARNING if workload.hindrance and workload.severity is Severity.INFO else workload.severity
    facts = [
        element("span", f"{title} {cell[0]}", kind=_severity_class(cell[1]))
        for title, describe in DATA_DESCRIBERS.items()
        if (cell := describe(workload))[0]
    ]
    if workload.is_running:
        successor = f"successor {workload.successor}" if workload.successor else "no successor"
        tone = "good" if workload.successor else "warning"
        if workload.successor and (verdict := workload.succession.verdict):
            successor = f"{successor}: {verdict.text}"
            tone = tone if verdict.proof is Proof.TRIED else "quiet"
        facts.insert(0, element("span", successor, kind=tone))
    if workload.service and (usage := describe_usage(workload.service)):
        facts.append(element("span", usage, kind="quiet"))
    if workload.floating is not None:
        facts.append(element("span", workload.floating.address, kind="quiet"))
    return element(
        "li",
        element("i", kind=f"lamp {SERVICE_LAMPS[level]}"),
        element("b", name),
        element("div", *_render_location(workload), kind="place"),
        element("p", *facts, kind="note facts") if facts else None,
        _render_last_exit(workload),
        _render_last_move(workload),
        kind="held" if workload.is_running else None,
    )


def _severity_class(level: Severity) -> str:
    return "quiet" if level is Severity.INFO else SEVERITY_CLASSES[level]


def _render_location(workload: Workload) -> list[Markup]:
    """Render where and for how long the workload has been running, or its state if it does not run."""
    nodes = workload.nodes
    if not workload.is_running:
        return [element("span", " on ".join((workload.state, *nodes)), kind=SEVERITY_CLASSES[workload.severity])]
    other_nodes = f" +{len(nodes) - 1}" if nodes[1:] else ""
    since = "" if workload.for_s is None else f" for {format_duration(workload.for_s)}"
    # The key is the node's name, so that a new holder is a new element and its arrival is animated.
    return [element("b", nodes[0], kind="holder", data_key=nodes[0]), element("span", other_nodes + since, kind="quiet")]


def _render_last_exit(workload: Workload) -> Markup | None:
    """Render the workload's last crash, unless that is older than a day."""
    service = workload.service
    if not (service and (ending := service.last_exit) and ending.is_crash and ending.ago_s <= DAY_S):
        return None
    text = f"{ending.service} {describe_last_exit(ending, service.restarts)}"
    return element("p", text, kind=f"note {'warning' if service.recent_crash else 'quiet'}")


def _render_last_move(workload: Workload) -> Markup | None:
    """Render when and why the workload's address last moved, or return None if it has not moved within a day."""
    move = workload.floating.last_move if workload.floating and workload.floating.holder else None
    if move is None or not move.previous or move.ago_s > DAY_S:
        return None
    return element("p", f"moved{describe_move_time(move)}: {describe_cause(move)}", kind="note quiet")


def _render_nodes(snapshot: ClusterSnapshot) -> Markup:
    readings = {node.name: judge(node.vitals, snapshot.slack_ms) for node in snapshot.nodes}
    unhealthy = [name for name, node_readings in readings.items() if worst(node_readings) is Rating.BAD]
    lights = zip(snapshot.nodes, assign_panel_lights(snapshot.nodes, len(snapshot.nodes), unhealthy), strict=True)
    return element("ul", *(_render_node(snapshot, node, light, readings[node.name]) for node, light in lights))


def _render_node(snapshot: ClusterSnapshot, node: NodeView, light: Light, readings: Sequence[Reading]) -> Markup:
    """Render the list item of a node: its lamp, state, temperature, jobs, traffic, and what happens if it dies."""
    readings_by_name = {reading.name: reading for reading in readings if reading.verdict is not Rating.UNKNOWN}
    temperature = readings_by_name.get("temperature")
    traffic = readings_by_name.get("traffic")
    jobs = node.vitals.job_pieces if node.vitals else None
    fate, level = predict_failure_effects(snapshot).get(node.name, ("", Severity.INFO))
    return element(
        "li",
        element("i", kind=lamp_classes(light)),
        element("div", element("b", node.name), " ", element("span", _describe_node_state(snapshot, node), kind="quiet")),
        element("span", temperature.value, kind=_reading_class(temperature)) if temperature else None,
        element("p", f"if it dies: {fate}", kind=f"note {_severity_class(level)}") if fate else None,
        element("p", f"runs {spell_count(jobs)} {'job' if jobs == 1 else 'jobs'}", kind="note quiet") if jobs else None,
        element("p", str(traffic), kind="note quiet") if traffic else None,
        kind="gone" if node.state in NOT_SENDING_STATES else None,
    )


def _reading_class(reading: Reading) -> str | None:
    """Return the CSS class for a sensor reading's verdict, or None if the reading is good."""
    return None if reading.verdict is Rating.GOOD else reading.verdict.value


def _describe_node_state(snapshot: ClusterSnapshot, node: NodeView) -> str:
    """Return the names of the workloads that run on the node, or the node's state if there are none."""
    if running := [
        workload.name for workload in list_workloads(snapshot) if workload.is_running and node.name in workload.nodes
    ]:
        return ", ".join(running)
    if node.state is NodeState.SILENT and node.heard_s is not None:
        return f"silent for {format_duration(node.heard_s)}"
    return node.state.value.replace("-", " ")


def _render_footer(reporter: str, notices: Sequence[str] = ()) -> Markup:
    text = f"Reported by {reporter}. " if reporter else None
    links = join_markup(element("a", "metrics", href="metrics"), " · ", element("a", "JSON", href="status.json"))
    return element("footer", *(element("p", notice) for notice in notices), text, links)


def _build_security_policy(script: str) -> str:
    """Return a Content Security Policy (Level 3) that allows only the page's own script, style and server."""
    digest = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
    return f"default-src 'none'; connect-src 'self'; img-src data:; style-src 'unsafe-inline'; script-src 'sha256-{digest}'"
