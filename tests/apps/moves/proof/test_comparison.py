"""Which differences the proof of a move names, which it lets pass, and how long it asks again."""

from dataclasses import replace

from picluster.apps.moves.proof.comparison import (
    Finding,
    ProofResult,
    await_equality,
    choose_watched_entrances,
    compare_observations,
    describe_mount_change,
    describe_other_content,
    find_longest_gap_s,
    list_doubts,
)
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
from picluster.apps.moves.proof.observation_script import Search, parse_inside_views
from picluster.services.health.answers import ANY_PATH, SILENCE, Answer
from tests.support.tables import cases

OLD = FileView(100, 1, is_inherited=True)
WRITTEN = FileView(100, 2, is_inherited=False)
NEW = FileView(100, 3, is_inherited=False)
EMPTY = replace(OLD, size=0)
UNKNOWN = Unknown("it is dark")


def folder(old="", written="", new="", **keys):
    kinds = ((old, OLD), (written, WRITTEN), (new, NEW))
    return MountView("folder", files={name: file for names, file in kinds for name in names.split()}, **keys)


@cases(
    "before, after",
    {
        "a rotated journal": (folder(written="data/01 data/02 index"), folder("index", new="data/03")),
        "compacted blocks": (folder("01HA/index 01HB/index 01HC/index x"), folder("x", new="01HD/index")),
        "a pid file": (folder(written="server.pid"), folder()),
        "a lock that has outlasted a crash": (folder("lock"), folder()),
        "SQLite": (folder(written="a.db a.db-wal a.db-shm"), folder("a.db")),
        "a cleared cache": (folder("settings", "cache/a cache/b"), folder("settings")),
        "a dump that is written anew": (folder(written="dump.rdb"), folder(new="dump.rdb")),
        "a clock that is behind": (folder(written="a b c"), folder(written="a b c")),
        "memory": (folder(written="a", is_in_memory=True), folder()),
        "a single file": (MountView("file", files={"": OLD}), MountView("file", files={"": NEW})),
        "a file that was empty": (MountView("file", files={"": EMPTY}), MountView("file", files={"": EMPTY})),
        "first files": (folder(), folder(new="a")),
        "settings that nobody wrote": (folder("a"), folder("a", is_read_only=True)),
    },
)
def test_what_programs_do_at_a_restart_is_no_difference(before, after):
    assert describe_mount_change("/data", before, after) == ""


@cases(
    "before, after, words",
    {
        "empty": (folder("a"), folder(), "sees no files in /data, which used to contain a"),
        "a cache that lasts": (folder("cache/model"), folder(), "sees no files"),
        "not mounted": (folder(), MountView("missing"), "now sees nothing"),
        "a folder for a file": (MountView("file"), folder(), "now sees a folder"),
        "an emptied file": (
            MountView("file", files={"": OLD}),
            MountView("file", files={"": EMPTY}),
            "empty",
        ),
        "the folder above": (folder("a b"), folder("inner/a inner/b"), "is missing most"),
        "one photo of many": (folder("1.jpg 2.jpg 3.jpg"), folder("1.jpg"), "is missing most"),
        "a new database with the same names": (folder(written="a b c"), folder(new="a b c"), "has started from scratch"),
        "Prometheus": (
            folder(written="lock queries.active wal/00"),
            folder(new="lock queries.active wal/00"),
            "from scratch",
        ),
        "a new small file": (
            MountView("folder", files={"a": replace(OLD, size=999)}),
            folder(new="a"),
            "has started from scratch",
        ),
        "read-only": (folder(written="a"), folder("a", is_read_only=True), "has read-only access"),
    },
)
def test_other_data_is_a_difference(before, after, words):
    assert words in describe_mount_change("/data", before, after)


WEB = Part("news", "web")
DB = Part("news", "db")
LINKS = (Endpoint("db"), Endpoint("db", 5432))
INSIDE = InsideView(60.0, {"/data": folder("a")}, frozenset({(80, "tcp")}), dict.fromkeys(LINKS, True))
QUESTIONS = Questions({WEB: PartQuestions(("/data",), INSIDE.listening, LINKS), DB: PartQuestions()})


def running(**changes):
    return ContainerView(works=True, inside=replace(INSIDE, **changes))


def observe(web):
    return Observation({WEB: web, DB: ContainerView(works=True)})


def list_differences(questions, before, after):
    return [finding.difference for finding in compare_observations(questions, before, after) if finding.difference]


@cases(
    "view, words",
    {
        "fails": (ContainerView(works=False), "is not working"),
        "starts": (ContainerView(works=False, is_starting=True), "is still starting"),
        "ends": (ContainerView(works=True), "was running before, but has exited"),
        "keeps crashing": (running(age_s=1.0), "has not run for 5 s without a restart"),
        "port": (running(listening=frozenset({(80, "udp")})), "no longer listens on its port 80"),
        "name": (running(links=dict.fromkeys(LINKS, False)), "can no longer resolve db"),
        "link": (running(links={LINKS[0]: True, LINKS[1]: False}), "no longer reaches db:5432"),
    },
)
def test_a_container_differs_only_if_it_gets_worse(view, words):
    assert list_differences(QUESTIONS, observe(running()), observe(view)) == [f"news/web {words}"]
    assert list_differences(QUESTIONS, observe(view), observe(running())) == []
    assert list_differences(QUESTIONS, observe(view), observe(view)) == []


@cases(
    "view, beginning",
    {
        "starts": (ContainerView(works=False, is_starting=True), "waiting for news/web to start, for up to 5 min"),
        "has just started": (running(age_s=1.0), "waiting for news/web to run for 5 s"),
        "port": (running(listening=frozenset({(80, "udp")})), "waiting for news/web to listen on port 80,"),
        "link": (running(links={LINKS[0]: True, LINKS[1]: False}), "waiting for news/web to reach db:5432"),
        "fails": (ContainerView(works=False), "news/web is not working. Retrying for up to"),
    },
)
def test_a_slow_start_is_not_shown_as_a_failure(view, beginning):
    [finding] = [one for one in compare_observations(QUESTIONS, observe(running()), observe(view)) if one.difference]
    assert finding.describe_progress().startswith(beginning)


@cases(
    "view",
    {
        "container": UNKNOWN,
        "inside": ContainerView(works=True, inside=UNKNOWN),
        "mount": running(mounts={"/data": UNKNOWN}),
        "link": running(links={LINKS[0]: True, LINKS[1]: UNKNOWN}),
    },
)
def test_unknown_is_not_equal(view):
    [doubt] = list_doubts(observe(view))
    [difference] = list_differences(QUESTIONS, observe(running()), observe(view))
    assert doubt.difference.endswith("is unknown because it is dark")
    assert difference.endswith("is unknown because it is dark")


@cases(
    "keys, expected",
    {
        "the program may have deleted it": ({}, []),
        "a mount that no program changes": ({"fixed_mounts": ("/data",)}, ["news/web is missing /data/d"]),
        "a mount that the owner's copy replaces": ({"replaced_mounts": ("/data",)}, ["news/web is missing /data/d"]),
    },
)
def test_one_missing_file_counts_where_no_program_deletes_any(keys, expected):
    questions = Questions({WEB: PartQuestions(("/data",), **keys), DB: PartQuestions()})
    before = observe(running(mounts={"/data": folder("a b c d")}))
    after = observe(running(mounts={"/data": folder("a b c")}))
    assert list_differences(questions, before, after) == expected


def test_output_that_is_cut_off_is_unknown():
    assert isinstance(parse_inside_views(["observed H4sIAAAA"], {"web": Search()})["web"], Unknown)


ROUTES = tuple(
    Entrance("news", scheme, Endpoint("old", port), Endpoint("new", port), scheme, "news.home")
    for scheme, port in (("http", 80), ("https", 443))
)
BACK = {"needs_each_scheme": False}
WITHOUT = {"apps_without_data": frozenset({"news"})}


def visit(*answers):
    values = [Answer(True, answer) if isinstance(answer, int) else answer for answer in answers]
    return Observation(answers=dict(zip(ROUTES, values, strict=True)))


@cases(
    "before, after, keys, differing",
    {
        "a lost login": ((401, 404), (200, 200), {}, ["http"]),
        "an untrusted proxy": ((200, 200), (400, 400), {}, ["http", "https"]),
        "an installer": ((200, SILENCE), (Answer(True, 200, "/install"), 200), {}, ["http"]),
        "a random path": ((Answer(True, 200, ANY_PATH), 404), (Answer(True, 200, "/x"), 200), {}, []),
        "a lost certificate": ((200, 200), (200, SILENCE), {}, ["https"]),
        "no answer in time": ((404, 200), (200, UNKNOWN), {}, ["https"]),
        "what was hidden is open": ((404, 404), (200, 200), {}, ["http", "https"]),
        "broken before": ((502, 404), (200, 200), {}, []),
        "back to one scheme": ((200, 200), (200, 404), BACK, []),
        "back with no first page": ((404, 404), (404, SILENCE), BACK, []),
        "back to no route": ((200, 200), (404, SILENCE), BACK, ["http", "https"]),
        "back to an open side door": ((401, 401), (200, 401), BACK, ["http"]),
        "without its database": ((200, 200), (500, 500), WITHOUT, []),
        "without its database and its login": ((401, 404), (200, 200), WITHOUT, ["http"]),
    },
)
def test_routes(before, after, keys, differing):
    differences = list_differences(Questions(entrances=ROUTES, **keys), visit(*before), visit(*after))
    assert [difference.split()[0] for difference in differences] == differing


def test_a_route_that_this_machine_cannot_ask_is_a_doubt():
    assert len(list_doubts(visit(UNKNOWN, UNKNOWN))) == 1
    assert list_doubts(visit(200, UNKNOWN)) == []


@cases(
    "statuses, is_equal, ends_s",
    {
        "at once": ({0: 401}, True, 0),
        "a slow start": ({0: 503, 150: 404, 200: 200, 210: 401}, True, 210),
        "an open page is not left open": ({0: 200}, False, 16),
        "a page is gone": ({0: 404}, False, 60),
        "it never starts": ({0: 503}, False, 300),
        "it keeps changing": ({at_s: 200 if at_s % 20 else 503 for at_s in range(0, 999, 10)}, False, 30),
    },
)
def test_it_asks_again_until_equal_or_a_deadline(statuses, is_equal, ends_s):
    pauses_s = []

    def compare():
        status = statuses[max(at_s for at_s in statuses if at_s <= sum(pauses_s))]
        return compare_observations(Questions(entrances=ROUTES), visit(401, 404), visit(status, status))

    [finding] = await_equality(compare, lambda: sum(pauses_s), pauses_s.append)
    assert (not finding.difference, sum(pauses_s)) == (is_equal, ends_s)


def test_the_report_has_only_what_was_observed():
    findings = compare_observations(QUESTIONS, observe(running()), observe(running(listening=frozenset())))
    findings += [Finding("", "route", "nas.home/", "nas.home is gone")]
    differences = tuple(finding.difference for finding in findings if finding.difference)
    verdict = ProofResult(differences, (), tuple(findings), {"news": find_longest_gap_s([14.0, 1.0, 2.0, 15.0])})
    assert verdict.describe("news") == "down for 12 s; 1 mount, 1 name and 1 link are unchanged"
    assert verdict.describe("other") == "only checked that it is running"


def test_traefik_gets_more_time_while_a_container_is_not_healthy_yet():
    after = replace(visit(404, 404), containers={WEB: ContainerView(works=True, is_starting=True)})
    [finding] = compare_observations(Questions(entrances=ROUTES), visit(200, 404), after)
    assert finding.patience_s == 300


@cases(
    "changes, status, is_watched",
    {
        "the app's login": ({}, 401, True),
        "the proxy's login": ({"is_guarded": True}, 401, False),
        "an allowed address": ({"is_guarded": True}, 200, True),
        "no route": ({}, 404, False),
        "a port without a first page": ({"name": ""}, 404, True),
        "an error": ({"name": ""}, 500, False),
    },
)
def test_only_the_apps_own_answer_measures_its_outage(changes, status, is_watched):
    assert (
        bool(choose_watched_entrances(Observation(answers={replace(ROUTES[0], **changes): Answer(True, status)})))
        is is_watched
    )


def test_a_proxys_refusal_proves_its_guard_and_not_the_route():
    guarded = replace(ROUTES[0], is_guarded=True)
    refused = Observation(answers={guarded: Answer(True, 401)})
    findings = compare_observations(Questions(entrances=(guarded,)), refused, refused)
    assert ProofResult(findings=tuple(findings)).describe("news") == "outage not measured; 1 guard is unchanged"


def test_a_file_that_nothing_writes_has_to_keep_its_content():
    before = {"/www/index": "1", "/www/same": "2", "/www/not-read-again": "3", "/www2/other": "4"}
    after = {"/www/index": "5", "/www/same": "2", "/www2/other": "6"}
    assert describe_other_content("/www", before, after) == "sees a different version of /www/index"
    assert describe_other_content("/www", before, before) == ""
