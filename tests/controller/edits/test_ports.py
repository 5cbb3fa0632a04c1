"""What `up` says and refuses when ports close or open without the owner asking for it."""

import pytest

from picluster.controller.edits.findings import RefusalCode
from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.verdict import judge_edit
from picluster.inventory.loader import load_for_nodes
from picluster.inventory.stored import load_installed
from tests.apps.compose.folder import HOME

APP = '[apps.wiki]\ncompose = "wiki.yml"\naddress = "192.168.1.61"\n'
SITE = '[addresses.web]\naddress = "192.168.1.60"\n[sites."wiki.home"]\nservice = "wiki"\nport = 8080\n'
OLD = 'old_address = "192.168.1.11"\n'
LIST = '[old_addresses."192.168.1.11".ports]\n8080 = ["everyone"]\n'


def read(folder, ports, more):
    (folder / "wiki.yml").write_text(f"services: {{wiki: {{image: a, ports: {ports}}}}}")
    return load_for_nodes(HOME + APP + more, str(folder / "home.toml"))


def judge(folder, before, after, more="", added=""):
    installed = load_installed(read(folder, before, more)[1].decode())
    asked = read(folder, after, more + added)[0]
    seen = {node: Holdings(installed) for node in asked.node_names}
    return judge_edit(EditSituation(asked, seen, frozenset(seen))), installed, asked


@pytest.mark.parametrize("site", ["", SITE])
def test_the_plan_names_each_port_that_closes(tmp_path, site):
    """picluster 0.8.0 has stored these ports as if they had no address."""
    ports = ["8080:80", "53:53/udp", "9000-9099:9000-9099"]
    bound = [*(f"25.1.2.3:{port}" for port in ports), "443:443"]
    verdict, installed, asked = judge(tmp_path, [*ports, "443:443"], bound, site)
    [notice] = verdict.notices
    assert "wiki closes 53/udp, 8080/tcp and 9000-9099/tcp to your network" in notice
    assert installed.services[0].container.layer == asked.services[0].container.layer is not None
    assert judge(tmp_path, bound, bound, site)[0].notices == ()


@pytest.mark.parametrize(
    ("more", "added", "port", "is_refused"),
    [
        (OLD, "", "2222:22", True),
        (OLD, "", "8080:80/udp", True),
        (OLD, "", "127.0.0.1:2222:22", False),
        (OLD, LIST, "2222:22", False),
        (OLD + LIST, "", "2222:22", False),
        ("", OLD, "2222:22", False),
    ],
)
def test_an_old_address_without_a_list_gains_no_port(tmp_path, more, added, port, is_refused):
    verdict = judge(tmp_path, ["8080:80"], ["8080:80", port], more, added)[0]
    assert [refusal.code for refusal in verdict.refusals] == [RefusalCode.OPENS_PORTS] * is_refused


LOGIN = SITE + 'users = "family"\n'


@pytest.mark.parametrize(
    ("before", "added", "said"),
    [
        (
            "",
            LOGIN,
            "wiki.local:8080/ will no longer open wiki. Its new link is https://wiki.home/, which needs",
        ),
        (SITE, 'users = "family"\n', "http://wiki.local/ will no longer open wiki.home. Its new link is https://wiki.home/"),
        (
            "",
            LOGIN + "https_only = false\n",
            ":8080/ will no longer open wiki. Its new link is http://wiki.local/",
        ),
        (SITE, 'users = "family"\nhttps_only = false\n', ""),
        (SITE, "", ""),
        ("", "", ""),
    ],
)
def test_the_plan_names_each_link_that_a_site_or_a_login_ends(tmp_path, before, added, said):
    verdict, *_ = judge(tmp_path, ["8080:8080"], ["8080:8080"], before, added)
    assert [said in notice for notice in verdict.notices if "no longer open" in notice] == [True] * bool(said)
