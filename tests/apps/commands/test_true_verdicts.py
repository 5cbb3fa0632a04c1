"""A check mark from `add` or `check` means that `up` will work, and no note or next step contradicts the verdict."""

# ruff: noqa: F811  pytest finds the imported fixture by its name
import itertools

import pytest

from picluster.cli.main import main
from tests.apps.commands.test_check_marks import PLAIN, WEB, add, desk, judge, write_service  # noqa: F401  a fixture
from tests.apps.compose.folder import HOME

PUBLISHED = {
    "5432:1": {("own", 5432, "tcp")},
    "127.0.0.1:5432:1": {("127.0.0.1", 5432, "tcp")},
    "127.0.0.1:5432:1/udp": {("127.0.0.1", 5432, "udp")},
    "127.0.0.2:5432:1": {("127.0.0.2", 5432, "tcp")},
    "127.0.0.1:5430-5433:1-4": {("127.0.0.1", number, "tcp") for number in range(5430, 5434)},
    "172.17.0.1:5432:1": {("gateway", 5432, "tcp")},
    "5400-5500:5400-5500": {("all", number, "tcp") for number in range(5400, 5501)},
    "5501-5600:5501-5600": {("all", number, "tcp") for number in range(5501, 5601)},
}
"""Each form of `ports`, with the sockets that it takes on a Pi."""


def say(capsys, *words):
    assert main(list(words)) == 0
    return " ".join("".join(capsys.readouterr()).split())


def write_two_apps(desk, first, second, nodes='["pi1", "pi2"]'):
    write_service(desk, f"image: a, ports: ['{first}']")
    write_service(desk, f"image: a, ports: ['{second}']", app="wiki")
    wiki = f'[apps.wiki]\ncompose = "wiki/compose.yml"\naddress = "192.168.1.61"\nnodes = {nodes}\n'
    desk.write({"home.toml": f'{HOME}{wiki}[apps.news]\ncompose = "news/compose.yml"\naddress = "192.168.1.60"\n'})
    desk.write({"home.toml": f'{desk.path.read_text()}nodes = ["pi1", "pi2"]\n'})


@pytest.mark.parametrize(("first", "second"), list(itertools.combinations_with_replacement(PUBLISHED, 2)))
def test_two_apps_clash_exactly_if_they_take_one_socket(desk, capsys, first, second):
    write_two_apps(desk, first, second)
    clashes = any(
        one[1:] == other[1:] and ("all" in (one[0], other[0]) or one[0] == other[0] != "own")
        for one, other in itertools.product(PUBLISHED[first], PUBLISHED[second])
    )
    verdict = judge(capsys)
    assert (verdict[0], "both need port" in verdict) == ("!" if clashes else "✓", clashes), verdict


def test_apps_that_never_meet_may_use_one_port(desk, capsys):
    write_two_apps(desk, "127.0.0.1:5432:1", "127.0.0.1:5432:1", nodes='["pi3"]')
    assert judge(capsys) == PLAIN


def test_overlapping_ranges_within_an_app_never_work(desk, capsys):
    write_service(desk, "image: a, ports: ['127.0.0.1:80-82:80-82']}, db: {image: b, ports: ['127.0.0.1:81:81']")
    assert "does not work on these Pis: news and news-db would both use port 81" in add(desk, capsys)[-1]


@pytest.mark.parametrize(
    ("key", "is_named"),
    [
        ("develop: {watch: [{action: sync, path: ., target: /app}]}", True),
        ("pull_refresh_after: 1d", True),
        ("pull_policy: always", True),
        ("pull_policy: every_12h", True),
        ("pull_policy: missing", False),
        ("expose: [81]", False),
    ],
)
def test_a_key_that_acts_only_under_docker_is_named(desk, capsys, key, is_named):
    lines = add(write_service(desk, f"{WEB}, {key}"), capsys)
    assert (lines[-1], f"{key.partition(':')[0]}: it has no effect" in " ".join(lines)) == (PLAIN, is_named)


def test_a_database_without_a_mount_is_not_said_to_start_empty(desk, capsys):
    lines = add(write_service(desk, f"{WEB}}}, db: {{image: 'postgres:17'"), capsys)
    assert (lines[-1], "empty" in " ".join(lines)) == (PLAIN, False)


@pytest.mark.parametrize(
    ("image", "condition", "is_job"),
    [("postgres", "started", False), ("redis", "started", False), ("b", "healthy", False), ("b", "started", True)],
)
def test_a_server_without_restarts_is_not_called_one_shot(desk, capsys, image, condition, is_job):
    web = f"{WEB}, depends_on: {{db: {{condition: service_{condition}}}}}"
    write_service(desk, f"{web}}}, db: {{image: {image}, restart: 'no', healthcheck: {{test: [CMD, a]}}")
    assert ("one-shot" in " ".join(add(desk, capsys))) is is_job


def test_redis_without_a_mount_may_be_the_only_store(desk, capsys):
    lines = add(write_service(desk, f"{WEB}}}, db: {{image: redis"), capsys)
    assert ("61 min of the changed keys of db" in lines[-1], "--save" in " ".join(lines)) == (True, False)


def test_redis_with_save_points_is_not_judged_by_the_default(desk, capsys):
    said = " ".join(add(write_service(desk, "image: redis, volumes: ['./d:/data'], command: --save 300 1"), capsys))
    assert ("6 min" in said, "--save 60 1" in said, "hour" in said) == (True, True, False)


@pytest.mark.parametrize(
    ("image", "sockets", "works"),
    [("dozzle", ["docker"], False), ("dozzle", ["docker", "podman/podman"], True), ("socket-proxy", ["docker"], False)],
)
def test_removal_is_offered_exactly_for_an_app_that_does_not_work(desk, capsys, image, sockets, works):
    mounts = [f"/run/{socket}.sock:/var/run/docker.sock" for socket in sockets]
    write_service(desk, f"image: {image}, ports: [80], volumes: {mounts}", app="tool")
    said = say(capsys, "services", "add", "./tool", "--yes")
    assert ("✓ tool" in said, "services remove tool" in said) == (works, not works)


def test_a_row_of_the_table_has_its_mark_once(desk, capsys):
    write_service(desk, f"{WEB}, volumes: ['./users.yml:/users.yml:ro']", app="stacks/login")
    desk.write({"stacks/wiki/compose.yml": f"services: {{wiki: {{{WEB}}}}}"})
    assert main(["services", "add", "./stacks", "--yes"]) == 0
    row = next(line for line in capsys.readouterr().out.splitlines() if line.startswith("! "))
    assert (row.count("!"), "cannot start yet" in row) == (1, True)


@pytest.mark.parametrize(("length", "code"), [(25, 0), (150, 2)])
def test_a_long_chain_of_extends_is_no_loop(desk, capsys, length, code):
    links = "".join(f"  s{number}: {{extends: s{number + 1}}}\n" for number in range(length))
    desk.write({"news/links.yml": f"services:\n{links}  s{length}: {{image: a}}\n"})
    write_service(desk, "extends: {file: links.yml, service: s0}")
    assert (main(["check"]), "loop" in capsys.readouterr().err) == (code, False)


def test_each_port_that_closes_is_named(desk, capsys):
    verdict = add(write_service(desk, "image: a, ports: ['100.64.0.3:443:443', '100.64.0.3:8448:8448']"), capsys)[-1]
    assert (verdict[0], "port 443" in verdict, "port 8448" in verdict) == ("✓", True, True)


@pytest.mark.parametrize(
    ("keys", "pinned", "mark"),
    [("image: a", "", "!"), ("image: a", "docker.io/library/a", "✓"), ("build: .", "", "✓")],
)
def test_another_platform_is_a_doubt_until_the_image_is_known(desk, capsys, keys, pinned, mark):
    write_service(desk, f"{keys}, ports: [80], platform: linux/amd64")
    desk.write({"news/Dockerfile": "FROM scratch\n", "home.images.json": f'{{"{pinned}": "sha256:0"}}'})
    lines = add(desk, capsys)
    assert (lines[-1][0], "a Pi cannot run" in " ".join(lines)) == (mark, mark == "!")


@pytest.mark.parametrize(
    ("build", "dockerfile", "mark", "words"),
    [
        ("{}", "COPY site/ main.py /app/", "✓", ""),
        ("{}", "COPY *.txt main.py /app/", "✓", ""),
        ("{}", 'COPY ["./site/index.html", "/app/"]', "✓", ""),
        ("{}", "COPY link/index.html /app/", "✓", ""),
        ("{}", "ARG NAME=main.py\nCOPY $NAME /app/", "✓", ""),
        ("{}", "ONBUILD COPY dist /app/", "✓", ""),
        ("{}", "COPY dist /app/\nFROM scratch", "✓", ""),
        ("{}", "COPY --from=busybox /bin /bin", "✓", ""),
        ("{}", "RUN <<EOF\ntrue\nEOF", "✓", "but a Pi with Debian 12 cannot build it"),
        ("{}", "COPY main.py dist/ /app/", "!", "Dockerfile:2: the build's context has no dist/"),
        ("{}", "COPY ignored /app/", "!", "take it out of .dockerignore"),
        ("{}", "RUN --mount=source=uv.lock,target=/uv.lock true", "!", "has no uv.lock"),
        ("{}", "COPY --parents site /app/", "!", "does not support COPY --parents"),
        ("{}", "FROM --platform=linux/amd64 scratch", "!", "the Pis need arm64"),
        ("{}", "FROM $UNSET", "!", "is no image or stage"),
        ("{target: development}", "", "!", 'no stage "development"'),
        ("{secrets: [token]}", "", "!", "without its secret token"),
    ],
)
def test_the_dockerfile_is_read(desk, capsys, build, dockerfile, mark, words):
    write_service(desk, f"build: {build}, ports: [80]", "\nsecrets: {token: {environment: TOKEN}}")
    files = {"Dockerfile": f"FROM scratch\n{dockerfile}\n", ".dockerignore": "ignored", "ignored": "", "main.py": ""}
    desk.write({f"news/{name}": text for name, text in {**files, "site/index.html": ""}.items()})
    (desk.folder / "news/link").symlink_to("site")
    verdict = add(desk, capsys)[-1]
    assert (verdict[0], words in verdict, verdict == PLAIN) == (mark, True, not words), verdict


@pytest.mark.parametrize("verb", ["services run", "exec", "start", "logs", "ps", "update", "up --dry-run", "services kept"])
@pytest.mark.parametrize(("part", "words"), [("migrate", "its profile tools is off"), ("idle", "0 replicas")])
def test_a_service_that_is_not_on_the_pis_is_not_called_unknown(desk, capsys, verb, part, words):
    write_service(desk, f"{WEB}}}, migrate: {{image: a, profiles: [tools]}}, idle: {{image: a, scale: 0")
    assert main([*verb.split(), f"news/{part}", *["true"] * (verb == "exec")]) == 2
    assert words in " ".join(capsys.readouterr().err.split())
