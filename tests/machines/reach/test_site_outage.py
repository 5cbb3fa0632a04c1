"""A site that its visitors cannot open is down, although all its units run."""

import http.client
import json
from contextlib import ExitStack, closing

from tests.machines.support.founded import founded
from tests.machines.support.fresh import WEB, holding
from tests.notifications.receiver import receiving

MORE = """
[services.late]
unit = "late.service"
run = "everywhere"
files = { "/etc/systemd/system/late.service" = "late.service" }
[sites."late.home"]
service = "late"
port = 8123
[sites."printer.home"]
to = "10.77.0.4:9"
"""
LATE = (
    "[Service]\nExecStart=/bin/sh -c 'while [ -e /run/late ]; do sleep 1; done; exec python3 -m http.server 8123 -d /srv'\n"
)
BLOCK = """
add table inet outage
add chain inet outage out { type filter hook output priority 0; }
add rule inet outage out meta skuid haproxy tcp dport 7651 reject with tcp reset
"""


def fetch_status(stage, port, path):
    with stage.world.controller.enter(), closing(http.client.HTTPConnection(WEB, port, timeout=10)) as connection:
        try:
            connection.request("GET", path)
            return connection.getresponse().status
        except OSError:
            return None


def read_status(stage, code=None):
    return json.loads(stage.picluster("status", "--json", code=code).text)


def list_reports(stage, service):
    [view] = [view for view in read_status(stage)["cluster"]["services"] if view["name"] == service]
    return view["nodes"]


def list_reason_codes(stage, service):
    return [reason["code"] for report in list_reports(stage, service) for reason in report["reasons"]]


@founded("pi1", "pi2", "pi3", most_s=900.0)
def test_a_site_without_a_backend_is_down_and_the_owner_hears_of_it_once(stage):
    with ExitStack() as stack:
        with stage.world.controller.enter():
            inbox = stack.enter_context(receiving("10.77.0.4"))

        def list_messages():
            return [(request.content["about"], request.content["resolved"]) for request in inbox.requests]

        stage.picluster("services", "add", "hello", "--yes")
        inventory = stage.desk / "home.toml"
        inventory.write_text(inventory.read_text() + MORE)
        (stage.desk / "late.service").write_text(LATE)
        (stage.desk / "hook").write_text(f"{inbox.url}/hook\n")
        stage.picluster("notify", "add", "webhook", "--secret-file=hook", "--no-up")
        stage.picluster("up", "--yes", most_s=400.0)
        stage.until(lambda: fetch_status(stage, 80, "/name") == 200, "the site answers")

        # The executor looks every two seconds, so it can miss a restart that it has not ordered.
        stage.pi("pi2").run("sh", "-ec", "touch /run/late; systemctl stop late")
        stage.until(lambda: any(one["state"] == "stopped" for one in list_reports(stage, "late")), "the stop is seen")
        stage.pi("pi2").run("systemctl", "start", "late")
        stage.until(lambda: "port-pending" in list_reason_codes(stage, "late"), "it starts until the site's port answers")
        stage.pi("pi2").run("rm", "/run/late")
        stage.until(lambda: not list_reason_codes(stage, "late"), "it runs")
        stage.until(lambda: read_status(stage)["health"] == "healthy", "the printer that is off is no fault")

        for name in stage.names:
            stage.pi(name).run("nft", BLOCK)
        stage.until(lambda: fetch_status(stage, 7654, "/health") == 503, "/health fails", 90.0)
        assert fetch_status(stage, 80, "/name") == 503
        status = read_status(stage, code=2)
        assert [(one["kind"], one["subject"]) for one in status["conditions"] if one["severity"] == "bad"] == [
            ("site-down", "hello")
        ]
        print(stage.picluster("status", code=2).text, stage.picluster("ps", code=1).text, sep="\n")
        stage.until(lambda: (["service:hello"], False) in list_messages(), "the owner is told", 90.0)

        successor = next(name for name in stage.names if name != holding(stage))
        stage.picluster("move", "web", "--to", successor)
        assert read_status(stage, code=2)["health"] == "down"

        for name in stage.names:
            stage.pi(name).run("nft", "delete table inet outage")
        stage.until(lambda: fetch_status(stage, 7654, "/health") == 200, "/health passes")
        assert fetch_status(stage, 80, "/name") == 200
        stage.until(lambda: (["service:hello"], True) in list_messages(), "the all-clear arrives", 90.0)
        # A sender that dies before the others know of its message is followed by a repetition.
        stage.until(lambda: stage.picluster("notify", code=None).code == 0, "no Pi has a message queued")

        stage.world.cut(successor)
        stage.until(lambda: ([f"node:{successor}"], False) in list_messages(), "a failover is told", 90.0)
        assert read_status(stage, code=1)["health"] == "degraded"
        print(*(request.content for request in inbox.requests), sep="\n")
        assert [resolved for about, resolved in list_messages() if "service:hello" in about] == [False, True]
