"""How devices get the root certificate: one text on the page and at the command line."""

import re
from html import unescape
from pathlib import Path

import pytest

from picluster.cli.main import main
from picluster.core.system.files import create_file
from picluster.failover.wire import Keyring
from picluster.provision.secrets import make_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.sites.certificates.page import INSTALLATION_GUIDES, PAGE, SERVED, list_served_files
from picluster.sites.system.site_certificates import SiteCertificates


@pytest.fixture
def inventory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    path = tmp_path / "home.toml"
    path.write_text('[cluster]\nname = "home"\n[nodes.pi1]\n')
    make_secrets(path, ["pi1"], Keyring.fresh, make_key_pair, create_file)
    return path


def test_the_reverse_proxy_has_the_page_and_each_root(tmp_path):
    house, sites = SiteCertificates(tmp_path, "home"), ["photos.home", "nas.lan", "shop.example.com"]
    assert list_served_files(sites[2:]) == {}
    house.refresh(sites[:2], lambda _: None)
    files = {name: (tmp_path / SERVED / name).read_text() for name in list_served_files(sites)}
    page = files.pop(PAGE)
    assert set(re.findall(r'href="(.+?)"', page)) == set(files) == {"home-root.crt", "lan-root.crt"}
    assert files == {f"{domain}-root.crt": house.read_root_pem(domain) for domain in ("home", "lan")}
    steps = [
        step for system in INSTALLATION_GUIDES for step in system.format_steps("home-root.crt", "picluster home (*.home)")
    ]
    assert [unescape(step) for step in re.findall("<li>(.+)</li>", page)] == steps
    assert "PRIVATE" not in "".join(files.values())
    assert all(root.fingerprint in page for root in house.read_roots().values())


def test_the_reverse_proxy_has_them_also_where_all_certificates_are_from_elsewhere(tmp_path):
    """Its configuration names the files."""
    elsewhere, house = tmp_path / "elsewhere", tmp_path / "house"
    for place in (elsewhere, house / "sites"):
        place.mkdir(0o700, parents=True)
    SiteCertificates(elsewhere, "office").refresh(["photos.home"], lambda _: None)
    (elsewhere / "sites/photos.home.pem").rename(house / "sites/photos.home.pem")
    SiteCertificates(house, "home").refresh(["photos.home"], pytest.fail)
    assert "nothing to install" in (house / SERVED / PAGE).read_text()
    assert (house / SERVED / "home-root.crt").exists()


def test_the_verb_lists_them_and_writes_the_root(inventory, capsys):
    assert main(["certificates", "root"]) == 2
    assert "picluster up creates it with the first site" in capsys.readouterr().err
    SiteCertificates(inventory.with_suffix(".secrets"), "home").refresh(["photos.home"], lambda _: None)
    capsys.readouterr()
    assert main(["certificates"]) == 0
    assert re.match(
        r"✓ photos\.home  until \d{4}-\d\d-\d\d, issued by picluster home \(\*\.home\)\n", capsys.readouterr().out
    )
    for _ in range(2):
        assert main(["certificates", "root"]) == 0
        assert "switch on “picluster home (*.home)”" in capsys.readouterr().out
    assert Path("home-root.crt").stat().st_mode & 0o777 == 0o644
    Path("home-root.crt").write_text("something else")
    assert main(["certificates", "root"]) == 2
    assert "already exists" in capsys.readouterr().err
    assert Path("home-root.crt").read_text() == "something else"
    assert main(["certificates", "root", "--to", "missing"]) == 2
    assert "missing" in capsys.readouterr().err
