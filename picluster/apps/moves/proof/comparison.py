"""Compares the observations before and after a move, and names each difference. What did not work before need not work."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field, replace

from picluster.apps.moves.proof.mount_comparison import describe_mount_change, describe_other_content
from picluster.apps.moves.proof.observation import (
    ContainerView,
    Endpoint,
    Entrance,
    InsideView,
    MountView,
    Observation,
    Part,
    PartQuestions,
    Questions,
    Unknown,
)
from picluster.core.conditions.working import compare_containers
from picluster.core.frozen import frozen_dataclass
from picluster.core.texts.amounts import format_duration
from picluster.services.health.answers import ANY_PATH, SILENCE, Answer

STARTING_S = 300.0
"""How long a program may give no answer, or an error, because it is starting."""
FAILING_S = 60.0
"""How long a container may crash or miss something, as while it waits for its database."""
WRONG_S = 15.0
"""How long a program may give a different answer, which may be a page without its login."""
STEADY_S = 5.0
"""A container has to run this long, so that one which keeps crashing does not pass between two crashes."""
NOT_ASKED = Unknown("it was not observed")
REFUSAL_STATUSES = (401, 403)


@frozen_dataclass
class Finding:
    """Holds the result for one thing that worked before, or of which that is unknown."""

    app: str
    kind: str
    """This is `container`, `mount`, `layer`, `port`, `name`, `link`, `route`, or `guard` if only the proxy was seen."""
    subject: str
    difference: str = ""
    """This is a sentence, or empty if the thing is as before."""
    patience_s: float = STARTING_S
    """The difference is final when it has lasted this long."""
    awaited: str = field(default="", compare=False)
    """The words after "waiting for", if the difference is part of an ordinary start."""

    def describe_progress(self) -> str:
        """Return the line that is shown while the difference is not final."""
        patience = f"for up to {format_duration(self.patience_s)}; Ctrl-C undoes the move"
        return f"waiting for {self.awaited}, {patience}" if self.awaited else f"{self.difference}. Retrying {patience}"


def list_doubts(before: Observation) -> list[Finding]:
    """Return a finding for each thing that could not be observed before the move. No later observation can prove these."""
    subjects: list[tuple[str, str, str, object]] = []
    for part, container in before.containers.items():
        inside = container.inside if isinstance(container, ContainerView) else container
        subjects.append((part.app, "container", f"what {part} sees", inside))
        if isinstance(inside, InsideView):
            subjects += [(part.app, "mount", f"what {part} sees in {path}", view) for path, view in inside.mounts.items()]
            subjects += [(part.app, "link", f"what {part} reaches", result) for result in inside.links.values()]
    for entrance, answer in before.answers.items():
        if entrance.name and entrance.app and not _get_answer_by_other_scheme(entrance, before).is_given:
            subjects.append((entrance.app, "route", f"what {entrance.name} returns", answer))
    doubts = (
        _build_unknown_finding(app, kind, subject, value)
        for app, kind, subject, value in subjects
        if isinstance(value, Unknown)
    )
    return list(dict.fromkeys(doubts))


def compare_observations(questions: Questions, before: Observation, after: Observation) -> list[Finding]:
    """Compare the observations before and after a move, and return a finding for each thing that worked before.

    A finding's `difference` is empty if the thing is unchanged. `list_doubts` has the things that were unknown.
    """
    findings: list[Finding] = []
    for app in dict.fromkeys(part.app for part in questions.parts):
        findings += _compare_containers([part for part in questions.parts if part.app == app], before, after)
    for part, part_questions in questions.parts.items():
        old_view = before.find_inside_view(part)
        new_view = after.find_inside_view(part)
        if old_view and new_view:
            findings += _compare_mounts(part, part_questions, old_view, new_view)
            findings += _compare_network(part, part_questions, old_view, new_view)
    for entrance in questions.entrances:
        findings += _compare_answers(entrance, questions, before, after)
    return findings


def is_same_answer(before: Answer, after: Answer) -> bool:
    """Return whether a port or route answers as it did before.

    Without HTTP, it only counts whether there is an answer. A redirect path that is known to vary is ignored.
    """
    if not before.status:
        return before.is_given == after.is_given
    return before == (replace(after, path=ANY_PATH) if before.path == ANY_PATH else after)


def _build_unknown_finding(app: str, kind: str, subject: str, unknown: Unknown) -> Finding:
    return Finding(app, kind, subject, f"{subject} is unknown because {unknown.reason}", FAILING_S)


def _compare_containers(parts: list[Part], before: Observation, after: Observation) -> Iterator[Finding]:
    """Yield a finding for each container of one app, which says whether it runs steadily after the move.

    Containers that are excused, since they did not work before, get none.
    """

    def get_working_states(observation: Observation) -> dict[str, bool]:
        views = {part.name: observation.containers.get(part) for part in parts}
        return {name: view.works for name, view in views.items() if isinstance(view, ContainerView)}

    comparison = compare_containers(get_working_states(before), get_working_states(after))
    for part in (part for part in parts if part.name not in comparison.excused):
        old_view = before.find_inside_view(part)
        view = after.containers.get(part, NOT_ASKED)
        finding = Finding(part.app, "container", str(part), patience_s=FAILING_S)
        if isinstance(view, Unknown):
            yield replace(finding, difference=f"the health of {part} is unknown because {view.reason}")
        elif part.name in comparison.broken and view.is_starting:
            yield replace(finding, difference=f"{part} is still starting", patience_s=STARTING_S, awaited=f"{part} to start")
        elif part.name in comparison.broken:
            yield replace(finding, difference=f"{part} is not working")
        elif old_view and isinstance(view.inside, Unknown):
            yield replace(finding, difference=f"what {part} sees is unknown because {view.inside.reason}")
        elif old_view and view.inside is None:
            yield replace(finding, difference=f"{part} was running before, but has exited")
        elif isinstance(view.inside, InsideView) and view.inside.age_s < min(
            STEADY_S, old_view.age_s if old_view else STEADY_S
        ):
            steadily = f"run for {STEADY_S:.0f} s without a restart"
            yield replace(finding, difference=f"{part} has not {steadily}", awaited=f"{part} to {steadily}")
        else:
            yield finding


def _compare_mounts(part: Part, questions: PartQuestions, old: InsideView, new: InsideView) -> Iterator[Finding]:
    """Yield a finding for each mount that was observed before, which says whether the container still sees that data."""
    for path, before in old.mounts.items():
        after = new.mounts.get(path, NOT_ASKED)
        subject = f"what {part} sees in {path}"
        if not isinstance(before, MountView):
            continue
        if isinstance(after, Unknown):
            yield _build_unknown_finding(part.app, "mount", subject, after)
        else:
            is_exact = path in (*questions.replaced_mounts, *questions.fixed_mounts)
            change = describe_mount_change(path, before, after, is_exact=is_exact)
            change = change or describe_other_content(path, old.digests, new.digests)
            yield Finding(part.app, "mount", subject, change and f"{part} {change}", FAILING_S)


def _compare_network(part: Part, questions: PartQuestions, old: InsideView, new: InsideView) -> Iterator[Finding]:
    """Yield findings on whether the container still listens at its ports, resolves its names and reaches its links."""
    for number, protocol in sorted(questions.ports & old.listening):
        port = f"port {number}" if protocol == "tcp" else f"port {number}/{protocol}"
        difference = "" if (number, protocol) in new.listening else f"{part} no longer listens on its {port}"
        yield Finding(part.app, "port", f"{port} of {part}", difference, awaited=f"{part} to listen on {port}")
    for link in (link for link in questions.links if old.links.get(link) is True):
        link_state = new.links.get(link, NOT_ASKED)
        subject = f"whether {part} reaches {link}"
        if isinstance(link_state, Unknown):
            yield _build_unknown_finding(part.app, "link", subject, link_state)
        elif not link.port:
            yield Finding(part.app, "name", subject, "" if link_state else f"{part} can no longer resolve {link}", FAILING_S)
        elif link_state or not (old.links.get(Endpoint(link.host)) is True and new.links.get(Endpoint(link.host)) is False):
            difference = "" if link_state else f"{part} no longer reaches {link}"
            yield Finding(part.app, "link", subject, difference, awaited=f"{part} to reach {link}")


def _compare_answers(entrance: Entrance, questions: Questions, before: Observation, after: Observation) -> Iterator[Finding]:
    """Yield at most one finding on whether a published port or route answers as before the move.

    There is none if it did not work before, or if the change is expected.
    """
    old = before.answers.get(entrance, NOT_ASKED)
    new = after.answers.get(entrance, NOT_ASKED)
    if isinstance(old, Unknown) or not old.is_working:
        return
    other_old = _get_answer_by_other_scheme(entrance, before)
    if not old.is_served and other_old.status not in (0, old.status):
        return  # the proxy had this route only for the other scheme
    is_served = isinstance(new, Answer) and new.is_served
    other_new = _get_answer_by_other_scheme(entrance, after)
    if not questions.needs_each_scheme and not is_served and new != old and (other_new.is_served or other_new == old):
        return
    finding = Finding(entrance.app, "port", entrance.label)
    if entrance.name:
        kind = "guard" if entrance.is_guarded and old.status in REFUSAL_STATUSES else "route"
        finding = Finding(entrance.app, kind, entrance.name + entrance.path)
    if isinstance(new, Unknown) or not new.is_given:
        difference = f"{entrance.label} responded before, but does not respond at {entrance.new}"
        yield replace(finding, difference=difference, awaited=f"{entrance.label} to respond at {entrance.new}")
    elif is_same_answer(old, new):
        yield finding
    elif entrance.app not in questions.apps_without_data or (old.status in REFUSAL_STATUSES and new.status < 400):
        difference = f"{entrance.label} returned {old} before, but returns {new} at {entrance.new}"
        patience_s = _choose_patience_s(new, after)
        awaited = f"{entrance.label} to return {old} instead of {new}" if patience_s == STARTING_S else ""
        yield replace(finding, difference=difference, patience_s=patience_s, awaited=awaited)


def _choose_patience_s(answer: Answer, observation: Observation) -> float:
    """A starting container gets more time: Traefik says 404 until a container is healthy, and so do some programs until they
    have loaded their pages."""
    if not answer.status or not answer.is_working:
        return STARTING_S
    if answer.is_served:
        return WRONG_S
    is_starting = any(isinstance(view, ContainerView) and view.is_starting for view in observation.containers.values())
    return STARTING_S if is_starting else FAILING_S


def _get_answer_by_other_scheme(entrance: Entrance, observation: Observation) -> Answer:
    """Return what the same route has answered by HTTP instead of HTTPS, or the other way round."""
    for other, answer in observation.answers.items() if entrance.name else ():
        is_same_route = (other.name, other.path, other.new.host) == (entrance.name, entrance.path, entrance.new.host)
        if is_same_route and other.scheme != entrance.scheme and isinstance(answer, Answer):
            return answer
    return SILENCE
