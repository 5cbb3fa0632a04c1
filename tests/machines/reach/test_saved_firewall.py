"""An owner saves the rules of Pis that run apps, on both releases of Debian."""

import re

from picluster.lab.booted.hardware import Hardware
from tests.machines.moves.reports import fetch_json, list_problems
from tests.machines.reach.clients import fetch_status, gets_page
from tests.machines.reach.home import HOME_NETWORK, HOUSE, WIKI, home_of
from tests.machines.support.fresh import WEB, fresh

FILE = "/etc/nftables.conf"
OWN_RULE = "table inet own { chain input { type filter hook input priority 0; tcp dport 2323 drop; }; }"
GUARDED_SITE = f'[sites."house.home"]\nservice = "house"\nport = 8090\nallow = ["{HOME_NETWORK}"]\n'
PATIENCE_S = 150.0


def until_apps_answer(home):
    home.stage.until(lambda: gets_page(home.device, WIKI, 8080), "the wiki answers", PATIENCE_S)
    home.stage.until(lambda: gets_page(home.device, WEB, 80, "house.home"), "the site answers", PATIENCE_S)
    assert fetch_status(home.device, HOUSE, 8090) == 0


def run_wiki_on(home, name):
    def is_there():
        home.stage.picluster("move", "wiki", "--to", name, code=None)
        return home.find_holder("wiki") == name

    home.stage.until(lambda: home.find_holder("wiki") == name or is_there(), f"the wiki runs on {name}", PATIENCE_S)
    until_apps_answer(home)


def saved_rules_load_beside_the_agent(home, name):
    run_wiki_on(home, name)
    home.run(name, f"nft '{OWN_RULE}'; systemctl enable nftables; nft list ruleset >{FILE}; systemctl restart nftables")
    until_apps_answer(home)
    home.run(name, f"echo flush ruleset >{FILE}; nft list ruleset >>{FILE}")
    home.stage.until(lambda: home.run(name, f"nft -f {FILE} && echo loaded", check=False), "nft loads the file")
    until_apps_answer(home)
    home.run(name, f"systemctl stop picluster-saved-rules.path; nft list ruleset >{FILE}; sync {FILE}")
    assert re.search(r"(?m)^\t.*cgroupv2", home.run(name, f"cat {FILE}"))


def saved_rules_load_at_boot(home, names):
    home.stage.world.cut_all()
    home.stage.world.boot_all()
    until_apps_answer(home)
    for name in names:
        assert "2323" in home.run(name, "systemctl is-active nftables; nft list table inet own")
        assert "ordering cycle" not in home.run(name, "journalctl --boot")
        run_wiki_on(home, name)


@fresh(3, powered=False, prepared=True, hardware=Hardware(releases={"pi2": 12}), most_s=900.0)
def test_a_saved_firewall_loads_again_and_the_apps_go_on(stage):
    with home_of(stage) as home:
        home.inventory.write_text(home.inventory.read_text() + GUARDED_SITE)
        home.install("wiki", "house")
        for name in ("pi1", "pi2"):
            saved_rules_load_beside_the_agent(home, name)
        saved_rules_load_at_boot(home, ("pi2", "pi1"))
        home.run("pi1", f"echo mistake >>{FILE}; ! systemctl restart nftables")
        problems = list_problems(fetch_json(stage, "doctor"), "firewall")
        assert ("pi1", "bad") in [(one["node"], one["verdict"]) for one in problems if "nftables.service" in one["seen"]]
        for name in stage.names:  # Pis without a fixed address are admitted to the guarded port by this list
            assert len(home.run(name, "cat /var/lib/picluster-history/node-addresses").split()) >= 2
