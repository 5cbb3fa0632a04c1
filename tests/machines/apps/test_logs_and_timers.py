"""An app's log and its scheduled commands follow it from Debian 13 to Debian 12, and outlast a power cut.

Not covered under real systemd: runs that overlap or are interrupted, and an older node that logs to the journal.
"""

import re
import time
from contextlib import ExitStack

from picluster.lab.booted.hardware import Hardware
from picluster.runtime.places import log_path
from tests.household.phone import COMPUTER
from tests.machines.reports import ON_NODE
from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry
from tests.notifications.receiver import receiving

COMPOSE = f"""services:
  prepare:
    image: 127.0.0.1:{PORT}/plain:1
    command: [sh, -c, "sleep 3; echo all is prepared"]
  web:
    image: 127.0.0.1:{PORT}/plain:1
    restart: always
    ports: ["8080:8080"]
    environment: [COLOUR=red]
    depends_on: {{prepare: {{condition: service_completed_successfully}}}}
    command: [sh, -c, "echo web begins; serve 8080; exec idle"]
  chatty:
    image: 127.0.0.1:{PORT}/plain:1
    restart: always
    logging: {{options: {{max-size: 1m}}}}
"""
APP = '[apps.cloud]\ncompose = "cloud"\naddress = "10.77.0.110"\nnodes = ["pi1", "pi2"]\n'
TIMERS = """
[apps.cloud.timers.tick]
schedule = "* * * * *"
service = "web"
user = "33"
workdir = "/tmp"
command = ["sh", "-c", "echo tick $(date +%H:%M) $(busybox id -u) $PWD $COLOUR; grep ^0 /proc/self/cgroup /proc/1/cgroup"]

[apps.cloud.timers.tidy]
schedule = "* * * * *"
service = "web"
time_zone = "Asia/Kathmandu"
timeout_s = 5
command = ["sh", "-c", "echo private words; sleep 777 & wait"]
"""
CHATTER = """awk 'BEGIN { for (n = 1; n <= 40000; n++) print "chatter", n }'"""
TWO_TURNS_S = 200.0


class Story:
    def __init__(self, stage, phone):
        self.stage = stage
        self.phone = phone
        self.failures = []
        self.inventory = stage.desk / "home.toml"
        self.without_timers = self.inventory.read_text() + APP

    def expect(self, is_true, what, evidence=""):
        if not is_true:
            self.failures.append(f"{what}\n{evidence}")

    def wait(self, condition, what):
        self.stage.until(lambda: condition() or time.sleep(0.5), what, TWO_TURNS_S)

    def apply(self, timers):
        self.inventory.write_text(self.without_timers + timers)
        self.stage.picluster("up", "--yes", most_s=500.0)

    def read_file(self, node, part="web"):
        file = self.stage.pi(node).host_path_of(log_path(f"cloud-{part}"))
        return file.read_text() if file.exists() else ""

    def on_node(self, node, *words):
        return self.stage.pi(node).run("sh", "-c", 'cd /root; "$@" 2>&1', "-", *words, check=False)

    def print_in(self, node, part, line):
        self.stage.pi(node).run(ON_NODE, "exec", "-T", f"cloud/{part}", "sh", "-c", f"{line} >/proc/1/fd/1")

    def logs(self, *words):
        return self.stage.picluster("logs", *words).text

    def has_rung(self, *, is_resolved):
        messages = (request.content for request in self.phone.requests if request.method == "POST")
        return any("timer:cloud.tidy" in message["about"] and message["resolved"] is is_resolved for message in messages)

    def list_invocations(self):
        return self.on_node(
            "pi2", "systemctl", "show", "--property=InvocationID", "container-cloud-web", "container-cloud-chatty"
        )

    def install(self):
        (self.stage.desk / "cloud").mkdir()
        (self.stage.desk / "cloud/compose.yml").write_text(COMPOSE)
        self.apply(TIMERS)
        (self.stage.desk / "webhook").write_text(f"{self.phone.url}/messages\n")
        self.stage.picluster("notify", "add", "webhook", "--secret-file=webhook", "--yes", most_s=200.0)
        if not any("pi1" in view.runs_on for view in self.stage.settled("cloud-web").services):
            self.stage.picluster("move", "cloud", "--to", "pi1")

    def chatter(self):
        self.print_in("pi1", "web", "echo an important line")
        self.print_in("pi1", "chatty", CHATTER)
        text = self.on_node("pi1", ON_NODE, "logs", "cloud/web")
        self.expect("an important line" in text, "logs works on the app's node", text)
        text = self.on_node("pi2", ON_NODE, "exec", "cloud", "date")
        self.expect("docs timers" in text, "exec names the way on another node", text)
        self.wait(lambda: self.read_file("pi1", "chatty").startswith("#"), "the log is trimmed")
        text = self.logs("cloud/chatty", "--tail", "all")
        self.expect("picluster docs logs" in text and "chatter 40000" in text, "logs tells of dropped lines", text[:500])
        journal = self.on_node("pi1", "journalctl", "--output=cat")
        trimmer = self.on_node("pi1", "systemctl", "show", "--value", "--property=Description", "picluster-logs")
        self.expect("chatter 9" not in journal and trimmer not in journal, "the journal is spared")

    def fail(self):
        self.wait(lambda: self.has_rung(is_resolved=False), "the phone rings")
        self.wait(lambda: "timeout_s" in self.read_file("pi1") and "/proc/1/" in self.read_file("pi1"), "both have run")
        self.wait(lambda: "sleep 777" not in self.on_node("pi1", ON_NODE, "exec", "cloud", "busybox", "ps"), "it is killed")

    def take_over(self):
        self.print_in("pi1", "web", "printf 'last words'")
        self.wait(lambda: "last words" in self.read_file("pi1"), "the line is written")
        self.stage.pi("pi1").run("sync", log_path("cloud-web"))  # a cut may lose the last 30 s
        self.stage.until(lambda: time.time() % 60 > 57, "the commands are nearly due", TWO_TURNS_S)
        self.stage.world.cut("pi1")
        runs = self.read_file("pi2").count("/proc/1/")
        self.wait(lambda: self.read_file("pi2").count("/proc/1/") > runs, "the successor runs the command")
        self.print_in("pi2", "web", "echo after the takeover")
        text = self.logs("cloud/web")
        self.expect("pi1" in text and "after the takeover" in text, "logs names the missing Pi", text)
        self.stage.world.plug("pi1")
        self.stage.world.wait_for_ssh("pi1")
        self.stage.settled("cloud-web", most_s=TWO_TURNS_S)

    def edit(self):
        invocations = self.list_invocations()
        (self.stage.desk / "cloud/compose.yml").write_text(COMPOSE.replace("1m", "2m"))
        self.apply(TIMERS.replace("sleep 777 & wait", "true").replace("Asia/Kathmandu", "UTC"))
        with self.stage.begun("logs", "cloud/web", "--follow") as follower:
            self.expect(self.stage.says(follower, "after the takeover"), "a follower gets the past")
            self.print_in("pi2", "web", "echo a new line")
            self.expect(self.stage.says(follower, "a new line"), "a follower gets new lines")
        self.wait(lambda: not self.on_node("pi1", "sh", "-c", "grep -sx journalctl /proc/*/comm"), "the reader ends")
        self.wait(lambda: self.has_rung(is_resolved=True), "the phone rings")
        self.apply("")
        self.expect(self.list_invocations() == invocations, "the edits restart no container")
        for node in ("pi1", "pi2"):
            left = self.on_node(node, "find", "/etc/systemd", "/var/lib/picluster/timers", "-name", "*cloud.ti*")
            left += self.on_node(node, "systemctl", "list-units", "--no-legend", "picluster-timer-*")
            self.expect("cloud.ti" not in left, "removed timers leave nothing", left)

    def read_the_record(self):
        self.stage.picluster("services", "stop", "cloud")
        text = self.logs("cloud/web", "--tail", "all")
        print(text)
        order = r"pi1 [^\n]*an important line.*last words.*pi2 [^\n]*after the takeover"
        self.expect(re.search(order, text, re.DOTALL), "the Pis are merged by time")
        first, second = (set(re.findall(rf"{node} .*:tick\]: tick (\S+) 33 /tmp red", text)) for node in ("pi1", "pi2"))
        self.expect(first and second and first.isdisjoint(second), "it runs as it was written, and on one Pi in a minute")
        groups = [re.findall(rf"/proc/{process}/cgroup:(\S+)", text) for process in ("self", "1")]
        self.expect(groups[0] == groups[1] != [], "it is paused and limited with its container")
        text = self.logs("cloud/prepare")
        starts = sum(self.read_file(node, "prepare").count("prepared") for node in ("pi1", "pi2"))
        self.expect(text.count("all is prepared") == starts >= 2, "a container that ends has each line once", text)
        for node in ("pi1", "pi2"):
            self.expect(self.read_file(node, "prepare")[:26] < self.read_file(node)[:26], f"web has waited on {node}")


@fresh(3, powered=False, prepared=True, hardware=Hardware(releases={"pi2": 12}), most_s=1_200.0)
def test_logs_and_timed_commands_follow_their_app(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    with serving(registry(), stage.world.controller), ExitStack() as stack:
        with stage.world.controller.enter():
            story = Story(stage, stack.enter_context(receiving(COMPUTER)))
        try:
            for chapter in (story.install, story.chatter, story.fail, story.take_over, story.edit, story.read_the_record):
                print(time.strftime("%H:%M:%S"), chapter.__name__, flush=True)
                chapter()
        finally:
            print(story.phone.titles, *story.failures, sep="\n")
            for node in stage.world.powered:
                journal = story.on_node(
                    node, "journalctl", "--unit=picluster-timer-*", "--unit=picluster-logs", "--lines=40"
                )
                print(node, story.read_file(node), journal, sep="\n", flush=True)
    assert not story.failures, "\n".join(story.failures)
