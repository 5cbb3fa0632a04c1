"""Compares the observations before and after a move, and decides when the result of that proof is final.

What did not work before need not work. The transfer has compared each file while nothing ran, so what is left to prove of a
mount is that the container got that folder.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import field, replace
from itertools import pairwise

from picluster.apps.moves.proof.observation import (
    ContainerView,
    Endpoint,
    Entrance,
    FileView,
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
from picluster.core.model.containers import is_within
from picluster.core.texts.amounts import format_duration, join_with_and
from picluster.services.health.answers import ANY_PATH, SILENCE, Answer

TRANSIENT = re.compile(
    r"(?:^|[/._-])(?:pid|lock|lck|sock|te?mp|swp|logs?|cache|run|sess|sessions?|transcodes?)(?:$|[/._-])"
    r"|-(?:wal|shm|journal)$",
    re.IGNORECASE,
)
"""Programs delete files with such paths when they stop or start."""
NUMBERED = re.compile(r"[A-Za-z]*[0-9][A-Za-z0-9]*")


def describe_mount_change(path: str, before: MountView, after: MountView, *, is_exact: bool = False) -> str:
    """Describe how a mount has lost data or write access in the move, or return an empty string if it has not.

    The text is the rest of a sentence that begins with the container's name. With `is_exact`, no program can have deleted a
    file there, so each one counts.
    """
    if before.kind == "missing":
        return ""
    if before.kind != after.kind:
        return f"saw a {before.kind} at {path}, and now sees {'nothing' if after.kind == 'missing' else f'a {after.kind}'}"
    if is_exact and (missing := sorted(before.files.keys() - after.files.keys())):
        return f"is missing {path}/{_name_first(missing)}"
    lasting_files = {name: file for name, file in before.files.items() if _is_lasting(f"{path}/{name}", file)}
    if lasting_files and not before.is_in_memory and (loss := _describe_loss(path, lasting_files, before, after)):
        return loss
    if after.is_read_only and not before.is_read_only and any(not file.is_inherited for file in before.files.values()):
        return f"could write to {path}, but now has read-only access"
    return ""


def describe_other_content(path: str, before: Mapping[str, str], after: Mapping[str, str]) -> str:
    """Name the files in a mount whose digests have changed, in the form of `describe_mount_change`."""
    changed = sorted(file for file, digest in before.items() if is_within(file, path) and after.get(file, digest) != digest)
    return f"sees a different version of {_name_first(changed)}" if changed else ""


def _name_first(paths: Sequence[str]) -> str:
    name = paths[0].encode(errors="surrogateescape").decode(errors="replace")
    return f"{name} and {len(paths) - 1} more" if paths[1:] else name


def _is_lasting(path: str, file: FileView) -> bool:
    """Return whether a file should outlast a restart, unlike a lock, a log or a cache.

    A file that has outlasted one before is judged only by its own name, and not by those of its folders.
    """
    return not TRANSIENT.search(path) or (file.is_inherited and not TRANSIENT.search(path.rstrip("/").rpartition("/")[2]))


def _describe_loss(path: str, lasting_files: Mapping[str, FileView], before: MountView, after: MountView) -> str:
    """Return a phrase that says that a mount is empty, lacks most files or was begun anew; or an empty string if not.

    `lasting_files` are those files of `before` that should outlast a restart, by name. Only they can count as missing.
    """

    def find_largest_file(names: list[str]) -> str:
        return (
            max(names, key=lambda name: lasting_files[name].size).encode(errors="surrogateescape").decode(errors="replace")
        )

    if before.kind == "file":
        is_emptied = lasting_files[""].size and not any(file.size for file in after.files.values())
        return f"sees an empty file at {path}, which had content" if is_emptied else ""
    if not after.files:
        return f"sees no files in {path}, which used to contain {find_largest_file(list(lasting_files))}"
    successors = {NUMBERED.sub("0", name) for name in after.files if name not in before.files}
    missing = [name for name in lasting_files if name not in after.files and NUMBERED.sub("0", name) not in successors]
    if len(missing) * 2 > len(lasting_files):
        return f"is missing most of its files in {path}, such as {find_largest_file(missing)}"
    has_shrunk = sum(file.size for file in after.files.values()) * 2 < sum(file.size for file in lasting_files.values())
    # A program with a single file may replace that at each start.
    if (len(lasting_files) > 1 or has_shrunk) and not _has_old_file(before, after):
        return f"has started from scratch in {path}, where all files are new"
    return ""


def _has_old_file(before: MountView, after: MountView) -> bool:
    """Return whether the mount has a file after the move that predates the container's start, or is unchanged from
    before."""
    earlier_files = {(name, file.size, file.modified_s) for name, file in before.files.items()}
    return any(
        file.is_inherited or (name, file.size, file.modified_s) in earlier_files for name, file in after.files.items()
    )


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


PAUSE_S = 2.0
WATCHED_ENTRANCES = 3
KINDS = ("mount", "port", "name", "link", "route", "guard")


@frozen_dataclass
class ProofResult:
    """The result of comparing apps before and after their move."""

    differences: tuple[str, ...] = ()
    doubts: tuple[str, ...] = ()
    """A sentence for each thing that was known to be unprovable before anything stopped."""
    findings: tuple[Finding, ...] = ()
    outages_s: Mapping[str, float] = field(default_factory=dict)
    """An app is missing here unless a client got its answers in both places."""
    closed_routes: Mapping[str, Collection[str]] = field(default_factory=dict)
    """These routes of each app are no difference, since the owner has chosen that. The report still names them."""

    def describe(self, app: str) -> str:
        """Return the app's evidence for the report, such as `down for 12 s; 2 mounts and 1 route are unchanged`.

        Routes that stay closed are named at the end.
        """
        evidence = self._describe_evidence(app)
        closed_routes = sorted(self.closed_routes.get(app, ()))
        return (
            f"{evidence}, but {join_with_and(closed_routes)} {'stay' if closed_routes[1:] else 'stays'} closed"
            if closed_routes
            else evidence
        )

    def _describe_evidence(self, app: str) -> str:
        findings = [finding for finding in self.findings if finding.app == app and finding.kind in KINDS]
        changed_subjects = {finding.subject for finding in findings if finding.difference}
        counts = Counter(
            {finding.subject: finding.kind for finding in findings if finding.subject not in changed_subjects}.values()
        )
        amounts = join_with_and(f"{counts[kind]} {kind}{'s' if counts[kind] > 1 else ''}" for kind in KINDS if counts[kind])
        evidence = f"{amounts or 'nothing'} {'are' if counts.total() > 1 else 'is'} unchanged"
        if not findings:
            return "only checked that it is running"
        outage = f"down for {format_duration(self.outages_s[app])}" if app in self.outages_s else "outage not measured"
        return f"{outage}; {evidence}"


def await_equality(
    compare: Callable[[], list[Finding]], now_s: Callable[[], float], pause: Callable[[float], None]
) -> list[Finding]:
    """Compare again until nothing differs, or a difference has outlasted its patience. Return the last findings.

    No patience reaches beyond `STARTING_S` from the beginning.
    """
    began_s = now_s()
    deadlines_s: dict[tuple[str, float], float] = {}
    while True:
        asked_s = now_s()
        findings = compare()
        differing = {(finding.subject, finding.patience_s) for finding in findings if finding.difference}
        subjects = {subject for subject, _ in differing}
        deadlines_s = {key: deadline_s for key, deadline_s in deadlines_s.items() if key[0] in subjects}
        for subject, patience_s in differing:
            deadlines_s.setdefault((subject, patience_s), min(now_s() + patience_s, began_s + STARTING_S))
        if not differing or any(asked_s >= deadlines_s[key] for key in differing):
            return findings
        pause(PAUSE_S)


def choose_watched_entrances(before: Observation) -> dict[Entrance, Answer]:
    """Choose a few entrances of each app for measuring its outage. Their answer has to be the app's own, and no proxy's."""
    watched: dict[Entrance, Answer] = {}
    for entrance, answer in before.answers.items():
        if not isinstance(answer, Answer) or not answer.is_working or entrance.needs_switch_of:
            continue
        is_from_proxy = (entrance.name and not answer.is_served) or (
            entrance.is_guarded and answer.status in REFUSAL_STATUSES
        )
        if not is_from_proxy and sum(other.app == entrance.app for other in watched) < WATCHED_ENTRANCES:
            watched[entrance] = answer
    return watched


def find_longest_gap_s(answered_s: Sequence[float]) -> float:
    """`answered_s` has the moments of the answers from all places, in any order. Fewer than two give 0."""
    return max((later - earlier for earlier, later in pairwise(sorted(answered_s))), default=0.0)
