"""The secrets of a cluster: made once, private, completed where something is missing, and refused where others may look."""

from __future__ import annotations

import errno
import shutil
import stat
from pathlib import Path

import pytest

from picluster.core.system.files import create_file
from picluster.errors import PiclusterError
from picluster.failover.wire import Keyring
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair

NODES = ("pi1", "pi2")


@pytest.fixture
def inventory(tmp_path: Path) -> Path:
    return tmp_path / "home.toml"


def made(inventory: Path) -> list[str]:
    place = inventory.with_suffix(".secrets")
    files = make_secrets(inventory, NODES, Keyring.fresh, make_key_pair, create_file)
    return [str(path.relative_to(place)) for path in files]


def test_all_is_made_and_nobody_else_may_read_it(inventory: Path) -> None:
    assert made(inventory) == [
        *(".gitignore", "cluster.key", "controller.pub", "controller"),
        *("hosts/pi1.pub", "hosts/pi1", "hosts/pi2.pub", "hosts/pi2"),
    ]
    place = inventory.with_suffix(".secrets")
    for path in (place, *place.rglob("*")):
        assert stat.S_IMODE(path.stat().st_mode) == (0o700 if path.is_dir() else 0o600), path
    secrets = open_secrets(inventory)
    assert Keyring.parse(secrets.read_cluster_key().decode(), "cluster.key").ids
    key = secrets.read_host_key("pi1")
    assert key is not None
    assert key.text in Path(f"{secrets.host_key_path('pi1')}.pub").read_text()
    assert secrets.read_host_key("pi9") is None


def test_what_is_there_is_kept_and_what_is_missing_is_made(inventory: Path) -> None:
    made(inventory)
    secrets = open_secrets(inventory)
    before = secrets.read_cluster_key(), secrets.read_host_key("pi1")
    secrets.host_key_path("pi2").unlink()  # a cut has left half a pair
    assert made(inventory) == ["hosts/pi2.pub", "hosts/pi2"]
    assert made(inventory) == []
    assert (secrets.read_cluster_key(), secrets.read_host_key("pi1")) == before


class Disk:
    """Takes so many files, and is full then."""

    def __init__(self, room: int) -> None:
        self.room = room

    def create_file(self, path: Path, text: str, mode: int) -> None:
        if self.room == 0:
            raise OSError(errno.ENOSPC, "No space left on device", str(path))
        self.room -= 1
        create_file(path, text, mode)


def test_a_full_disk_is_told_and_when_there_is_room_again_the_rest_is_made(inventory: Path) -> None:
    """Wherever it happens: what was made stays, and no key comes without its other half."""
    place = inventory.with_suffix(".secrets")
    for room in range(8):
        with pytest.raises(PiclusterError, match=r"home\.secrets/.* cannot be written: No space left"):
            make_secrets(inventory, NODES, Keyring.fresh, make_key_pair, Disk(room).create_file)
        kept = {path: path.read_text() for path in place.rglob("*") if path.is_file()}
        private = {path for path in kept if path.parent.name == "hosts" or path.name.startswith("controller")}
        private = {path for path in private if path.suffix != ".pub"}
        assert all(Path(f"{path}.pub") in kept for path in private)
        made(inventory)
        whole = {path: path.read_text() for path in place.rglob("*") if path.is_file()}
        assert len(whole) == 8
        seen = {path for path in kept if path.suffix != ".pub" or path.with_suffix("") in kept}
        assert all(whole[path] == kept[path] for path in seen)
        shutil.rmtree(place)


def test_missing_ones_say_how_to_make_them(inventory: Path) -> None:
    with pytest.raises(PiclusterError, match="create them with `picluster new home`"):
        open_secrets(inventory)
    made(inventory)
    open_secrets(inventory).controller_key_path.unlink()
    with pytest.raises(PiclusterError, match="creates any missing secrets"):
        open_secrets(inventory)


@pytest.mark.parametrize(("name", "mode"), [("", 0o750), ("cluster.key", 0o640), ("controller", 0o604)])
def test_what_others_may_read_is_refused(inventory: Path, name: str, mode: int) -> None:
    made(inventory)
    path = inventory.with_suffix(".secrets") / name
    path.chmod(mode)
    with pytest.raises(PiclusterError, match="chmod"):
        open_secrets(inventory)


def test_what_is_no_key_is_named(inventory: Path) -> None:
    made(inventory)
    secrets = open_secrets(inventory)
    Path(f"{secrets.host_key_path('pi1')}.pub").write_text("nonsense")
    with pytest.raises(PiclusterError, match=r"pi1\.pub is not a public key"):
        secrets.read_host_key("pi1")


def test_nodes_get_the_key_without_a_byte_order_mark(inventory: Path) -> None:
    """An older agent takes it for a part of the first line."""
    made(inventory)
    secrets = open_secrets(inventory)
    before = secrets.read_cluster_key()
    secrets.cluster_key_path.write_bytes(b"\xef\xbb\xbf" + before)
    assert secrets.read_cluster_key() == before
