"""What restic sends over SFTP is on the server's disk before it counts: with the real restic and OpenSSH's server."""

import os
import re
import shutil
import sys

import pytest

from picluster.backup.repository import Repository
from picluster.backup.system.restic import Restic
from picluster.errors import BackupError
from tests.backup.test_damage import SFTP_SERVER
from tests.support.restic_keys import make_repository

pytestmark = [pytest.mark.needs("restic"), pytest.mark.needs("sshd"), pytest.mark.scenario]
FAILING_DISK = f"""\
import struct, subprocess, sys
server = subprocess.Popen([{SFTP_SERVER!r}], stdin=subprocess.PIPE, bufsize=0)
while header := sys.stdin.buffer.read(4):
    packet = sys.stdin.buffer.read(struct.unpack(">I", header)[0])
    # Asked for the attributes of an unknown handle, the server gives the same answer as to a sync on a full disk.
    if b"fsync@openssh.com" in packet[:30]:
        packet = b"\\10" + packet[1:5] + struct.pack(">II", 4, 999)
    server.stdin.write(struct.pack(">I", len(packet)) + packet)
"""


def connect(folder, server):
    make_repository(folder / "repository", "word")
    (folder / "password").write_text("word")
    (folder / "data").mkdir()
    (folder / "data/photo").write_bytes(os.urandom(300_000))
    place = Repository("pi3", {"RESTIC_REPOSITORY": f"sftp:me@pi3:{folder}/repository"}, ("-o", f"sftp.command={server}"))
    return Restic(lambda: place, str(folder / "password"), str(folder / "cache"))


def test_each_file_is_synced_before_it_gets_its_name_and_its_folder_after_that(tmp_path):
    log = tmp_path / "log"
    restic = connect(tmp_path, f"sh -c 'exec {SFTP_SERVER} -e -l VERBOSE 2>>{log}'")
    (tmp_path / "data/old").write_bytes(os.urandom(300_000))
    restic.run("backup", str(tmp_path / "data"))
    (tmp_path / "data/old").unlink()
    restic.run("backup", str(tmp_path / "data"))
    restic.run("forget", "--keep-last=1", "--prune")
    steps = re.findall(r'^(fsync|(?:posix-)?rename old) "(.*?)"(?: new "(.*?)")?', log.read_text(), re.MULTILINE)
    renames = [(index, old, new) for index, (_, old, new) in enumerate(steps) if new]
    assert {new.split("/repository/")[1].split("/")[0] for _, _, new in renames} == {"data", "index", "locks", "snapshots"}
    for index, old, new in renames:
        assert steps[index - 1] == ("fsync", old, "")
        assert steps[index + 1] == ("fsync", new.rpartition("/")[0], "")
    restic.run("check", "--read-data")


def test_a_server_that_does_not_allow_a_sync_still_takes_backups(tmp_path):
    restic = connect(tmp_path, f"{SFTP_SERVER} -P fsync")
    restic.run("backup", str(tmp_path / "data"))
    assert len(restic.list_ids("snapshots")) == 1


def test_a_file_that_the_disk_does_not_take_gets_no_name(tmp_path):
    (tmp_path / "server.py").write_text(FAILING_DISK)
    restic = connect(tmp_path, f"{sys.executable} {tmp_path}/server.py")
    with pytest.raises(BackupError, match="pi3 is full"):
        restic.run("backup", str(tmp_path / "data"), most_s=2.0)
    assert not [file for file in tmp_path.glob("repository/*/*") if re.fullmatch(r".*/(locks|snapshots)/\w{64}", str(file))]


def test_the_error_of_ssh_is_explained(tmp_path):
    restic = connect(tmp_path, f"{shutil.which('sh')} -c 'echo Connection refused >&2; exit 255'")
    with pytest.raises(BackupError, match=r"pi3 is not responding \(subprocess ssh: Connection refused\)"):
        restic.run("backup", str(tmp_path / "data"))
