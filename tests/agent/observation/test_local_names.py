"""The agent has its beacon announce the names in `.local`, and tells all which ones other devices have."""

import pytest

from picluster.core.frozen import replace
from picluster.core.model.messages import DataReports
from picluster.failover.wire.fragments import split_into_fragments
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.signs import Signs
from picluster.monitoring.web.routes import Routes
from picluster.provision.facts import Facts
from picluster.sites.checks import check_site_names
from tests.agent.support.workbench import Bench

WIKI = """
[addresses.wiki]
address = "10.77.0.60"
[services.wiki]
unit = "wiki.service"
address = "wiki"
ports = ["3000"]
"""
TAKEN = (("wiki.local", "10.77.0.20"),)


def list_owners(bench):
    return [(local.name, local.taken_by) for local in bench.agent.build_snapshot("").local_names if local.taken_by]


def test_a_taken_name_reaches_peers_snapshots_and_doctor_and_is_no_fault():
    bench = Bench(WIKI).holding()
    beacon, peer = bench.agent.ports.beacon, bench.puppets["pi2"]
    assert beacon.names["wiki.local"] == "10.77.0.60"
    health = bench.agent.build_snapshot("").health
    for taken in (TAKEN, ()):
        beacon.taken = taken
        bench.run(500)
        assert peer.messenger.links["pi1"].data.taken_names == tuple(list_owners(bench)) == taken
    for fragment in split_into_fragments(DataReports(taken_names=TAKEN)):
        peer.say(fragment)
    bench.run(500)
    snapshot = bench.agent.build_snapshot("")
    assert (tuple(list_owners(bench)), snapshot.health) == (TAKEN, health)
    evidence = Evidence([ExaminedNode("pi1", Facts(), Signs(), snapshot)])
    assert [finding.seen for finding in check_site_names(evidence)][1:] == [
        "wiki.local does not open wiki, because the device at 10.77.0.20 has that name"
    ]


def test_the_status_page_links_to_local_names_only_for_a_visitor_who_has_used_one():
    bench = Bench(WIKI).holding()
    routes = Routes("pi1", lambda: bench.agent.build_snapshot(""), lambda: 0.0)
    assert 'href="http://wiki.local:3000/"' in routes.page_by_name("home.local:7654", "/now?1").text
    assert routes.page_by_name("10.77.0.11:7654", "/") is None
    assert 'href="http://10.77.0.60:3000/"' in routes.page("/").text


@pytest.mark.parametrize(
    ("epochs", "owner", "is_kept"),
    [
        ({"pi2": 2}, "10.77.0.60", False),
        ({"pi2": 1, "pi3": 1}, "10.77.0.60", False),
        ({"pi2": 1}, "10.77.0.60", True),
        ({"pi2": 0, "pi3": 0}, "10.77.0.60", True),
        ({"pi2": 2, "pi3": 2}, "10.77.0.20", True),
    ],
    ids=["a later epoch", "a majority", "a minority", "an outdated majority", "another device"],
)
def test_an_outdated_node_gives_up_a_name_that_the_others_leave_to_it(epochs, owner, is_kept):
    bench = Bench(WIKI).ready()
    for name, epoch in epochs.items():
        bench.puppets[name].state = replace(bench.puppets[name].state, epoch=epoch)
    bench.run(200)
    for taken in ((("wiki.local", owner),), ()):
        for name in epochs:
            bench.puppets[name].say(DataReports(taken_names=taken))
        bench.run(100)
        assert ("wiki.local" in bench.beacon.names, "bench.local" in bench.beacon.names) == (is_kept, True)
    bench.agent.reconfigure(bench.settings)
    bench.run(500)
    assert "wiki.local" in bench.beacon.names
