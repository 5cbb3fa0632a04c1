"""Marked values under random names reach their containers, and nothing that an ordinary user or a reader of output sees."""

import gzip
import json
import re
import secrets
import shutil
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


SHOP = """services:
  web:
    build: {context: .., dockerfile: shop/Dockerfile, secrets: [token]}
    restart: always
    command: [idle]
    secrets: [mail]
    volumes: ["..:/mounted", "./data:/data"]
secrets:
  token: {environment: TOKEN}
  mail: {file: ./mail.txt}
"""
DOCKERFILE = f"""FROM 127.0.0.1:{PORT}/plain:1
RUN --mount=type=secret,id=token test -s /run/secrets/token
COPY . /built
"""
PLANTED = {
    "shop/Dockerfile": DOCKERFILE,
    "shop/data/page": "welcome",
    "shop/.env": f"TOKEN={MARK}-token\n",
    "shop/mail.txt": f"{MARK}-declared\n",
    "shop/plain.env": f"COLOUR={MARK}-plain\n",
    "home.toml.old": f"# {MARK}-inventory\n",
    "home.secrets/wifi": f"{MARK}-cluster\n",
}
STORES = "/var/lib/containers /var/lib/picluster* /srv /var/tmp /tmp"


def search_stores(stage, name):
    """Return each file of a Pi's images, volumes and caches that has a mark or a line of the login key, with what it has."""
    key = (stage.desk / "home.secrets/controller").read_text().splitlines()[4]
    script = f"""find {STORES} -type f -size -2048k -print0 2>/dev/null |
        xargs -0 grep -aoHs -e '[{MARK[0]}]{MARK[1:]}-[a-z]*' -e '{key[:-1]}[{key[-1]}]' | sort -u"""
    return [f"{name}:{line}" for line in stage.pi(name).run("sh", "-c", script).splitlines()]


def search_cache(stage):
    """The same for this computer's cache, which has the layers of images."""
    found = []
    for file in (file for file in (stage.desk / ".cache").rglob("*") if file.is_file()):
        content = file.read_bytes()
        content = gzip.decompress(content) if content.startswith(b"\x1f\x8b") else content
        found += [f"{file}:{mark.decode()}" for mark in re.findall(rf"{MARK}-[a-z]+".encode(), content)]
    return found


def search_everywhere(stage):
    return [*(line for name in stage.names for line in search_stores(stage, name)), *search_cache(stage)]


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_marked_files_are_in_no_image_volume_or_cache(stage):
    """The app builds from the cluster's folder, and mounts it. A plain file of variables shows that the search works.

    tests/services/outgoing has the migration, which needs no Pi.
    """
    owner, registry = add(stage, shop=SHOP)
    for name, text in PLANTED.items():
        (stage.desk / name).parent.mkdir(exist_ok=True)
        (stage.desk / name).write_text(text)
    shutil.copytree(stage.desk / "home.secrets", stage.desk / "keys of last year")
    shutil.copy(stage.desk / "home.secrets/controller", stage.desk / "shop/data/id_pi")

    def has_arrived(folder):
        return f"{MARK}-plain" in owner.asks(f"exec -T shop cat {folder}/shop/plain.env", 0)

    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        assert "shop/.env" in owner.asks("up --yes --no-rehearsal", 0, most_s=600.0)
        assert has_arrived("/built")
        assert has_arrived("/mounted")
        assert f"{MARK}-declared" in owner.asks("exec -T shop cat /run/secrets/mail", 0)
        owner.asks("cp . shop:/data/copied", 0)
        assert has_arrived("/data/copied")
        assert "no app may get" in " ".join(owner.asks("cp home.secrets shop:/data").split())
        assert "home.secrets" in owner.asks("services copy shop --stopped --yes", 0, most_s=300.0)

        old_machine = stage.pi("pi3").host_path_of("/home/pi/old")
        shutil.copytree(stage.desk, old_machine, ignore=shutil.ignore_patterns(".cache", "*.img"))
        (old_machine / "shop/data/page").write_text("from the old machine")
        stage.pi("pi3").run("chown", "-R", "pi:pi", "/home/pi/old")
        owner.asks("services copy shop --from pi3:/home/pi/old/shop --stopped --yes", 0, most_s=300.0)
        assert "from the old machine" in owner.asks("exec -T shop cat /data/page", 0)
        found = search_everywhere(stage)
        print(*found, sep="\n")

        owner.asks("services remove shop --yes", 0)
        owner.asks("up --yes", 0, most_s=300.0)
        owner.asks("services remove shop --delete-data --yes", 0, most_s=300.0)
        left = search_everywhere(stage)

    plain = [line for line in found if line.endswith("-plain")]
    mounted_secrets = [line for line in found if re.match(r"pi[12]:/var/lib/picluster/mounts/.*-declared$", line)]
    leaks = sorted(set(found) - {*plain, *mounted_secrets})
    assert not leaks + left, "\n".join(("leaks:", *leaks, "after the removal:", *left))
    for store in ("/picluster-build/", "/var/lib/containers/storage/", "/var/lib/picluster-volumes/"):
        assert any(store in line for line in plain), f"the search works in {store}"
