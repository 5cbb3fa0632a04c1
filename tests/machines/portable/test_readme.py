"""The README's lines, typed as printed: from three fresh Pis to `hello`, an app and a survived drill."""

import json
import re
import shlex
import sys
import tomllib
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path

from picluster.lab.booted.stock_system import PASSWORD
from picluster.provision.nodes.privileges import INSPECT
from tests.machines.portable.test_first_cluster import ask_names
from tests.machines.support.drills import check_survived
from tests.machines.support.fresh import PROMPT, YES, fresh
from tests.machines.support.image_server import PORT, Images, serving
from tests.machines.support.terminal import typed
from tests.no_reboot import expect_apart
from tests.notifications.receiver import receiving
from tests.support import real_time

README = Path(__file__).parents[3] / "README.md"
COMPOSE = f"""\
services:
  server:
    image: 127.0.0.1:{PORT}/notes:1
    ports: ["2283:8080"]
    env_file: .env
    volumes: ["library:/data"]
    depends_on: [cache]
  cache:
    image: 127.0.0.1:{PORT}/notes:1
volumes:
  library:
"""
SECRET = "s3cret-of-the-app"
ENTER = (r"\]:? $", "")
VERBS = ["new", "image", "up", "watch", "services", "up", "notify", "drill"]


def readme_lines():
    section = README.read_text(encoding="utf-8").split("## On real Pis")[1].split("\n## ")[0]
    return [shlex.split(line, comments=True)[1:] for line in section.splitlines() if line.startswith("    picluster ")]


def test_the_readme_has_the_lines_that_are_typed():
    assert [words[0] for words in readme_lines()] == VERBS


def type_line(stage, *words, answers=(), codes=(0,)):
    """A question without an answer here makes it fail. The world turns meanwhile, so that a Pi can boot."""
    said = typed(
        [sys.executable, "-m", "picluster.cli.main", *words],
        answers,
        directory=stage.desk,
        environment=stage.environment,
        most_s=400.0,
        within=stage.world.controller.enter(),
        meanwhile=stage.world.handle_shutdowns,
    )
    assert said.code in codes, f"picluster {shlex.join(words)} ended with {said.code}:\n{said.text[-6000:]}"
    return said.text


def read_json(stage, *words, codes=(0,)):
    """Return the JSON that a command prints, skipping any warnings around it."""
    text = type_line(stage, *words, "--json", codes=codes)
    return json.JSONDecoder().raw_decode(text, re.search(r"(?m)^[\[{]", text).start())[0]


def read_inventory(stage):
    return tomllib.loads((stage.desk / "home.toml").read_text())


def read_starts(stage, app):
    """Return the app's list of its own starts, as a client gets it. It is empty if the app does not answer."""
    address = read_inventory(stage)["apps"][app]["address"]
    with stage.world.controller.enter(), suppress(OSError), closing(HTTPConnection(address, 2283, timeout=5)) as client:
        client.request("GET", "/starts")
        response = client.getresponse()
        if response.status == 200:
            return response.read().splitlines()
    return []


def apply_plan(stage, words, answers=()):
    """Type `up`, and confirm its plan, which must be a summary rather than a list of files."""
    text = type_line(stage, *words, answers=[*answers, (YES, "y")])
    assert "/etc/" not in text.split("[y/N]")[-2]
    return text


@fresh(3, most_s=1200.0)
def test_the_lines_of_the_readme_lead_to_a_survived_drill(stage):
    """The Pis have a system, so the README's line for cards is left out, as its comment says; so is `watch`. Every
    answer is the default or a yes, except for the server of the messages, which is the test's own."""
    lines = {words[0]: words for words in readme_lines()}
    folder = stage.desk / lines["services"][-1]
    folder.mkdir()
    (folder / "compose.yml").write_text(COMPOSE)
    (folder / ".env").write_text(f"TOKEN={SECRET}\n")
    images = Images()
    images.add("1", "1")
    with ExitStack() as stack:
        stack.enter_context(serving(images, stage.world.controller))
        with stage.world.controller.enter():
            inbox = stack.enter_context(receiving("10.77.0.4"))
        type_line(stage, *lines["new"], answers=[ENTER] * 7)
        inventory = read_inventory(stage)
        assert len({node["mac"] for node in inventory["nodes"].values()}) == 3, "it finds all Pis"
        web = inventory["addresses"]["web"]["address"]
        assert f"http://{web}/" in apply_plan(stage, lines["up"], [(YES, "all"), (PROMPT, PASSWORD), (YES, "y")])
        stage.until(lambda: ask_names(stage, web) == set(stage.names), "hello answers from all Pis")

        type_line(stage, *lines["services"], answers=[ENTER] * 2)
        assert read_inventory(stage)["backup"]["to"] not in read_inventory(stage)["apps"][folder.name]["nodes"]
        apply_plan(stage, lines["up"])
        assert read_starts(stage, folder.name)

        type_line(stage, *lines["notify"], answers=[(r"\]: $", inbox.url), (r"token.*: $", ""), (YES, "y")])
        assert inbox.titles
        for name in stage.names:
            expect_apart(stage.pi(name))
        confirmation = (r"Type \S+ to crash it: ", lambda question: question.split()[1])
        said = type_line(stage, *lines["drill"], answers=[confirmation], codes=(0,) if real_time.is_judged() else (0, 1))
        check_survived(stage.desk, said)
        drill = json.loads((stage.desk / "home.secrets/history.jsonl").read_text().splitlines()[-1])
        assert drill["service"]["name"] == f"{folder.name}-server"
        stage.until(lambda: len(read_starts(stage, folder.name)) > 1, "the app has started again, with its data")
        check_looking(stage, folder.name, inbox)


def check_looking(stage, app, inbox):
    """The owner wants the password back, and later makes a mistake. Neither keeps them from looking."""
    inventory = stage.desk / "home.toml"
    text = inventory.read_text()
    inventory.write_text(text.replace("sudo_password = false", "sudo_password = true"))
    # A second request for the password would get no answer, and fail the test.
    password = [(PROMPT, PASSWORD)]
    type_line(stage, "up", "--yes", answers=password)
    type_line(stage, "backup", answers=password)
    received = len(inbox.titles)
    type_line(stage, "notify", "add", f"--server={inbox.url}", "--yes", answers=password)
    assert len(inbox.titles) > received
    for line in ("sudo -n true", f"sudo -n {INSPECT} edit", f"sudo -n {INSPECT} backup --here --json"):
        assert "│ refused" in type_line(stage, "run", "--limit", "pi1", "--", f"{line} || echo refused")
    type_line(stage, "doctor", "--report", answers=[(YES, "y")], codes=(0, 1, 2))
    [report] = [file.read_text() for file in stage.desk.glob("picluster-report-*.txt")]
    assert all(
        words in report for words in ("## Conditions", "of memory", " took address=", "picluster.service job_type=start")
    )
    assert SECRET not in report
    type_line(stage, "services", "rollback", app, "--dry-run", codes=(2,))  # the app has had no update
    assert "pi3" in type_line(stage, "system-update", "--dry-run", codes=(0, 2))  # the lab's sources may be out of reach
    inventory.write_text(inventory.read_text() + '[sites."photos.home"]\nservise = "x"\n')
    assert any(service["versions"] for service in read_json(stage, "backup", "--list")["services"])
    assert any(volumes[app]["open"] for volumes in read_json(stage, "volumes").values() if app in volumes)
    assert "a new start" in type_line(stage, "logs", app)  # the container's own line
    assert "ntfy" in type_line(stage, "notify")
    assert "servise" in type_line(stage, "services", "--wait", "30", codes=(0, 1))
    type_line(stage, "doctor", codes=(0, 1, 2))
