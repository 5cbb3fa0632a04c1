"""The health check of a service. Compose runs a command in the container, picluster asks from the node: so a request to the
container itself can be carried over where its port is open on the node. A check that other services wait for also runs in
the container, until it first passes. The check of an app always runs in its container."""

from __future__ import annotations

import math
import re
import shlex
from urllib.parse import urlsplit

from picluster.apps.compose.differences import Difference
from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.compose.environment import has_password, has_secret
from picluster.apps.compose.section import Section, parse_compose_duration
from picluster.core.frozen import replace
from picluster.core.model.services import Check, CheckKind
from picluster.services.containers.image_facts import read_image_facts
from picluster.services.containers.inventory import IMAGE_CHECK, is_argument

LOCAL_HOSTS = ("localhost", "127.0.0.1", "::1", "0.0.0.0")  # noqa: S104  an address to ask, not to listen on
RESULT_HANDLING = re.compile(r"\|\|\s*(?:exit\s+\d+|false|kill\s.*)\s*$|[12&]?>\s*(?:/dev/null|&[12])")
"""The parts of a shell line that only handle the result, such as `|| exit 1` and `> /dev/null`."""
SHELL_SYNTAX = re.compile(r"[|&;`$<>]")
CURL_FAIL_OPTION = re.compile(r"-[a-zA-Z]*f[a-zA-Z]*|--fail(?:-with-body)?")
"""Options of curl by which it fails at 404 and the like. Without them any answer counts."""
PORTS = {"http": 80, "https": 443}
TIMING_KEYS = ("interval", "timeout", "start_period", "retries")
"""The keys that time a health check. Each that the Compose file lacks comes from the image."""
DEFAULT_S = 30.0
"""Docker's default interval and timeout (docs.docker.com/reference/dockerfile, HEALTHCHECK)."""
DEFAULT_RETRIES = 3
"""Docker's default number of retries."""
START_S = 300
"""The least time that a service gets to start. The first start of many services takes minutes on a Pi."""
LONGEST_START_S = 3_600
PLAIN_OPTIONS = {
    "curl": re.compile(
        r"-[fsSLkIiv46g]*(?:[omw].*)?|--(?:fail(?:-with-body)?|silent|show-error|location|insecure|head|output|max-time"
        r"|connect-timeout|retry[a-z-]*|noproxy|ipv4|write-out|verbose)"
    ),
    "wget": re.compile(
        r"-[qS4]*(?:[OTtY].*)?|-nv|--(?:quiet|spider|no-verbose|no-check-certificate|tries|timeout|output-document"
        r"|(?:no-)?proxy|server-response)(?:=.*)?"
    ),
}
"""Options that do not change the request, unlike a login or a header."""
DATABASE_SOCKET_CHECK = re.compile(r"^(?!.*\s(?:-h|--host)).*\b(?:pg_isready|(?:mysql|mariadb-)admin)\b")
READY_SCRIPT = "/run/secrets/picluster-ready"


def read_health_check(name: str, section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Convert the `healthcheck` of a service or its image into the draft's check, readiness command and start timeout.

    A one-shot container gets none of these, and only one that others wait for gets a readiness command. An app's check
    runs in the container. That of an import becomes a check from the node, or else a note.
    """
    check_section = section.read_section("healthcheck")
    check_section.skip("start_interval")
    test = check_section.read_texts("test")
    is_disabled = check_section.read_flag("disable")
    image_check = read_image_facts(stack.target.images, draft.image).health
    *times, retries = (check_section.read_text(key) or (image_check or {}).get(key, "") for key in TIMING_KEYS)
    written_interval_s, timeout_s, start_s = map(parse_compose_duration, times)
    failures = int(retries) if retries.isdecimal() and len(retries) < 4 else DEFAULT_RETRIES
    interval_s = min(3_600, max(5, round(written_interval_s or DEFAULT_S)))
    inner_check = Check(
        CheckKind.COMMAND, (), interval_s, min(60, max(1, round(timeout_s or DEFAULT_S))), min(100, max(1, failures))
    )
    if name in stack.oneshots:
        return
    if is_disabled or test[:1] == ("NONE",):
        if name in stack.awaited_services:
            check_section.notes.add_mistake(
                check_section.path, "it is disabled, but another service waits for it", "Change one of the two"
            )
    elif test:
        command = [*test[1:]] if test[0] == "CMD" else ["/bin/sh", "-c", " ".join(test[test[0] == "CMD-SHELL" :])]
        if name in stack.awaited_services:
            draft.container = replace(draft.container, ready=_hide_check_password(command, check_section, draft, stack))
        if stack.target.is_app:
            draft.container = replace(draft.container, health=_hide_check_password(command, check_section, draft, stack))
            draft.check = inner_check
        elif outer_check := _convert_to_node_check(
            command if test[0] == "CMD" else _split_simple_command(command[2]), draft
        ):
            draft.check = replace(inner_check, kind=outer_check.kind, target=outer_check.target)
        else:
            problem = (
                "this check runs only until it first passes" if name in stack.awaited_services else "this check does not run"
            )
            fix = (
                "picluster notices when the container exits. To detect other failures, add check = { inside = […] } "
                "with this command"
            )
            check_section.notes.add_difference(check_section.path_of("test"), problem, fix)
    else:
        if name in stack.awaited_services:
            draft.container = replace(draft.container, ready=IMAGE_CHECK)
        if stack.target.is_app and (
            name in stack.awaited_services or check_section.keys or image_check is not None
        ):  # such as `disable: false`
            draft.container = replace(draft.container, health=IMAGE_CHECK)
            draft.check = inner_check
    if draft.ports or draft.container.ready or draft.check:
        draft.start_s = min(LONGEST_START_S, max(START_S, math.ceil(start_s or 0) + interval_s * failures))
    if draft.container.ready:
        _note_readiness_differences(section, " ".join(test), draft, stack)


def _note_readiness_differences(section: Section, test: str, draft: ServiceDraft, stack: Stack) -> None:
    """Record a note on how waiting for the service's health check at its start differs from Docker.

    `test` is the check's command as text. An app gets a note only if that matches `DATABASE_SOCKET_CHECK`; an import always
    gets one.
    """
    if stack.target.is_app and DATABASE_SOCKET_CHECK.search(test):
        section.notes.add_documented_difference(section.path_of("healthcheck"), Difference.EARLY_CHECKS)
    elif not stack.target.is_app:
        problem = f"it is restarted if its health check has not passed within {draft.start_s} s of starting"
        section.notes.add_difference(section.path, problem, "If it needs longer, raise its start_s in the inventory")


def _hide_check_password(command: list[str], check_section: Section, draft: ServiceDraft, stack: Stack) -> tuple[str, ...]:
    """Return the command of a health check. If it has a password, it goes into a secret script, and the result runs that. A
    command that is empty or has control characters is recorded as a mistake, and returned as it is."""
    if not command or not all(map(is_argument, command)):
        check_section.notes.add_mistake(
            check_section.path_of("test"),
            "it is empty or contains control characters",
            "Put the command in a script and mount the script",
        )
    elif has_password(command) or has_secret(" ".join(command), {**check_section.variables, **draft.passwords}):
        draft.secrets[READY_SCRIPT] = f"{draft.name}-ready.sh"
        stack.secret_files[draft.secrets[READY_SCRIPT]] = f"exec {shlex.join(command)}\n"
        return ("/bin/sh", READY_SCRIPT)
    return tuple(command)


def _split_simple_command(line: str) -> list[str]:
    """Return the arguments of a shell line that is a single command, or an empty list if the line needs a shell."""
    command = RESULT_HANDLING.sub("", RESULT_HANDLING.sub("", line)).strip()
    try:
        return [] if SHELL_SYNTAX.search(command) else shlex.split(command)
    except ValueError:
        return []


def _convert_to_node_check(command: list[str], draft: ServiceDraft) -> Check | None:
    """Convert a curl, wget or nc command to localhost into an HTTP or TCP check from the node.

    nc, and curl without `--fail`, give a TCP check. Returns None for any other command, for unknown options of curl or wget,
    for a URL with a login, and for a port that is not published.
    """
    program = command[0].rpartition("/")[2] if command else ""
    if program in ("nc", "ncat", "netcat") and len(command) > 2 and command[-2] in LOCAL_HOSTS and command[-1].isdecimal():
        return _make_tcp_check(int(command[-1]), draft)
    if program not in ("curl", "wget"):
        return None
    if not all(PLAIN_OPTIONS[program].fullmatch(argument) for argument in command if argument.startswith("-")):
        return None
    urls = [argument for argument in command[1:] if re.match(r"https?://|(?:localhost|127\.0\.0\.1)(?:[:/]|$)", argument)]
    if len(urls) != 1:
        return None
    url = urls[0] if "://" in urls[0] else f"http://{urls[0]}"
    try:
        parts = urlsplit(url)
        port = parts.port or PORTS[parts.scheme]
    except (ValueError, KeyError):
        return None
    if parts.hostname not in LOCAL_HOSTS or "@" in parts.netloc or has_password([url]):
        return None
    accepts_any_status = program == "curl" and not any(CURL_FAIL_OPTION.fullmatch(argument) for argument in command[1:])
    if accepts_any_status:
        return _make_tcp_check(port, draft)
    node_port = draft.published.get((port, "tcp"))
    path_and_query = f"{parts.path or '/'}{f'?{parts.query}' if parts.query else ''}"
    return None if node_port is None else Check(CheckKind.HTTP, (f"{parts.scheme}://127.0.0.1:{node_port}{path_and_query}",))


def _make_tcp_check(container_port: int, draft: ServiceDraft) -> Check | None:
    """Return a TCP check of the node's port that leads to this container port, or None if that is not published."""
    node_port = draft.published.get((container_port, "tcp"))
    return None if node_port is None else Check(CheckKind.TCP, (str(node_port),))
