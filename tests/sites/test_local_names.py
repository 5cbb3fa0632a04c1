"""Which names in `.local` an inventory gives, and the links that use them."""

from dataclasses import replace

import pytest

from picluster.agent.observation.snapshot_builder import take_snapshot
from picluster.core.local_names import LocalNames, mark_taken_names
from picluster.core.texts.links import find_app_link, find_status_link, localize_url
from picluster.inventory import load
from picluster.sites.dns_records import list_manual_dns_entries
from picluster.sites.haproxy import CONFIGURATION
from picluster.sites.name_report import describe_site_links, list_name_warnings

WEB, WIKI = "192.168.1.50", "192.168.1.60"
BASE = f"""
cluster.name = "home"
nodes.pi1 = {{}}
addresses.web.address = "{WEB}"
addresses.wiki.address = "{WIKI}"
"""
APP = 'services.wiki = { image = "example.org/wiki:1", address = "wiki", ports = ["3001:3000"] }\n'
TO = 'to = "192.168.1.20:5000"'
OFF = "network.local_names = false\n"
DNS = 'services.dns = { unit = "dnsmasq.service", run = "everywhere", address = "web" }\n'
STATUS = {"home.local": WEB}


def read(*more):
    return load(BASE + "\n".join(more), "home.toml")


def site(key, keys=TO):
    return f'sites."{key}" = {{ {keys} }}'


def list_names(inventory):
    return (inventory.setting(LocalNames) or LocalNames()).names


@pytest.mark.parametrize(
    ("lines", "names"),
    [
        ([APP], {**STATUS, "wiki.local": WIKI}),
        ([APP, site("nas.home"), OFF], {}),
        ([APP.replace(', ports = ["3001:3000"]', "")], STATUS),
        ([APP, site("docs.home", 'service = "wiki"')], {**STATUS, "docs.local": WEB}),
        ([APP, site("wiki.home", 'service = "wiki", users = "family"')], STATUS),
        ([APP, site("wiki.home", 'service = "wiki", allow = []')], STATUS),
        ([APP, site("ssh.home", 'service = "wiki", listen = 2222')], {**STATUS, "ssh.local": WEB, "wiki.local": WIKI}),
        ([APP, site("wiki.home")], {**STATUS, "wiki.local": WEB}),
        ([site("a.home", f"{TO}, https_only = true"), site("a.home/api")], STATUS),
        ([site("a.home"), site("a.home/admin", f'{TO}, users = "family"')], {**STATUS, "a.local": WEB}),
        ([site("a.home", f'{TO}, users = "family", https_only = false')], {**STATUS, "a.local": WEB}),
        ([site("nas"), site("a.b.example.org")], {**STATUS, "nas.local": WEB, "a.local": WEB}),
        ([site("pi1.home"), APP.replace("services.wiki", "services.pi1")], STATUS),
        (["http.enabled = false"], {}),
        (['http.networks = ["10.0.0.0/8"]'], {}),
    ],
)
def test_who_gets_a_name(lines, names):
    assert {local.name: local.address for local in list_names(read(*lines))} == names


def test_of_two_sites_with_one_first_label_the_later_one_needs_a_record():
    inventory = read(site("nas.lan"), site("nas.home"), site("safe.home", f"{TO}, https_only = true"), site("a.example.org"))
    assert [entry.split()[0] for entry in list_manual_dns_entries(inventory)] == ["nas.home", "safe.home", "a.example.org"]


@pytest.mark.parametrize(
    ("lines", "link"),
    [
        ([APP], "http://wiki.local:3001/"),
        ([APP, OFF], f"http://{WIKI}:3001/"),
        ([APP.replace(":3000", ":443")], f"https://{WIKI}:3001/"),
        ([APP.replace(":3000", ":5432")], ""),
        ([APP, site("docs.home/wiki", 'service = "wiki"')], "http://docs.local/wiki"),
        ([APP, site("wiki.home", 'service = "wiki", users = "family"')], "https://wiki.home/"),
        ([APP, site("wiki.home", 'service = "wiki"'), DNS], "http://wiki.home/"),
        ([APP, site("wiki.example.org", 'service = "wiki"')], "http://wiki.example.org/"),
        ([APP, site("wiki.home", 'service = "wiki", bare_address = true')], f"http://{WEB}/"),
        ([APP, site("wiki.home")], f"http://{WIKI}:3001/"),
    ],
)
def test_the_link_of_an_app(lines, link):
    assert find_app_link(take_snapshot(read(*lines), {}, 1, ""), "wiki") == link


def test_links_do_without_a_name_that_another_device_has():
    setting = read(APP, site("db.home", f"{TO}, listen = 5432")).setting(LocalNames)
    urls = (f"http://{WIKI}:3001/", "db.home:5432", f"http://{WIKI}1:3001/")

    def list_links(owner):
        names = mark_taken_names(setting, [(local.name, owner) for local in setting.names], {WEB, WIKI})
        return (*(localize_url(names, url, "wiki") for url in urls), find_status_link(names))

    assert list_links("192.168.1.20") == (*urls, "")
    assert list_links(WEB) == ("http://wiki.local:3001/", "db.local:5432", urls[2], "http://home.local:7654/")


def test_up_tells_the_links_and_the_taken_names_of_what_it_has_changed():
    inventory = read(APP, site("nas.home"), site("a.home"), site("a.home/api"), site("b.home", f"{TO}, bare_address = true"))
    wiki, proxy = inventory.services
    snapshot = take_snapshot(inventory, {}, 1, "")
    assert describe_site_links(inventory, snapshot, [wiki]) == ""
    assert describe_site_links(inventory, snapshot, [proxy]).splitlines() == [
        f"b.home is at http://{WEB}/",
        "the sites are at http://nas.local/ and http://a.local/",
    ]
    taken = [(name, "192.168.1.20") for name in ("nas.local", "wiki.local")]
    snapshot = replace(snapshot, local_names=mark_taken_names(inventory.setting(LocalNames), taken, ()))
    assert describe_site_links(inventory, snapshot, [proxy]).splitlines()[1] == "a.home is at http://a.local/"
    assert [list_name_warnings(snapshot, changed) for changed in ([], [wiki], [proxy])] == [
        [],
        ["wiki.local does not open wiki, because the device at 192.168.1.20 has that name"],
        [
            f"nas.local does not open nas.home, because the device at 192.168.1.20 has that name. "
            f"Add nas.home → {WEB} to your DNS"
        ],
    ]


def test_names_change_no_service_but_the_reverse_proxy_and_an_app_does_not_change_that():
    sites = site("nas.home"), site("docs.home", 'service = "docs"'), APP.replace("services.wiki", "services.docs")
    assert read(*sites).services[:-1] == read(*sites, OFF).services[:-1]
    configurations = {
        dict(read(*sites, more).services[-1].made_files)[CONFIGURATION] for more in ("", APP.replace("3001", "3002"))
    }
    assert len(configurations) == 1
