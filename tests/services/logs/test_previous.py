"""`logs --previous`: the lines before an exit, from that container alone."""

from datetime import UTC, datetime

import pytest

from picluster.core.model.services import Exit
from picluster.errors import PiclusterError
from picluster.services.commands.logs import select_last_exit
from picluster.services.logs.remote.reader import PRESENT, Query, read_lines
from tests.core.conditions.snapshots import cluster, once

UNITS = ("container-web.service", "container-db.service")


def format_entries(*entries):
    return "".join(
        f"{datetime.fromtimestamp(at_s, UTC).isoformat(timespec='microseconds')} {stream} F {text}\n"
        for at_s, stream, text in entries
    )


def test_the_cause_is_found_behind_many_later_lines(tmp_path):
    before = [(97, "stdout", "ready"), (98, "stdout", "GET /"), (99, "stderr", "boom"), (99.5, "timer:clean", "done")]
    (tmp_path / "web.log").write_text(format_entries(*before, *[(101, "stdout", "x" * 100)] * 3_000))
    (tmp_path / "db.log").write_text(format_entries((99.9, "stdout", "connection lost")))
    web = once(name="web", unit=UNITS[0], last_exit=Exit(3, at_s=100.0, service="web", node="pi2"))
    database = once(name="db", unit=UNITS[1], last_exit=Exit(1, ago_s=90, at_s=10.0, service="db", node="pi1"))
    ending, query = select_last_exit(cluster(web, database), Query(str(tmp_path), UNITS, 2), "shop")
    assert ending.node == "pi2"
    assert [line for batch in read_lines(query) for line in batch] == [
        "98.000000 web: GET /",
        "99.000000 web: boom",
        PRESENT,
    ]


def test_an_app_that_has_not_exited_is_told_so():
    with pytest.raises(PiclusterError, match=r"no Pi reports that shop has exited.*picluster logs shop$"):
        select_last_exit(cluster(once(unit=UNITS[0])), Query("", UNITS), "shop")
