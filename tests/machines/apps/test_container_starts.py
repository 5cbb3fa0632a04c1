"""What a node really executes when the containers of an app stop and start, as strace sees it below systemd."""

import re
import subprocess
from contextlib import contextmanager

import pytest

from picluster.core.unit_steps import RUNTIME
from tests.machines.apps.test_rehearsed_takeovers import add, starts
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving

COMPOSE = f"""services:
  web:
    image: 127.0.0.1:{PORT}/plain:1
    restart: always
    ports: ["8080:8080"]
    environment: {{COLOUR: green}}
    volumes: ["./state:/log", "./conf:/conf:ro"]
    command: [sh, -c, 'cat /conf/letter >>/log/starts; httpd -p 8080 -h /log; exec idle']
    healthcheck: {{test: "wget -q -O /dev/null db:5432/say"}}
    depends_on: {{db: {{condition: service_healthy}}}}
  db:
    image: 127.0.0.1:{PORT}/plain:1
    restart: always
    volumes: ["./db:/data"]
    command: [sh, -c, 'serve 5432; exec idle']
    healthcheck: {{test: "wget -q -O /dev/null 127.0.0.1:5432/say"}}
"""
LONE_SERVICE = f"""
[volumes.folder]
nodes = ["pi1"]
[services.lone]
image = "127.0.0.1:{PORT}/plain:1"
address = "web"
ports = ["8090"]
volumes = ["folder:/data"]
command = ["sh", "-c", "serve 8090; exec idle"]
"""
NODES = ("pi1", "pi2")
NEEDLESS_PROGRAMS = r'execve\("(/opt/picluster/|[^"]*/(perl|awk|sed|stat|mkdir|mountpoint|nsenter|unshare|systemd-notify)")'
TIMED_JOBS = re.compile(r'(of_takeover|system\.care)"\]')
"""These units start by their own schedule."""


@contextmanager
def trace_programs(stage):
    """Yield a list that has, after the block, a line for each program that a new unit or step has executed."""
    file = stage.desk / "executed"
    options = ["--follow-forks", "-tt", "--successful-only", "--trace=execve", "--signal=none", "-s80", f"--output={file}"]
    targets = [f"--attach={stage.pi(name).find_init_pid()}" for name in NODES]
    lines = []
    with (stage.desk / "strace").open("w") as log, subprocess.Popen(["strace", *options, *targets], stderr=log) as strace:
        try:
            leaders = [stage.pi(name).find_init_pid() for name in NODES]
            stage.until(lambda: all(f"{pid} attached" in (stage.desk / "strace").read_text() for pid in leaders), "strace")
            yield lines
        finally:
            strace.kill()  # detaching in order hangs at a process that waits for its child of vfork
    lines += [line for line in file.read_text().splitlines() if "execve(" in line and not TIMED_JOBS.search(line)]


def list_invocations(stage, *units):
    return [stage.pi(name).run("systemctl", "show", "--property=InvocationID", *units) for name in NODES]


@pytest.mark.needs("strace")
@fresh(3, powered=False, prepared=True, most_s=600.0)
def test_containers_restart_and_move_with_few_programs(stage):
    owner, registry = add(stage, wiki=COMPOSE)
    (stage.desk / "wiki/conf").mkdir()
    (stage.desk / "wiki/conf/letter").write_text("x")
    with (stage.desk / "home.toml").open("a") as inventory:
        inventory.write(LONE_SERVICE)
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        [successor] = set(NODES) - {owner.holder("wiki")}
        starts_before = starts(stage, 61)
        with trace_programs(stage) as executed:
            for line in ("services restart lone", "services restart wiki", f"move wiki --to {successor}"):
                owner.asks(line, 0)
            stage.until(lambda: starts(stage, 61) >= starts_before + 2, "the app has started twice", 120.0)
        commands = set(re.findall(rf'\["{RUNTIME}", "([a-z-]+)"', "\n".join(executed)))
        assert commands >= {"admit", "start", "stop", "clean-up", "release"}
        assert [line for line in executed if re.search(NEEDLESS_PROGRAMS, line)] == []
        holder = stage.pi(successor)
        stage.until(lambda: RUNTIME not in holder.run("ps", "-e", "-o", "args"), "no Python stays with a container")

        for name in NODES:
            stage.pi(name).run("sysctl", "--ignore", "net.bridge.bridge-nf-call-iptables=1")
        owner.asks("services exec wiki/web -- wget -T 20 -O /dev/null 10.77.0.61:8080/starts", 0)
        owner.asks("services exec lone -- wget -T 20 -O /dev/null 10.77.0.11:8090/say", 0)

        others = ("picluster-executor", "container-wiki-db", "container-lone")
        before = list_invocations(stage, *others)
        for name in NODES:
            stage.pi(name).run("sed", "--in-place", "$a # an earlier version", RUNTIME)
        (stage.desk / "wiki/compose.yml").write_text(COMPOSE.replace("green", "blue"))
        owner.asks("up --yes", 0)
        assert "an earlier version" not in stage.pi(successor).run("tail", RUNTIME)
        assert list_invocations(stage, *others) == before
