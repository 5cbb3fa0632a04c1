"""What `picluster up` does for the sites of an inventory before it contacts a node."""

import http.client
import shutil
import socket
import ssl

import pytest

from picluster.cli.main import main
from picluster.controller.commands.up_run import UpRun, UpSettings
from picluster.core.system.files import create_file
from picluster.errors import PiclusterError
from picluster.failover.wire import Keyring
from picluster.inventory import load
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import Session
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.sites.commands.site_certificates import list_https_sites, open_site_certificates
from tests.cli.dry_runs import read_files
from tests.sites.reverse_proxy import ReverseProxy, nodes

TEXT = """
[cluster]
name = "home"
[addresses.web]
address = "192.168.1.50"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
"""
SITES = """
[sites."photos.home"]
to = "192.168.1.20:5000"
[sites."nas"]
to = "192.168.1.20:80"
[sites."database.home"]
to = "192.168.1.20:5432"
listen = 5432
"""


@pytest.fixture
def path(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    make_secrets(tmp_path / "home.toml", [], Keyring.fresh, make_key_pair, create_file)
    return tmp_path / "home.toml"


def material(path, text, **settings):
    """What `up` brings to nodes."""
    path.write_text(text)
    inventory = load(text, "home.toml")
    work = UpRun(Session(path, inventory, open_secrets(path), None, QuietWatcher(())), UpSettings(**settings))
    return work._provisioners.prepare_material(work._settings, inventory, text.encode())


def test_each_site_by_name_gets_a_certificate_and_what_devices_need_is_said(path, capsys):
    made = material(path, TEXT + SITES)
    assert made.service_secrets["sites/photos.home.pem"].startswith(b"-----BEGIN PRIVATE KEY-----")
    assert [name for name in made.service_secrets if name.startswith("sites/")] == ["sites/photos.home.pem"]
    assert "picluster certificates root" in capsys.readouterr().err
    assert material(path, TEXT + SITES).service_secrets == made.service_secrets
    assert capsys.readouterr().err == ""
    assert main(["certificates"]) == 0


def test_without_sites_there_is_no_authority(path):
    material(path, TEXT)
    assert not (path.with_suffix(".secrets") / "authority").exists()


def test_a_public_domain_stops_it_with_the_reason(path, capsys):
    public = SITES.replace("photos.home", "photos.example.com")
    with pytest.raises(PiclusterError, match=r"^photos\.example\.com: .* picluster does not issue public certificates"):
        material(path, TEXT + public)
    assert main(["certificates"]) == 1
    assert "✗ photos.example.com" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.needs("root")
@pytest.mark.needs("haproxy")
def test_haproxy_answers_with_it(path, tmp_path):
    inventory = load(TEXT + SITES, "home.toml")
    house = open_site_certificates(path, inventory)
    house.refresh(list_https_sites(inventory), lambda _: None)
    (tmp_path / "door").mkdir()
    reverse_proxy = ReverseProxy(tmp_path / "door")
    shutil.copy(path.with_suffix(".secrets") / "sites/photos.home.pem", reverse_proxy.directory / "sites")
    context = ssl.create_default_context(cadata=house.read_root_pem("home"))
    with nodes(), reverse_proxy.open(), socket.create_connection(("127.0.0.1", reverse_proxy.port + 1), 20) as plain:
        connection = http.client.HTTPConnection("photos.home")
        connection.sock = context.wrap_socket(plain, server_hostname="photos.home")
        connection.request("GET", "/")
        assert connection.getresponse().read().decode().endswith(" https")


def test_a_dry_run_creates_no_key_and_plans_with_those_that_exist(path):
    text = TEXT + SITES + '[backup]\nto = "/mnt/backups"\n'
    path.write_text(text)
    before = read_files(path.parent)
    assert material(path, text, dry_run=True).service_secrets["sites/photos.home.pem"]
    assert read_files(path.parent) == before
    real = material(path, text)
    planned = material(path, text, dry_run=True)
    assert (planned.service_secrets, planned.backup.cluster) == (real.service_secrets, real.backup.cluster)


def test_a_dry_run_names_the_real_place_of_a_wrong_secret(path):
    text = TEXT + '[backup]\nto = "/mnt/backups"\n'
    material(path, text)
    password = path.with_suffix(".secrets") / "backup/password"
    password.write_text("short")
    with pytest.raises(PiclusterError) as raised:
        material(path, text, dry_run=True)
    assert str(raised.value).startswith(f"{password} has 1 words")
