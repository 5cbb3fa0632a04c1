"""Marked values under random names reach their containers, and nothing that an ordinary user or a reader of output sees."""

import json
import re
import secrets
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.lab.booted.control_groups import list_group_pids
from tests.machines.apps.test_rehearsed_takeovers import add, proofs, status_page
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving

MARK = f"mark{secrets.token_hex(6)}"
NAMES = {place: f"V{secrets.token_hex(5).upper()}" for place in ("file", "filled", "written", "lines", "label", "service")}
COMPOSE = f"""services:
  notes:
    image: 127.0.0.1:{PORT}/plain:1
    restart: always
    ports: ["8080:8080"]
    volumes: ["./state:/log"]
    env_file: more.env
    environment:
      {NAMES["filled"]}: "${{{NAMES["filled"]}}}"
      {NAMES["written"]}: {MARK}-written
      {NAMES["lines"]}: "{MARK}-lines\\n two"
    labels: {{owner: "${{{NAMES["label"]}}}"}}
    configs: [settings]
    # The shell replaces itself, so only picluster could show the value in its command.
    command:
      - sh
      - -c
      - 'echo ${{{NAMES["label"]}}} >/log/given; [ -n "$${NAMES["file"]}" ] || exit 1; httpd -p 8080 -h /bin; exec idle'
    healthcheck: {{test: [CMD, test, -s, /log/given], interval: 5s}}
configs:
  settings: {{content: "${{{NAMES["label"]}}}"}}
"""
SERVICE = f"""[apps.notes.services.notes]
watch_s = 1
[services.box]
image = "127.0.0.1:{PORT}/plain:1"
address = "notes"
command = ["idle"]
environment.{NAMES["service"]} = "{MARK}-service"
"""
OWN_COMMAND = f"echo {MARK}-label >/log/given"
"""A program's arguments show in the list of processes, as with Docker, and the journal notes Podman's command line."""
SEARCH = f"""pattern='[{MARK[0]}]{MARK[1:]}'
find / -xdev \\( -path /usr/lib -o -path /usr/share/doc -o -path /usr/bin -o -path /opt \\) -prune -o \\
    -type f -size -20M -print0 | xargs -0 grep -ls "$pattern"
find /run /tmp /dev/shm /srv /var/lib/picluster-volumes/*/ -type f -size -20M -print0 | xargs -0 grep -ls "$pattern"
systemctl show '*' | grep "$pattern"; true"""
REPORTS = (
    *(
        "check",
        "logs notes --all",
        "check --expand",
        "up --dry-run --diff",
        "up --dry-run --json",
        "status --json",
        "ps --json",
    ),
    *("events", "doctor --json", "doctor --report --yes", "rollback notes --dry-run --json"),
)


def search(stage, name, user):
    found = stage.pi(name).run("runuser", "-u", user, "--", "sh", "-c", f"cd /; {{ {SEARCH}; }} 2>/dev/null", check=False)
    return sorted(set(found.splitlines()))


@contextmanager
def watch_command_lines(stage):
    seen = set()
    over = threading.Event()

    def look():
        while not over.wait(0.05):
            for pid in (pid for name in stage.names for pid in list_group_pids(stage.pi(name).group)):
                with suppress(OSError):
                    if MARK.encode() in (line := Path(f"/proc/{pid}/cmdline").read_bytes()):
                        seen.add(line.replace(b"\0", b" ").decode(errors="replace"))

    watcher = threading.Thread(target=look)
    watcher.start()
    try:
        yield seen
    finally:
        over.set()
        watcher.join()


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_marked_secrets_reach_their_containers_and_nothing_else(stage):
    _, registry = add(stage, notes=COMPOSE)
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text() + SERVICE)
    (stage.desk / "notes/.env").write_text(f"{NAMES['filled']}={MARK}-filled\n{NAMES['label']}={MARK}-label\n")
    variables = stage.desk / "notes/more.env"

    def run(line, code=0):
        said = stage.picluster(*line.split(), code=code, most_s=500.0).text
        assert MARK not in said, said
        return said

    def read_variable(place, *verb):
        said = stage.picluster(*(verb or ("exec", "-T", "notes")), "sh", "-c", f'echo "[${NAMES[place]}]"')
        return " ".join(said.text.split()).rpartition("[")[2].partition("]")[0].removeprefix(f"{MARK}-")

    with serving(registry, stage.world.controller), logs_after_a_failure(stage), watch_command_lines(stage) as lines:
        variables.write_text(f"{NAMES['file']}={MARK}-first\n")
        run("up --yes --diff")
        assert [read_variable(place) for place in ("file", "filled", "written")] == ["first", "filled", "written"]
        assert read_variable("lines", "services", "run", "-T", "notes") == "lines two"
        assert read_variable("service", "exec", "-T", "box") == "service"
        assert f"{MARK}-label" in stage.picluster("exec", "-T", "notes", "cat", "/log/given").text
        assert proofs(stage)["notes"] == "tried", "the copy of a rehearsal gets the variables"

        variables.write_text(f"{NAMES['file']}={MARK}-second\n")
        run("up --yes --diff")
        assert read_variable("file") == "second"
        for line in REPORTS:
            assert run(line, None)
        assert MARK not in status_page(stage)
        written = {"written", "lines", "service"}  # in the Compose file or the inventory
        assert set(re.findall(rf"{MARK}-(\w+)", stage.picluster("check", "--json").text)) == written
        run("rollback notes --yes")
        assert read_variable("file") == "first"
        run("move notes --to pi2")
        stage.until(lambda: stage.pi("pi2").run("podman", "ps", "--quiet", "--filter=name=notes"), "notes runs on pi2")
        labels = stage.pi("pi2").run("podman", "inspect", "--format={{json .Config.Labels}}", "notes")
        assert json.loads(labels)["owner"] == f"{MARK}-label"

    for name in stage.names:
        lines.update(stage.pi(name).run("journalctl", "--output=export").splitlines())
    leaks = [line for line in lines if MARK in line.replace(OWN_COMMAND, "")]
    own_data = "/given"  # the app has written that file itself
    for name in stage.names:
        leaks += [f"{name}: {file}" for file in search(stage, name, "nobody") if not file.endswith(own_data)]
    leaks += [f"pi3, as root: {file}" for file in search(stage, "pi3", "root")]
    assert not leaks, "\n".join(leaks)
    assert any("/var/lib/picluster/mounts/" in file for file in search(stage, "pi2", "root")), "the search works"
