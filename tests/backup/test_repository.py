"""Where restic finds a repository, and what its errors mean."""

import os
import subprocess

import pytest

from picluster.backup.repository import build_forget_arguments, build_repository, explain_restic_error
from picluster.core.model.backup import Backup
from picluster.errors import NoRepositoryError, RepositoryBusyError
from picluster.inventory import load

INVENTORY = load('[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\nssh_port = 2222\n', "home.toml")


def found(to, environment=""):
    return build_repository(Backup(to), INVENTORY, {"pi3": "192.168.1.23"}.__getitem__, environment)


def test_another_node_is_reached_with_its_known_key():
    repository = found("pi3")
    assert repository.environment == {"RESTIC_REPOSITORY": "sftp:picluster-backup@pi3:/var/lib/picluster-backup/repository"}
    command = repository.options[1]
    assert "-o HostKeyAlias=pi3 -o StrictHostKeyChecking=yes -p 2222 picluster-backup@192.168.1.23 -s sftp" in command


def test_a_disk_and_places_elsewhere():
    assert found("/mnt/usb").environment == {"RESTIC_REPOSITORY": "/mnt/usb/picluster"}
    cloud = found("s3:s3.example.org/home", "# mine\nAWS_ACCESS_KEY_ID=me\n").environment
    assert cloud == {"RESTIC_REPOSITORY": "s3:s3.example.org/home", "AWS_ACCESS_KEY_ID": "me"}
    hidden = "RESTIC_REPOSITORY=rest:https://me:word@nas/home\n"
    assert found("rest:https://nas/home", hidden).environment["RESTIC_REPOSITORY"].endswith("me:word@nas/home")


@pytest.mark.parametrize(
    ("to", "login"),
    [
        ("sftp:anna@nas:/backup", "-p 22 anna@nas -s sftp"),
        ("sftp:nas:backup", "-p 22 nas -s sftp"),
        ("sftp://anna@nas:2022//backup", "-p 2022 anna@nas -s sftp"),
        ("sftp://[fd00::1]:2022//backup", "-p 2022 fd00::1 -s sftp"),
    ],
)
def test_an_own_sftp_server(to, login):
    assert found(to).options[1].endswith(login)


@pytest.mark.parametrize(
    ("said", "says"),
    [
        ("Fatal: wrong password or no key found", "created with a different password"),
        ("Fatal: write /mnt/usb/picluster/data: no space left on device", "/mnt/usb is full"),
        ('sftp: "Failure" (SSH_FX_FAILURE)', "is full"),
        ("ssh: Could not resolve hostname nas: Temporary failure in name resolution", "is not responding"),
        ("subprocess ssh: ssh: connect to host 10.0.0.3 port 22: No route to host\nFatal: EOF", "is not responding"),
        ("Host key verification failed.", "picluster up"),
        ("something new", "something new"),
    ],
)
def test_errors_have_a_cause_and_a_fix(said, says):
    assert says in str(explain_restic_error(said, "/mnt/usb"))


def test_some_errors_are_handled():
    assert isinstance(
        explain_restic_error("Fatal: unable to open config file: stat /x/config: no such file", "x"), NoRepositoryError
    )
    busy = "unable to create lock in backend: repository is already locked by PID 15860 on vm by root"
    assert isinstance(explain_restic_error(busy, "x"), RepositoryBusyError)


def test_versions_are_bounded():
    words = build_forget_arguments(Backup("pi3", days=2, weeks=0, months=1), extra_count=1)
    assert {"--keep-daily=3", "--keep-monthly=2", "--tag=picluster"} <= set(words)
    assert not any("weekly" in word for word in words)


def test_a_wrong_key_for_s3_is_no_missing_repository():
    said = "Fatal: unable to open config file: Stat: The Access Key Id you provided does not exist in our records."
    assert "nas rejected the login" in str(explain_restic_error(said, "nas"))


@pytest.mark.needs("restic")
def test_a_repository_whose_configuration_was_emptied_is_named_as_damaged(tmp_path):
    restic = ["restic", "--no-cache", "--repo", str(tmp_path)]
    environment = {**os.environ, "RESTIC_PASSWORD": "example"}
    subprocess.run([*restic, "init"], env=environment, check=True, capture_output=True)
    (tmp_path / "config").unlink()
    (tmp_path / "config").touch()
    said = subprocess.run([*restic, "snapshots"], env=environment, check=False, capture_output=True, text=True).stderr
    assert "--new-repository" in str(explain_restic_error(said, "pi3"))


def test_a_stack_trace_does_not_hide_an_unknown_error():
    said = "it went wrong\n" + "main.open\n\tcmd/global.go:760\n" * 3 + "runtime.goexit\n\truntime/asm_amd64.s:1594\n"
    assert str(explain_restic_error(said, "pi3")) == "restic failed at pi3: it went wrong"
