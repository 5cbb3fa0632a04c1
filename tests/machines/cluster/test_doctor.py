"""`picluster doctor` on Pis that really boot: what is broken in earnest is found, from the controller and on a Pi alone."""

from __future__ import annotations

import json
import re
from typing import Any

from picluster.core.system.network.links import Links
from tests.machines.support.founded import founded
from tests.machines.support.fresh import WEB, FreshStage

CLOSED = (
    "add table inet closed; add chain inet closed incoming { type filter hook input priority 0; }; "
    "add rule inet closed incoming udp dport 7654 drop"
)
"""A firewall that keeps the agents' datagrams out."""
BROKEN = {"firewall", "disk space", "one machine for each address", "epoch", "inventory", "agent"}
"""The checks by which it shows."""


def troubles(said: str) -> dict[str, dict[str, Any]]:
    """What is not well, by check; of several nodes the last."""
    findings = json.loads(said[said.index("{") : said.rindex("}") + 1])["findings"]
    return {one["check"]: one for one in findings if one["verdict"] in {"bad", "warning"}}


@founded("pi1", "pi2", "pi3")
def test_what_is_broken_is_found(stage: FreshStage) -> None:
    well = troubles(stage.picluster("doctor", "--json", code=1).text)
    assert "secrets copied" not in well, "the cluster is new"
    assert well.keys().isdisjoint(BROKEN), well

    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text().replace("[cluster]\n", "[cluster]\nepoch = 2\n"))
    stage.pi("pi2").run("nft", CLOSED)
    with Links(stage.world.controller) as links, stage.full("pi3"):
        links.add_address("eth0", f"{WEB}/32")
        stage.until(lambda: {stage.world.status("pi2")[name] for name in ("pi1", "pi3")} == {"silent"}, "pi2 hears nobody")
        found = troubles(stage.picluster("doctor", "--json", code=2).text)
    assert "pi1 and pi3" in found["firewall"]["seen"]
    assert (found["firewall"]["node"], found["disk space"]["node"]) == ("pi2", "pi3")
    assert re.search(rf"(\w\w:){{5}}\w\w.*{WEB}", found["one machine for each address"]["seen"]), "the stranger's MAC"
    assert re.findall(r"\b\d+\b", found["epoch"]["seen"]) == ["1", "2"]

    pi3 = stage.pi("pi3")
    pi3.run("systemctl", "stop", "picluster")
    pi3.run("rm", "-r", "/etc/picluster")
    with stage.unplugged("pi3"):
        alone = troubles(pi3.run("picluster", "doctor", "--json", check=False))
    assert "inactive" in alone["agent"]["seen"]
    assert alone["mDNS"]["verdict"] == "warning"
