"""Timers and allowances of logs are read from the owner's files, and change nothing that a container or a daemon has."""

import pytest

from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_for_nodes, read_inventory, read_with_warnings
from tests.apps.compose.test_apps import Desk

TIMER = '[apps.news.timers.cron]\nschedule = "@daily"\nservice = "web"\ncommand = ["php", "cron.php"]\n'


def test_a_timer_changes_no_service_and_stays_out_of_the_inventory_of_nodes(tmp_path):
    desk = Desk(tmp_path)
    before, text_before = read_for_nodes(desk.path)
    after, text_after = read_for_nodes(desk.keys(TIMER).path)
    [timed] = apps_of(after)["news"].timers
    assert (timed.full_name, timed.service, timed.command) == ("news.cron", "news-web", ("php", "cron.php"))
    assert (after.services, text_after) == (before.services, text_before)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (TIMER.replace("@daily", "0 25 * * *"), "the hour must be from 0 to 23"),
        (TIMER.replace('"web"', '"wep"'), 'no service "wep"'),
        (TIMER.replace('service = "web"', ""), "service: missing"),
        (TIMER + 'time_zone = "Berlin"', "not a time zone"),
        (TIMER + 'workdir = "html"', "not an absolute path"),
        (TIMER + 'workdr = "/"', "Perhaps you mean workdir"),
    ],
)
def test_a_mistake_in_a_timer_is_named(tmp_path, text, message):
    assert message in Desk(tmp_path).keys(text).mistake()


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        (TIMER.replace('"php", "', '"php '), 'there is no program named "php cron.php". Write ["sh", "-c", "php cron.php"]'),
        (TIMER.replace('.php"', '.php", ">", "log"'), "gets > as an argument"),
        (TIMER.replace('"php", "cron.php"', '"sh", "-c", "php cron.php >log"'), ""),
        (TIMER.replace('"php", "cron.php"', '"find", "-exec", "rm", "{}", ";"'), ""),
        (TIMER.replace("@daily", "0 2 * * 0") + 'time_zone = "Europe/Berlin"', "daylight saving time skips 02:00"),
        (
            TIMER.replace("@daily", "30 2 * * *") + '[system]\ntime_zone = "America/New_York"',
            "daylight saving time skips 02:30",
        ),
        (TIMER.replace("@daily", "0 2 * * 1") + 'time_zone = "Europe/Berlin"', ""),
        (TIMER.replace("@daily", "@hourly") + 'time_zone = "Europe/Berlin"', ""),
    ],
)
def test_a_timer_that_would_not_run_as_it_reads_gets_a_warning(tmp_path, text, warning):
    warnings = [str(one) for one in read_with_warnings(Desk(tmp_path).keys(text).path).warnings if "timers" in one.key]
    assert [warning in one for one in warnings] == [True] * bool(warning)


@pytest.mark.parametrize(
    ("keys", "allowance_mb", "is_noted"),
    [
        ("logging: {driver: json-file}", None, False),
        ("logging: {options: {max-size: 20m, max-file: 5}}", 100, False),
        ("logging: {options: {max-size: 200k, tag: a}}", 1, False),
        ("logging: {driver: local}", 100, False),
        ("log_opt: {max-size: 1g}", 1024, False),
        ("logging: {driver: [a], options: {tag: '${MISSING:?}'}}", None, False),
        ("logging: {driver: none}", 0, False),
        ("logging: {driver: syslog, options: {tag: a}}", None, True),
        ("logging: {options: {max-size: -1}}", None, True),
    ],
)
def test_logging_sets_the_allowance_or_gets_a_note(tmp_path, keys, allowance_mb, is_noted):
    desk = Desk(tmp_path).write({"news/compose.yml": f"services: {{news: {{image: 'blog:1', restart: always, {keys}}}}}"})
    app = apps_of(read_inventory(desk.path))["news"]
    assert app.log_allowances_mb.get("news") == allowance_mb
    assert any("10 MB of its log" in str(note) for note in app.changed) == is_noted
