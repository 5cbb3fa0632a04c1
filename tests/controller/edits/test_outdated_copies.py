"""Two people manage the Pis of `house.py`, each from a real folder."""

import random
import shutil
from contextlib import suppress
from dataclasses import replace

import pytest

from picluster.controller.cluster.installed_files import InstalledFiles
from picluster.controller.edits.outdated_copies import IfOutdated
from picluster.controller.plan.commands.local_copy import APPLIED, LocalFolder
from picluster.core.system.files import create_file
from picluster.errors import ProvisionError
from picluster.failover.wire import Keyring
from picluster.provision.node_context import BackupMaterial, Material, SourceFile
from picluster.provision.remote.places import APPLIED_SETTINGS_FILE
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.services.install.service_files import ServiceFiles, read_service_files
from picluster.sites.commands.site_certificates import prepare_certificates
from tests.controller.edits.house import NAMES, App, House, parsed
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow

TOOL = """
[services.tool]
unit = "tool.service"
run = "everywhere"
files = { "/etc/tool.conf" = "tool.conf" }
secrets = { "/etc/tool.users" = "users" }
"""
EXTRA = '[services.extra]\nunit = "extra.service"\nrun = "everywhere"\n'
NO_FILES = InstalledFiles()


class Desk:
    password = b""

    def __init__(self, house, folder, app):
        self.house, self.folder, self.app, self.images = house, folder, app, {"docker.io/example/app:1": "sha256:1"}

    def copy(self, name):
        return Desk(self.house, shutil.copytree(self.folder, self.folder.with_name(name)), self.app)

    def edit(self, **keys):
        self.app = replace(self.app, **keys)

    def write(self, name, text):
        (self.folder / name).write_text(text)
        (self.folder / name).chmod(0o600)

    def up(self, if_outdated=IfOutdated.STOP, *, installing=None, files_of_pis=NO_FILES, names=None, **options):
        """Returns the reason of the refusal. `installing` is what `up NAME` has merged."""
        app, path = installing or self.app, self.folder / "home.toml"
        secrets = open_secrets(path)
        files = read_service_files(parsed(app.text), path, secrets)
        material = Material(b"", app.text.encode(), "", {}, "", service_files=files.files, service_secrets=files.secrets)
        material = replace(material, backup=BackupMaterial(password=self.password))
        own_text = self.app.text.encode()
        folder = LocalFolder(
            secrets, parsed(app.text), own_text, material, lambda: self.images, if_outdated, files_of_pis, names
        )
        return "".join(refusal.reason for refusal in self.house.up(app, folder=folder, **options).refusals)


@pytest.fixture
def desks(tmp_path):
    anna = Desk(House(tmp_path / "pis", App()), tmp_path / "anna", App(more=TOOL))
    anna.folder.mkdir()
    make_secrets(anna.folder / "home.toml", [], Keyring.fresh, make_key_pair, create_file)
    anna.write("tool.conf", "1")
    anna.write("home.secrets/users", "owner guest")
    assert anna.up() == ""
    return anna, anna.copy("ben")


CHANGES = {
    "remove [services.extra]": lambda desk: desk.edit(more=TOOL + EXTRA),
    "bring back [services.tool]": lambda desk: desk.edit(more=""),
    "change [volumes.data]": lambda desk: desk.edit(keep="1 min"),
    "change the secret users": lambda desk: desk.write("home.secrets/users", "owner"),
    "change the file /etc/tool.conf of tool": lambda desk: desk.write("tool.conf", "2"),
    "change the receivers in notify.json": lambda desk: desk.write("home.secrets/notify.json", "{}"),
    "change the image docker.io/example/app:1": lambda desk: desk.images.update({"docker.io/example/app:1": "sha256:2"}),
}


@pytest.mark.parametrize("undoing", CHANGES)
def test_an_old_copy_stops_until_it_is_brought_up_to_date(desks, undoing):
    anna, ben = desks
    CHANGES[undoing](anna)
    assert anna.up() == ""
    ben.edit(memory_mb=100)
    for _ in range(2):
        assert ben.up().endswith(f"would {undoing}")
    assert {pi.inventory for pi in anna.house.pis.values()} == {parsed(anna.app.text)}
    CHANGES[undoing](ben)
    assert ben.up() == ""
    assert anna.up().endswith("would change [services.app]")


@pytest.mark.parametrize("undoing", CHANGES)
def test_overwrite_applies_the_old_copy_and_outdates_the_other(desks, undoing):
    anna, ben = desks
    CHANGES[undoing](anna)
    anna.up()
    assert (ben.up(IfOutdated.OVERWRITE), ben.up()) == ("", "")
    assert "another copy" in anna.up()


@pytest.mark.parametrize("if_outdated", [IfOutdated.STOP, IfOutdated.CONTINUE])
def test_a_run_that_takes_the_services_from_the_pis_leaves_the_copy_outdated(desks, if_outdated):
    anna, ben = desks
    anna.edit(more=TOOL + EXTRA)
    anna.up()
    ben.edit(memory_mb=100)
    assert ben.up(if_outdated, installing=replace(anna.app, memory_mb=100)) == ""
    assert ben.up().endswith("would remove [services.extra]")


def test_a_deleted_user_of_a_site_does_not_come_back(desks):
    site = '[sites]\naddress = "other"\n[sites."scanner.home"]\nto = "192.0.2.9:80"\nusers = "family"\n'

    def allow(desk, *users):
        desk.edit(more=TOOL + site)
        (desk.folder / "home.toml").write_text(desk.app.text)
        desk.write("home.secrets/family.htpasswd", "".join(f"{user}:$6$salt${'a' * 86}\n" for user in users))
        prepare_certificates(desk.folder / "home.toml", parsed(desk.app.text), print)
        return desk.up()

    anna, ben = desks
    assert allow(anna, "owner", "guest") == ""
    shutil.copytree(anna.folder / "home.secrets/authority", ben.folder / "home.secrets/authority")
    assert allow(ben, "owner", "guest") == "", "each has its own certificates"
    assert allow(anna, "owner") == ""
    assert ben.up().endswith("would change the secret sites/family.users.cfg")


def add_site(desk):
    desk.edit(more=TOOL + '[sites]\naddress = "other"\n[sites."scanner.home"]\nto = "192.0.2.9:80"\n')
    (desk.folder / "home.toml").write_text(desk.app.text)
    prepare_certificates(desk.folder / "home.toml", parsed(desk.app.text), print)
    return desk.up()


def test_only_a_copy_that_has_had_the_certificate_authority_may_replace_it(desks):
    anna, ben = desks
    assert add_site(anna) == ""
    for _ in range(2):
        assert add_site(ben).endswith("would change the certificate authority of .home")
    for folder in ("authority", "sites"):  # as after a theft of the key
        shutil.rmtree(anna.folder / "home.secrets" / folder)
    assert add_site(anna) == ""
    shutil.copytree(anna.folder, ben.folder, dirs_exist_ok=True)
    assert add_site(ben) == ""


KEEPING_RUNS = {
    "up app": {"names": ["app"]},
    "up app --overwrite": {"names": ["app"], "if_outdated": IfOutdated.OVERWRITE},
    "another verb": {
        "files_of_pis": InstalledFiles(
            ServiceFiles({"tool.conf": SourceFile(b"1", 0o600)}, {"users": b"owner guest"}), apps=("tool",)
        )
    },
}


@pytest.mark.parametrize("run", KEEPING_RUNS)
def test_an_edit_that_waits_does_not_count_as_applied(desks, run):
    anna, ben = desks
    anna.write("tool.conf", "2")
    anna.write("home.secrets/users", "owner")
    assert (anna.up(**KEEPING_RUNS[run]), ben.up()) == ("", "")
    assert anna.up() == ""
    assert ben.up().endswith("would change the file /etc/tool.conf of tool, the secret users")


@pytest.mark.parametrize("run", ["up app", "up app --overwrite"])
def test_a_run_that_leaves_a_file_alone_leaves_the_copy_outdated(desks, run):
    anna, ben = desks
    anna.write("tool.conf", "2")
    assert (anna.up(), ben.up(**KEEPING_RUNS[run])) == ("", "")
    assert ben.up().endswith("would change the file /etc/tool.conf of tool")


def test_an_image_that_waits_does_not_count_as_applied(desks):
    anna, ben = desks
    waiting = InstalledFiles(images=dict(anna.images), apps=("app",))
    anna.images["docker.io/example/app:1"] = "sha256:2"
    assert (anna.up(files_of_pis=waiting), ben.up()) == ("", "")


def test_a_repair_continues_from_an_old_copy(desks):
    anna, ben = desks
    anna.write("tool.conf", "2")
    anna.up()
    assert ben.up(IfOutdated.CONTINUE) == ""
    assert "tool.conf" in ben.up()


def test_a_copy_without_a_record_may_edit_a_setting_if_it_shows_that_it_had_its_last_value(desks):
    anna, ben = desks
    anna.edit(keep="30 s")
    anna.up()
    (ben.folder / "home.secrets" / APPLIED).unlink()
    assert ben.up()
    ben.edit(keep="1 min")
    assert ben.up()
    anna.edit(memory_mb=100)
    anna.up()
    ben.edit(memory_mb=100)
    assert ben.up() == ""


def test_a_new_backup_password_does_not_replace_that_of_the_pis(desks, monkeypatch):
    """Each job makes one, since the stored secrets are older than `[backup]`."""
    anna, job = desks
    monkeypatch.setenv("CI", "true")
    for password, is_refused in ((b"first", False), (b"second", True), (b"first", False)):
        shutil.copytree(anna.folder, job.folder, dirs_exist_ok=True)
        job.password = password
        assert job.up().endswith("would change the backup password") == is_refused


def test_one_pi_with_the_record_is_enough(desks):
    anna, ben = desks
    anna.house.power("pi3", on=False)
    anna.write("tool.conf", "2")
    anna.up()
    anna.house.power("pi3", on=True)
    anna.house.pis["pi1"].at(APPLIED_SETTINGS_FILE).write_bytes(b"\xff" + bytes(100))
    assert "tool.conf" in ben.up()


@pytest.mark.parametrize("seed", seeds(4, quick=2))
def test_a_single_copy_is_never_stopped(desks, seed):
    """It goes back and forth, while Pis are off, left out, or fail."""
    (anna, _), chance = desks, random.Random(seed)
    for _ in range(20):
        before = anna.app
        anna.edit(more=TOOL + EXTRA * chance.randrange(2), memory_mb=chance.choice((0, 100, 200)))
        anna.write("tool.conf", str(chance.randrange(3)))
        for name in NAMES:
            anna.house.power(name, on=chance.random() < 0.7)
        anna.house.failing = (chance.choice(NAMES), "applied")
        with suppress(ProvisionError):
            reason = anna.up(limit=chance.sample(NAMES, chance.randint(1, 3)), installing=chance.choice((None, before)))
            assert "another copy" not in reason
