"""What nodes get for backups, from the cluster's secrets; and that openssl reads what no node can."""

import io
import os
import subprocess
import tarfile

import pytest

from picluster.backup.secrets import SecretMakers, prepare_backup_material
from picluster.backup.system.password import encrypt_with_password, generate_backup_password
from picluster.core.system.files import create_file
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.sites.system.site_certificates import SiteCertificates

TEXT = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n[backup]\nto = "pi3"\n'
MAKERS = SecretMakers(generate_backup_password, make_key_pair, create_file, encrypt_with_password)


@pytest.fixture
def path(tmp_path):
    inventory = tmp_path / "home.toml"
    inventory.write_text(TEXT)
    make_secrets(inventory, ["pi3"], lambda: "key\n", make_key_pair, create_file)
    return inventory


def material(path):
    return prepare_backup_material(load(TEXT, "home.toml"), path, open_secrets(path), MAKERS)


def test_all_is_made_once(path):
    first, second = material(path), material(path)
    assert first == second
    assert first.host_keys("pi3").startswith("pi3 ssh-ed25519 ")
    assert first.host_keys("pi1") == ""
    for name in ("password", "key", "key.pub"):
        assert (path.parent / "home.secrets/backup" / name).stat().st_mode & 0o777 == 0o600


@pytest.mark.needs("openssl")
def test_nodes_cannot_read_the_secrets_and_their_owner_can(path):
    SiteCertificates(path.with_suffix(".secrets"), "home").refresh(["photos.home"], lambda _: None)
    made = material(path)
    line = (path.parent / "home.secrets/backup/password").read_text().strip()
    assert made.password.decode().strip() == line.split()[0]
    file = path.parent / "cluster.enc"
    file.write_bytes(made.cluster)
    command = ["openssl", "enc", "-d", "-aes-256-cbc", "-pbkdf2", "-pass", "stdin", "-in", str(file)]
    opened = subprocess.run(command, input=f"{line}\n".encode(), capture_output=True, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(opened)) as archive:
        names = archive.getnames()
        assert archive.extractfile("home.toml").read() == TEXT.encode()
    assert {"home.secrets/controller", "home.secrets/cluster.key", "home.secrets/backup/password"} <= set(names)
    assert {"home.secrets/authority/home.pem", "home.secrets/sites/photos.home.pem"} <= set(names)
    assert subprocess.run(command, input=made.password, capture_output=True, check=False).stdout[:2] != b"\x1f\x8b"


def test_credentials_are_lines_with_names(path):
    material(path)
    environment = path.parent / "home.secrets/backup/environment"
    environment.write_text('# From the provider\r\nexport AWS_ACCESS_KEY_ID="me" # mine\r\n', "utf-16")
    environment.chmod(0o600)
    assert material(path).environment == b"AWS_ACCESS_KEY_ID=me\n"
    environment.write_text("my key\n")
    with pytest.raises(PiclusterError, match=r"line 1 of .*environment is not NAME=value"):
        material(path)
    environment.chmod(0o644)
    with pytest.raises(PiclusterError, match="chmod 600"):
        material(path)


def test_an_archive_that_would_be_cut_is_refused(path):
    (path.parent / "home.secrets/large").write_bytes(os.urandom(600_000))
    with pytest.raises(PiclusterError, match=r"the limit is 512 KiB.*large"):
        material(path)
