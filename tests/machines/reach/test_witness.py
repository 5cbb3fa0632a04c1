"""A ✓ means that a client gets through, and a Pi that was off serves no site with an outdated guard."""

import json
import time

from tests.machines.moves.reports import fetch_json, list_problems
from tests.machines.reach.clients import fetch_status, gets_page
from tests.machines.reach.home import HOME_NETWORK, WIKI, _systems, home_of  # noqa: F401
from tests.machines.support.fresh import WEB, fresh

NO_FORWARDING = "nft 'table inet own { chain forward { type filter hook forward priority 0; policy drop; }; }'"
PATIENCE_S = 90.0


def until_reported(home, line, is_expected, what):
    def is_reported():
        time.sleep(1)
        return is_expected(fetch_json(home.stage, *line.split()))

    try:
        home.stage.until(is_reported, what, PATIENCE_S)
    finally:
        said = home.owner.asks(line)
    return said


def is_unreachable(entry):
    return "unreachable" in (reason["code"] for reason in entry["reasons"])


def list_doubted_successors(status):
    doubts = (condition for condition in status["conditions"] if condition["kind"] == "successor-doubted")
    return [node for condition in doubts if is_unreachable(condition) for node in condition["nodes"]]


def until_wiki_answers(home):
    home.stage.until(lambda: gets_page(home.device, WIKI, 8080), "the wiki answers", PATIENCE_S)


def knocks_are_not_noticed(home):
    home.move("wiki", "pi2")
    time.sleep(20)
    counters = home.run("pi2", "podman exec wiki busybox grep ^Tcp: /proc/net/snmp").splitlines()
    tcp = dict(zip(*(line.split() for line in counters), strict=True))
    log = home.stage.picluster("logs", "wiki").text
    assert int(tcp["InSegs"]), "nobody has knocked"
    assert "10.77.0.1" not in log, log


def a_pi_repairs_its_rules(home):
    home.turn_ufw_on("pi2")
    until_wiki_answers(home)
    container = home.run("pi2", "podman ps --quiet --filter=name=wiki")
    home.run("pi2", "systemctl stop picluster-firewall.path picluster-firewall.service")  # it would be too quick
    home.run("pi2", "iptables -D FORWARD -i podman+ -j ACCEPT; iptables -D FORWARD -o podman+ -j ACCEPT")
    assert not gets_page(home.device, WIKI, 8080)
    home.run("pi2", "systemctl start picluster-firewall.path")
    until_wiki_answers(home)
    home.run("pi3", "ip link delete podman-decoy")  # only the probes of the others show that
    home.stage.until(lambda: "podman-decoy" in home.run("pi3", "ls /sys/class/net"), "the decoy is back", PATIENCE_S)
    home.stage.settled("wiki")
    assert home.run("pi2", "podman ps --quiet --filter=name=wiki") == container


def a_closed_pi_is_a_doubted_successor(home):
    def blames_pi1(diagnosis):
        problems = list_problems(diagnosis, "clients")
        return [(one["node"], one["verdict"], "wiki" in one["seen"]) for one in problems] == [("pi1", "bad", True)]

    home.run("pi1", NO_FORWARDING)
    until_reported(home, "doctor", blames_pi1, "doctor finds the firewall")
    home.run("pi3", NO_FORWARDING)
    until_reported(home, "status", list_doubted_successors, "the successor is doubted")
    home.run("pi3", "nft delete table inet own")
    until_reported(home, "status", lambda status: not list_doubted_successors(status), "the doubt ends")
    until_reported(home, "ps wiki", lambda services: services[0]["takeover"]["successor"] == "pi3", "pi3 is next")


def an_app_that_nobody_reaches_moves(home):
    home.run("pi2", NO_FORWARDING)
    began_s = time.monotonic()
    until_wiki_answers(home)
    print(f"== the app has moved in {time.monotonic() - began_s:.0f} s", flush=True)
    assert home.find_holder("wiki") == "pi3"
    lines = home.stage.picluster("events", "--json", "--since", "10m").text.splitlines()
    events = [json.loads(line) for line in lines if line.startswith("{")]
    assert ("pi2", "service-down", "unwell") in {(event["told_by"], event["kind"], event["reason"]) for event in events}


def the_last_pi_has_no_check_mark(home):
    def is_unwell(services):
        return any(report["state"] == "unwell" and is_unreachable(report) for report in services[0]["nodes"])

    home.run("pi3", NO_FORWARDING)
    said = until_reported(home, "ps wiki", is_unwell, "the blocked app is unhealthy")
    assert "✓ wiki" not in said
    for name in ("pi1", "pi2", "pi3"):
        home.run(name, "nft delete table inet own")
    until_wiki_answers(home)
    home.stage.until(lambda: "✓ wiki" in home.stage.picluster("ps", "wiki", code=None).text, "it is well", PATIENCE_S)


def a_pi_that_was_off_serves_no_old_guard(home):
    stage = home.stage
    address = stage.world.address("pi3")
    assert gets_page(home.device, address, 80, "printer.home")
    stage.world.cut("pi3")
    home.inventory.write_text(home.inventory.read_text().replace(HOME_NETWORK, "10.77.0.200"))
    home.owner.asks("up --yes")
    assert fetch_status(home.device, WEB, 80, "printer.home") == 403
    stage.world.plug("pi3")
    end_s = time.monotonic() + 30
    while time.monotonic() < end_s:
        assert not gets_page(home.device, address, 80, "printer.home"), "pi3 serves the site with its old guard"
        time.sleep(0.05)
    until_reported(home, "status", lambda status: "guards-unconfirmed" in json.dumps(status), "status says why")
    home.owner.asks("up --yes", 0)
    stage.until(lambda: fetch_status(home.device, address, 80, "printer.home") == 403, "pi3 has the new guard")
    stage.world.cut_all()
    began_s = time.monotonic()
    stage.world.boot_all()
    stage.until(lambda: fetch_status(home.device, WEB, 80, "printer.home") == 403, "the door is back", PATIENCE_S)
    print(f"== the door is back {time.monotonic() - began_s:.0f} s after a blackout", flush=True)


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_other_pis_witness_the_way_of_a_client_and_no_old_guard_is_served(stage):
    with home_of(stage) as home:
        home.install("wiki")
        knocks_are_not_noticed(home)
        a_pi_repairs_its_rules(home)
        a_closed_pi_is_a_doubted_successor(home)
        an_app_that_nobody_reaches_moves(home)
        the_last_pi_has_no_check_mark(home)
        a_pi_that_was_off_serves_no_old_guard(home)
