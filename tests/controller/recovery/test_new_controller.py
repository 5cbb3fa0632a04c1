"""Which files `recover --from` leaves on a new computer, and who can read them."""

import io
import subprocess
import tarfile
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from picluster.backup.system.password import encrypt_with_password
from picluster.controller.commands.generated_secrets import HAD_DATA
from picluster.controller.plan.commands.local_copy import list_revoked
from picluster.controller.recovery.commands import lost_controller
from picluster.controller.recovery.system.controller_files import unpack_controller_files
from picluster.errors import BackupError
from picluster.provision.nodes.pool import NodePool
from picluster.provision.secrets import Secrets
from picluster.services.mounted_folders.local_folders import NOT_BROUGHT
from tests.controller.shells import Answering, Heard
from tests.support.tables import cases

TEXT = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n'
PASSWORD = "abcde-12345 fghij-67890"


def pack(*more, text=TEXT):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, mode in (("home.json", 0o644), ("home.toml", 0o644), ("home.secrets/key", 0o600), *more):
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            entry.mode = mode
            archive.addfile(entry, io.BytesIO(text.encode()))
    return buffer.getvalue()


def test_secrets_are_private_and_other_files_keep_their_modes(tmp_path):
    more = (("home.secrets/backup/password", 0o600), ("home.secrets/known_hosts.old", 0o600), ("app/bin/start", 0o4755))
    assert unpack_controller_files(pack(*more), tmp_path) == tmp_path / "home.toml"
    assert {file.name: file.stat().st_mode & 0o7777 for file in tmp_path.rglob("*")} == {
        **dict.fromkeys(("home.json", "home.toml"), 0o644),
        **dict.fromkeys(("home.secrets", "backup"), 0o700),
        **dict.fromkeys(("key", "password", ".gitignore"), 0o600),
        **dict.fromkeys(("app", "bin", "start"), 0o755),
    }


def test_there_is_no_inventory_before_all_its_files_are_there(tmp_path):
    (tmp_path / "app").touch()
    with pytest.raises(FileExistsError):
        unpack_controller_files(pack(("app/compose.yaml", 0o644)), tmp_path)
    assert not (tmp_path / "home.toml").exists()


@pytest.mark.parametrize("name", ["../beside", "{}/beside"])
def test_nothing_is_written_outside_the_folder(tmp_path, name):
    with pytest.raises(BackupError):
        unpack_controller_files(pack((name.format(tmp_path), 0o644)), tmp_path / "desk")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("is_clone", [False, True])
def test_a_folder_is_marked_as_incomplete_unless_its_files_are_there(tmp_path, is_clone):
    if is_clone:
        (tmp_path / "app").mkdir()
        (tmp_path / "app/film").touch()
    unpack_controller_files(pack((f"app/{NOT_BROUGHT}", 0o644)), tmp_path)
    assert (tmp_path / "app" / NOT_BROUGHT).exists() is not is_clone


@cases(
    "typed, on_pis, text",
    {
        "no Pi has files": (PASSWORD, {}, TEXT),
        "a Pi has later ones": (PASSWORD.upper().replace("-", "\N{EN DASH}"), {"pi2": f"{TEXT}# 2"}, f"{TEXT}# 2"),
        "the Pis differ": (f" {PASSWORD} ", {"pi1": f"{TEXT}# 1", "pi2": f"{TEXT}# 2"}, TEXT),
    },
)
def test_the_files_of_the_last_up_replace_those_of_the_backup(tmp_path, monkeypatch, typed, on_pis, text):
    def log_in(node):
        def run(line, _root):
            command = ["sh", "-c", line.replace(lost_controller.CLUSTER_FILES, node.name)]
            return 0, subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout.splitlines()

        return Answering(program=run)

    @contextmanager
    def open_session(path, *_arguments):
        with NodePool(log_in, Heard().prompts()) as pool:
            yield SimpleNamespace(pool=pool, path=path, secrets=Secrets(path.with_suffix(".secrets")))

    for name, own in on_pis.items():
        (tmp_path / name).write_bytes(encrypt_with_password(pack(text=own), PASSWORD))
    repository = {PASSWORD.partition(" ")[0]: encrypt_with_password(pack(), PASSWORD)}
    monkeypatch.setattr(lost_controller, "archive_in_repository", lambda _place, word: (repository[word], {"removed"}, ()))
    monkeypatch.setattr(lost_controller, "typed", lambda _question, secret: typed if secret else "")
    monkeypatch.setattr(lost_controller, "open_session", open_session)
    assert lost_controller.restore_controller_files(str(tmp_path), tmp_path).read_text() == text
    assert (tmp_path / "home.secrets" / HAD_DATA).exists(), "up must not begin empty on new cards"
    assert "[nodes.pi3]" in (tmp_path / "home.secrets/applied.json").read_text(), "the first edit must count as one"
    assert list(list_revoked(Secrets(tmp_path / "home.secrets"), ())) == ["removed"]


def test_git_ignores_the_variables_of_recovered_apps(tmp_path):
    (tmp_path / ".gitignore").write_text("*.old")
    for _ in range(2):
        unpack_controller_files(pack(("app/.env", 0o600), ("app/db.env", 0o644), ("app/compose.yml", 0o644)), tmp_path)
    assert (tmp_path / ".gitignore").read_text() == "*.old\n/app/.env\n/app/db.env\n"
