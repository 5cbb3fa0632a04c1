"""The settings of a unit of 0.9.0, which starts with today's runtime until `upgrade` renews it."""

import json

import pytest

from picluster.runtime.migrations import parse_settings
from picluster.runtime.rules.podman_arguments import build_arguments, insert_secrets
from picluster.runtime.unit_settings import Ports, format_settings_lines
from tests.podman import list_preparations, settings_of
from tests.runtime.test_program import run

OPTIONS = [
    *("--name=web", "--replace", "--detach", "--sdnotify=conmon", "--cgroups=disabled", "--pull=never"),
    *("--log-driver=k8s-file", "--log-opt=path=/var/lib/picluster-logs/web.log", "--image-volume=ignore"),
    *("--no-healthcheck", "--hostname=web", "--publish=80:8080/tcp", "--publish=10.88.0.1:53:53/udp"),
    *("--volume=/run/picluster-mounts/web/1:/data", "--volume=/etc/localtime:/etc/localtime:ro", "--env=A=1=2", "--env=B="),
    *("${PICLUSTER_WORD_0}", "--entrypoint=", "--env-file=/secrets", "--workdir=/data", "--dns=127.0.0.11", "--init"),
    *("--label=owner=me", "--annotation=picluster.names=db:10.88.128.2", "--network=host", "--env=A=3", "--env=C"),
]
PREPARATIONS = [
    ["layer", "/srv/web/./_layers/web", "0123456789abcdef"],
    ["adopt", "/srv/web/./data", "/var/lib/picluster-containers/web/./data"],
    ["renew", "/srv/web/./_databases/web/1", "/config"],
    ["fill", "/srv/web/./data", "/data"],
    ["create", "/srv/web/./static"],
    ["pin", "/srv/web/./data", "1"],
]
STORED = {
    "image": "id",
    "podman": [
        "/usr/bin/podman",
        "run",
        "--hooks-dir=/usr/local/share/picluster-hooks",
        *OPTIONS,
        "id",
        "serve",
        "--env=NO=OPTION",
        "id",
    ],
    "seeds": [["/srv/web", "data", "/var/lib/picluster/seeds/web"]],
    "preparations": PREPARATIONS,
    "database_logs": [["/srv/web/./a.db", "/srv/web/./_databases/web/1/a.db"]],
}


def group_by_name(options):
    """Only among options with the same name does the order count."""
    return sorted(options, key=lambda word: word.partition("=")[0])


def test_podman_gets_the_same_and_the_same_work_is_done():
    settings, unknown_keys = parse_settings(json.dumps(STORED))
    arguments = build_arguments(settings)
    assert (settings.podman, unknown_keys) == ("/usr/bin/podman", [])
    assert arguments[-4:] == STORED["podman"][-4:]
    assert group_by_name(arguments[:-4]) == group_by_name(OPTIONS)
    assert list_preparations(settings) == PREPARATIONS


def test_what_the_runtime_decides_on_is_in_fields_and_is_written_back():
    settings = parse_settings(json.dumps(STORED))[0]
    assert (settings.has_name_server, settings.uses_host_network, settings.working_directory) == (True, True, "/data")
    assert (settings.log, settings.environment_files) == ("/var/lib/picluster-logs/web.log", ["/secrets"])
    assert (settings.seeds[0].path, settings.database_logs[0].database) == ("data", "/srv/web/./a.db")
    assert settings_of("\n".join(format_settings_lines(settings))) == settings


@pytest.mark.parametrize(
    ("text", "ports"),
    [
        ("80/tcp", [Ports(0, 80, 1, "tcp", "")]),
        ("10-12:20-22/udp", [Ports(10, 20, 3, "udp", "")]),
        ("10.88.0.1:53:54/udp", [Ports(53, 54, 1, "udp", "10.88.0.1")]),
        ("10.88.0.1::53/udp", [Ports(0, 53, 1, "udp", "10.88.0.1")]),
        ("[::1]:5:6/tcp", [Ports(5, 6, 1, "tcp", "::1")]),
        ("10-12:20/tcp", []),
    ],
)
def test_published_ports(text, ports):
    settings = parse_settings(json.dumps({"image": "id", "podman": ["podman", "run", f"--publish={text}", "id"]}))[0]
    assert (list(settings.ports), build_arguments(settings)) == (ports, [f"--publish={text}", "id"])


def test_a_secret_option_gets_its_field():
    settings = parse_settings(json.dumps(STORED))[0]._replace(entrypoint=None)
    assert insert_secrets(settings, {"PICLUSTER_WORD_0": "--label=key=sesame"}).labels[0] == ("key", "sesame")
    assert insert_secrets(settings, {"PICLUSTER_WORD_0": '--entrypoint=["sesame"]'}).entrypoint == '["sesame"]'


def test_it_starts_and_stops_with_no_variable_on_podman_s_command_line(script):
    script.stand_in("podman")
    stored = {"image": "id", "podman": ["podman", "run", "--name=web", "--env=A=sesame", "id", "serve"], "stop_s": 7}
    codes = [run(script, command, "web", settings=stored, MAINPID=1).returncode for command in ("start", "stop", "clean-up")]
    start, stop = script.take_calls()
    assert (codes, stop) == ([0, 0, 0], "podman rm --force --ignore --time=7 web")
    assert ("sesame" in start, " --env-file=/proc/" in start, start.endswith(" id serve")) == (False, True, True)
