"""Backups at a real S3 server: SeaweedFS from conda-forge, which is installed once, in the cache of the lab."""

import json
import os
import shutil
import socket
import subprocess
import sys
from dataclasses import replace

import pytest

from picluster.backup.job import BackupJob
from picluster.backup.repository import build_repository
from picluster.backup.system.restic import Restic
from picluster.backup.versions import find_version
from picluster.core.model.backup import Backup
from picluster.inventory import load
from picluster.lab.booted.root_system import cache_directory_of
from tests.backup import test_secrets
from tests.backup.test_job import Desk
from tests.controller.recovery.test_paper import back_up, files_in, line_of
from tests.own_network import outside
from tests.patience import until

pytestmark = [pytest.mark.machine, pytest.mark.needs("restic")]
path = test_secrets.path
LOGIN = {"AWS_ACCESS_KEY_ID": "home", "AWS_SECRET_ACCESS_KEY": "only-for-this-test"}
PORTS = {"master": 19333, "volume": 18080, "filer": 18888, "s3": 18333}
"""Each also takes the port 10,000 higher."""
FETCH = """
import pathlib, sys
from picluster.controller.recovery.commands.lost_controller import fetched_archive, unpack_controller_files
unpack_controller_files(fetched_archive(sys.argv[1], input())[0], pathlib.Path())
"""


def listens(port):
    with socket.socket() as asking:
        return asking.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture
def bucket(tmp_path_factory):
    home, data = cache_directory_of().parent / "seaweedfs", tmp_path_factory.mktemp("s3")
    if not (home / "bin/weed").exists():
        if not shutil.which("micromamba"):
            pytest.skip("SeaweedFS is installed by micromamba")
        shutil.rmtree(home, ignore_errors=True)
        with outside():
            words = ["micromamba", "create", "--yes", "--quiet", f"--prefix={home}", "--channel=conda-forge", "seaweedfs"]
            subprocess.run(words, check=True)
    credentials = [{"accessKey": LOGIN["AWS_ACCESS_KEY_ID"], "secretKey": LOGIN["AWS_SECRET_ACCESS_KEY"]}]
    (data / "s3.json").write_text(
        json.dumps({"identities": [{"name": "home", "credentials": credentials, "actions": ["Admin"]}]})
    )
    options = [
        "-ip=127.0.0.1",
        "-dir=.",
        "-s3",
        "-s3.config=s3.json",
        "-master.telemetry=false",
        "-master.volumeSizeLimitMB=8",
    ]
    options += [f"-{part}.port={port}" for part, port in PORTS.items()]
    with (
        (data / "log").open("w") as log,
        subprocess.Popen(
            [home / "bin/weed", "server", *options, "-volume.max=20"], cwd=data, stdout=log, stderr=log
        ) as server,
    ):
        try:
            until(lambda: listens(PORTS["s3"]), "the S3 server listens", 120.0)
            yield f"s3:http://127.0.0.1:{PORTS['s3']}/home"
        finally:
            server.kill()


def test_data_and_the_files_of_the_controller_come_back_from_s3(bucket, path, tmp_path_factory):
    cluster_file, word = test_secrets.material(path).cluster, line_of(path).split()[0]
    desk = Desk(tmp_path_factory.mktemp("node"))
    (desk.place / "password").write_text(f"{word}\n")

    def job(login):
        backup, text = Backup(bucket), "".join(f"{name}={value}\n" for name, value in login.items())
        repository = build_repository(backup, load(test_secrets.TEXT, "home.toml"), str, text)
        restic = Restic(lambda: repository, str(desk.place / "password"), str(desk.place / "cache"))
        return BackupJob(replace(desk.job._dependencies, restic=restic), backup)

    (desk.data / "numbers").write_bytes(os.urandom(300_000))
    before = desk.content()
    assert "backup/environment" in job({**LOGIN, "AWS_SECRET_ACCESS_KEY": "wrong"}).back_up(desk.service).failure
    desk.job = job(LOGIN)
    assert desk.job.back_up(desk.service).failure == ""
    (desk.data / "numbers").write_text("spoilt")
    desk.restore(find_version(desk.job.list_versions([desk.service]), "home", None))
    assert desk.content() == before

    environment, laptop = {**os.environ, **LOGIN}, tmp_path_factory.mktemp("laptop")
    back_up(cluster_file, {**environment, "RESTIC_REPOSITORY": bucket, "RESTIC_PASSWORD": word})
    subprocess.run(
        [sys.executable, "-c", FETCH, bucket], input=line_of(path), text=True, cwd=laptop, env=environment, check=True
    )
    for record in ("first-setup", "sheet-due"):  # a restored folder is no new cluster, and its password is not new
        (path.with_suffix(".secrets") / "backup" / record).unlink()
    assert files_in(laptop) == files_in(path.parent)
