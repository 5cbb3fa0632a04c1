"""What becomes of `healthcheck`: its command, its passwords and its times."""

import pytest

from picluster.apps.compose.draft import ConversionTarget
from picluster.apps.compose.section import parse_compose_duration, parse_file_mode
from picluster.errors import InventoryError
from tests.apps.compose.folder import converted, inventory_of, written_keys
from tests.support.tables import cases

WAITING = ", web: {image: b, depends_on: {db: {condition: service_healthy}}}"


def checked(check, others="", is_app=True):
    """The keys of a database with this check, and all that was found."""
    text = f"services: {{db: {{image: a, environment: [DB_PASSWORD=sesame-here], healthcheck: {{{check}}}}}{others}}}"
    imported = converted(text, {".env": "TOKEN=sesame-env"}, ConversionTarget("app", "pi1", is_app=is_app))
    return imported.services[0], imported


@cases("others, is_app", {"app": ("", True), "awaited in an app": (WAITING, True), "awaited in an import": (WAITING, False)})
@cases(
    "test, script",
    {
        "in an option": ("[CMD, ask, --password=sesame]", "ask --password=sesame"),
        "after an option": ("[CMD, ask, --pass, sesame]", "ask --pass sesame"),
        "in a URL": ("[CMD, ask, 'http://me:sesame@localhost']", "ask http://me:sesame@localhost"),
        "from .env": ("[CMD, ask, -a, '${TOKEN}']", "ask -a sesame-env"),
        "that of its environment": ("ask -psesame-here", "/bin/sh -c 'ask -psesame-here'"),
    },
)
def test_a_check_with_a_password_becomes_a_secret_script(test, script, others, is_app):
    keys, imported = checked(f"test: {test}", others, is_app)
    assert "sesame" not in inventory_of(imported)
    shell, path = keys.container.health if is_app else keys.container.ready
    assert (shell, imported.secrets[keys.secrets[path]]) == ("/bin/sh", f"exec {script}\n")


@cases(
    "check, command",
    {
        "words": ("test: [CMD, ask, a b]", ["ask", "a b"]),
        "a line for a shell": ("test: [CMD-SHELL, ask | look]", ["/bin/sh", "-c", "ask | look"]),
        "only the name of a password": ("test: ask --pass $$DB_PASSWORD", ["/bin/sh", "-c", "ask --pass $DB_PASSWORD"]),
        "none": ("test: [NONE]", None),
        "disabled": ("test: ask, disable: true", None),
    },
)
def test_the_command_of_an_app(check, command):
    assert written_keys(checked(check)[0]).get("check", {}).get("inside") == command


@cases(
    "times, every_s, timeout_s, failures, start_s",
    {
        "Docker's defaults": ("", 30, 30, 3, 300),
        "as written": ("interval: 1m, timeout: 10s, retries: 5, start_period: 2m", 60, 10, 5, 420),
        "no start period": ("interval: 2m", 120, 30, 3, 360),
        "too small": ("interval: 1s, timeout: 100ms, retries: 0", 5, 1, 1, 300),
        "too large": ("interval: 2h, timeout: 5m, retries: 999", 3_600, 60, 100, 3_600),
    },
)
def test_its_times(times, every_s, timeout_s, failures, start_s):
    found = written_keys(checked(f"test: [CMD, ask], {times}")[0])
    assert found["check"] == {"inside": ["ask"], "every_s": every_s, "timeout_s": timeout_s, "failures": failures}
    assert found["start_s"] == start_s


@pytest.mark.parametrize(("check", "said"), [("disable: true", "another service waits"), ("test: [CMD]", "it is empty")])
def test_nothing_waits_for_a_check_that_cannot_pass(check, said):
    with pytest.raises(InventoryError, match=said):
        checked(check, WAITING)


@pytest.mark.parametrize(
    ("text", "time_s"), [("1d2h3m4s", 93_784), ("1.5m", 90), ("250ms", 0.25), ("500000us", 0.5), (" 7 ", 7), ("-1s", None)]
)
def test_a_time(text, time_s):
    assert parse_compose_duration(text) == time_s


@pytest.mark.parametrize(("text", "mode"), [("0755", 0o755), ("0o440", 0o440), ("288", 0o440), ("rwx", None)])
def test_a_mode(text, mode):
    assert parse_file_mode(text) == mode
