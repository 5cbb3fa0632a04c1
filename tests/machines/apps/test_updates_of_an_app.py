"""The real Miniflux gets versions that migrate its PostgreSQL: some that fail, and a slow one that is rolled back after a
takeover. That takeover comes under load, and shows that the default `keep` holds."""

import itertools
import json
import re
from contextlib import suppress

import pytest

from picluster.errors import LabError
from tests.household import images, news
from tests.household.broken_versions import ERROR
from tests.household.home import Home, pause
from tests.machines.reports import read_invocation, read_volumes
from tests.machines.services.test_updates import writing
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import serving
from tests.machines.support.stage import refused
from tests.own_network import outside

ADDRESS, PROGRAMS = "10.77.0.61", (images.POSTGRESQL, news.NEWS)
KEEP_S = 10
"""What `add` writes on SSDs, and the default of an app."""


@pytest.fixture(autouse=True)
def _images():
    if not refused(memory=False):
        with outside():
            for program in PROGRAMS:
                images.built(program)


def add_app(home):
    home.begin()
    (home.stage.desk / "news").mkdir()
    (home.stage.desk / "news/compose.yml").write_text(news.COMPOSE)
    answers = (f"address={ADDRESS}", "nodes=pi1 pi2", "size=600 MB", f"keep={KEEP_S} s")
    home.must("services", "add", "./news", *(f"--set={answer}" for answer in answers))
    home.inventory.write_text(home.inventory.read_text() + news.SETTINGS)
    home.must("up", "--yes")


def database(home):
    """What `services` says of it."""
    return home.run(home.services())[0].get("news-db", {})


def settled(home):
    """The node on which it runs, and the one that would take over."""
    report = home.ask(lambda: (said := database(home)) and said["takeover"]["successor"] and said, "a successor")
    return report["runs_on"][0], report["takeover"]["successor"]


def list_codes(home, node):
    reports = (report for report in database(home).get("nodes", ()) if report["node"] == node)
    return [reason["code"] for report in reports for reason in report["reasons"]]


def schema(home, node):
    return home.stage.pi(node).run("podman", "exec", "news-miniflux", "sh", "-c", f'{news.SQL} "{news.SCHEMA}"').split()


def update(home, start, only=("--only", "services")):
    home.registry.publish(news.NEWS, start)
    home.must("services", "update")
    [result] = home.run(home.picluster("up", "--yes", *only))
    return result.code, result.output + result.errors


def has_copy_of_update(pi):
    return bool(pi.run("sh", "-c", "ls -d /var/lib/picluster-volumes/news/kept/before-*", check=False).startswith("/"))


def cut_under_load(home, node, reader, numbers):
    """PostgreSQL commits 100 transactions a second and writes checkpoints, with slow cards and links. The other copy stays
    current all the time. Returns the records that were confirmed `keep` before the power cut."""
    pi, client = home.stage.pi(node), ("podman", "exec", "--env=PGPASSWORD=secret", "news-db")
    url = "postgres://postgres@127.0.0.1/postgres"

    def changes_of_record():
        """The replicator logs the list of current copies whenever that changes."""
        return re.findall(r"(?m)^.*news: .* pi\d(?:, pi\d)*$", pi.run("journalctl", "--unit=picluster-volumes"))

    pi.run(*client, f"{news.TOOLS}/pgbench", "--initialize", url)
    home.run(pause(KEEP_S))
    settled(home)
    before = changes_of_record()
    assert any(line.endswith("pi1, pi2") for line in before)
    assert sorted(read_volumes(pi)["news"]["current"]) == ["pi1", "pi2"]
    with suppress(LabError):  # not every machine can
        home.world.slow_down()
    pi.run("systemd-run", "--unit=load", *client, f"{news.TOOLS}/pgbench", "--client=4", "--rate=100", "--time=600", url)
    with writing(home, reader, numbers) as (confirmed, _errors):
        for _ in range(4):
            pi.run(*client, f"{news.TOOLS}/psql", "--command=checkpoint", url)
            promised = set(confirmed)
            home.run(pause(KEEP_S))
        assert changes_of_record() == before
        pi.run("systemctl", "is-active", "load")
        home.world.cut(node)
    with suppress(LabError):
        home.world.speed_up()
    assert promised
    return promised


@pytest.mark.timed
@fresh(3, powered=False, prepared=True, most_s=1500.0)
def test_an_app_and_its_schema_go_back_together(stage):
    home, numbers = Home(stage, images.Registry(*PROGRAMS)), itertools.count(1)
    reader = news.Reader(ADDRESS)
    home.registry.publish(news.NEWS, news.version(0))
    with serving(home.registry, stage.world.controller):
        add_app(home)
        first, second = settled(home)
        before = schema(home, first)
        assert "sessions" in before
        starts = [read_invocation(stage.pi(first), "news-miniflux")]

        def was_restarted():
            starts.append(read_invocation(stage.pi(first), "news-miniflux"))
            return starts[-1] != starts[-2]

        with writing(home, reader, numbers) as (confirmed, errors):
            for kind in ("crashing-migration", "wrong-migration"):
                code, said = update(home, news.BROKEN[kind])
                assert (code, was_restarted(), f"| {ERROR}" in said) == (1, False, True), said
        assert "start_s" in said
        assert (errors, schema(home, first)) == ([], before)

        code, said = update(home, news.BROKEN["hidden-migration"], only=())
        assert (code, was_restarted()) == (1, True), said
        with stage.world.controller.enter():
            assert reader.read() == set(confirmed), "it answers when `up` says so"
        assert schema(home, first) == before
        plan = json.loads(home.must("up", "--dry-run", "--json").output)["plan"]
        assert [node["changes"] for node in plan["nodes"]] == [[], [], []], "also the archive names the earlier image"

        home.must("maintenance", "on")  # then the executor does not start them, in their order
        code, said = update(home, news.BROKEN["hidden-migration"] + " # again", only=())
        assert (code, was_restarted(), schema(home, first)) == (1, True, before), said
        home.must("maintenance", "off")

        code, said = update(home, news.version(1))
        assert (code, f"news-miniflux | {news.SLOW_LINE}" in said) == (0, True), said
        assert settled(home) == (first, second), "the checks that failed during the migration move nothing"
        assert set(schema(home, first)) == {*before, news.table(1)}

        home.must("backup")
        assert "✓ news" in home.must("rehearse", "news").output
        stage.until(lambda: has_copy_of_update(stage.pi(second)), "the other node has the new data", 60.0)
        promised = cut_under_load(home, first, reader, numbers)
        home.ask(lambda: reader.write(0) or True, "the other node answers")
        assert promised <= home.ask(reader.read, "it answers")
        assert set(schema(home, second)) == {*before, news.table(1)}
        home.must("services", "rollback", "news", "--yes")
        assert (home.ask(reader.read, "it answers"), schema(home, second)) == (set(confirmed), before)

        stage.world.plug(first)
        home.ask(lambda: "outdated" in list_codes(home, first), "the node that was off knows it")
        assert database(home)["takeover"]["successor"] is None
        home.must("up", "--yes")
        assert settled(home) == (second, first)
        home.must("move", "news", "--to", first)
        assert (home.ask(reader.read, "it answers"), schema(home, first)) == (set(confirmed), before)
