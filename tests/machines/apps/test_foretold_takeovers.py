"""The real takeover judges the rehearsal: all apps of a table are rehearsed, and then their Pi loses its power."""

import shlex
import time
import urllib.request
from contextlib import suppress

from picluster.agent.system.control import fetch_local_status
from picluster.core.conditions.rehearsals import judge_takeover_rehearsal
from picluster.errors import ControlError
from tests.docker_judge import images
from tests.machines.apps.successors import ORDERS, PROGRAMS, ROWS
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.apps.test_rehearsed_takeovers import APP, traces
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import Images, serving

NUMBERS = {row.name: number for number, row in enumerate(ROWS, 61)}
STEADY_S = 12
DELAY_REHEARSALS = """mkdir /etc/systemd/system/picluster-rehearser.service.d; cd /etc/systemd/system/picluster-rehearser.*.d
printf '[Service]\\nExecStartPre=sh -c "until [ -e /run/differs ]; do sleep 1; done"\\n' >delay.conf"""


class Table:
    """Plays all rows together, and collects those that are wrong."""

    def __init__(self, stage):
        self.stage = stage
        self.wrong = []

    def run(self, node, line):
        return self.stage.pi(node).run("sh", "-ec", line)

    def until_each(self, what, rows, holds, most_s):
        """Wait until `holds(row, parts)` has been true for each row."""
        began_s = time.monotonic()
        waiting = list(rows)
        parts = {}
        while waiting and time.monotonic() < began_s + most_s:
            with suppress(ControlError):
                views = fetch_local_status(self.stage.world.run_dir("pi3")).cluster.services
                parts = {row.name: [view for view in views if view.app == row.name] for row in waiting}
                for row in [row for row in waiting if parts[row.name] and holds(row, parts[row.name])]:
                    print(f"{row.name} {what} after {time.monotonic() - began_s:.0f} s", flush=True)
                    waiting.remove(row)
            self.stage.world.handle_shutdowns()
            time.sleep(2)
        for row in waiting:
            reports = [(report.node, report.state.value, report.note) for part in parts[row.name] for report in part.nodes]
            self.wrong.append(f"{row.name} never {what}: {reports}")
            self.print_journals(row)

    def print_journals(self, row):
        for node in sorted({"pi1", "pi2"} & set(self.stage.world.powered)):
            line = f"journalctl --boot --no-hostname | grep -w -e {row.name} | grep -v ' podman' | cut -c 8-260 | tail -n 20"
            print(f"{row.name} on {node}:\n{self.run(node, line)}", flush=True)

    def works_on(self, node, row, parts):
        if not all(node in part.runs_on and part.report_of(node).for_s >= STEADY_S for part in parts):
            return False
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        url = f"http://10.77.0.{NUMBERS[row.name]}:{row.port}/name"
        with self.stage.world.controller.enter(), suppress(OSError), opener.open(url, timeout=2) as answer:
            return answer.read().decode().strip() == row.name
        return False

    def works_at_home(self, row, parts):
        return self.works_on("pi1", row, parts)

    def has_verdict(self, row, parts):
        verdict = judge_takeover_rehearsal(parts[0], "pi2")
        if verdict.proof.value == "pending":
            return False
        print(f"{row.name}: {verdict.text}")
        if verdict.proof.value != row.proof or row.says not in verdict.text:
            self.wrong.append(f"{row.name} should be {row.proof}: {verdict.text}")
            self.print_journals(row)
        return True

    def ends_as_meant(self, row, parts):
        if row.works:
            return self.works_on("pi2", row, parts)
        return any((report := part.report_of("pi2")) and report.state.is_trouble for part in parts)

    def list_orders(self):
        received = self.run("pi2", "cat /run/orders /run/lamps/file 2>/dev/null || :")
        return tuple(order for order in ORDERS if order in received)

    def expect(self, what, actual, expected):
        if actual != expected:
            self.wrong.append(f"{what}: {actual!r}")


def install(table):
    stage = table.stage
    owner, inventory, text = begin(stage)
    for row in ROWS:
        (stage.desk / row.name).mkdir()
        (stage.desk / row.name / "compose.yml").write_text(row.format_compose())
        text += APP.format(row.name, NUMBERS[row.name]).replace('"4 s"', '"10 s"') + row.keys
    for node in ("pi1", "pi2"):
        stage.world.wait_for_ssh(node)
        for path, program in PROGRAMS.items():
            table.run(node, f"printf %s {shlex.quote(program)} >{path}")
        table.run(node, "\n".join(row.on_both for row in ROWS))
    table.run("pi2", DELAY_REHEARSALS)
    owner.asks("up --yes", 0)
    owner.asks("standby pi2", 0)  # an app without any data may begin on whichever Pi is ready first
    inventory.write_text(text)
    owner.asks("up --yes --no-rehearsal")
    owner.asks("active pi2", 0)
    table.until_each("works", ROWS, table.works_at_home, 120)
    return owner


def undo_a_setting(table, owner):
    """A setting of one container breaks the other. It stays in the inventory, while a takeover starts the earlier one."""
    compose = table.stage.desk / "undone/compose.yml"
    compose.write_text(compose.read_text().replace('"good"', '"bad"'))
    owner.asks("up undone --yes", 1)
    table.expect("the setting was undone", "MOOD=good" in table.run("pi1", "podman inspect undone-side"), expected=True)
    table.until_each("works again", [row for row in ROWS if row.name == "undone"], table.works_at_home, 60)


@fresh(3, powered=False, prepared=True, most_s=2_400.0)
def test_each_verdict_foretells_its_takeover_and_what_failed_returns_to_its_pi(stage):
    table = Table(stage)
    registry = Images()
    registry.put("plain:1", images.layer(), images.configuration("plain"))
    with serving(registry, stage.world.controller):
        undo_a_setting(table, install(table))
    table.run("pi2", "\n".join([*(row.on_successor for row in ROWS), "touch /run/differs"]))
    table.until_each("has a verdict", ROWS, table.has_verdict, 900)
    table.expect("orders of the rehearsal", table.list_orders(), ())
    stage.until(lambda: not traces(stage.pi("pi2")), "nothing is left of the rehearsals", 120.0)

    stage.world.cut("pi1")
    table.until_each("ends its takeover as meant", ROWS, table.ends_as_meant, 240)
    table.expect("orders of the real app", table.list_orders(), ORDERS)

    stage.world.plug("pi1")
    stage.world.wait_for_ssh("pi1")
    table.run("pi1", "\n".join(row.on_both for row in ROWS if "shares" in row.keys or "mknod" in row.on_both))
    table.until_each("is back", [row for row in ROWS if not row.works], table.works_at_home, 240)
    assert not table.wrong, "\n".join(table.wrong)
