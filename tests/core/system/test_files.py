"""A file that matters is made or replaced as a whole, or not at all; and nobody looks into a secret while it is written."""

from __future__ import annotations

import os
import stat
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from picluster.core.system.files import create_file, replace_file, replace_file_without_backup
from picluster.core.system.network.namespaces import limit_memory, mount_memory
from tests.patience import PATIENCE_S
from tests.support.isolation import NOBODY, isolated, unprivileged

LARGE = "x" * (1 << 20)


def names(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.iterdir())


def mode_of(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


@contextmanager
def umask(mask: int) -> Iterator[None]:
    before = os.umask(mask)
    try:
        yield
    finally:
        os.umask(before)


# ── made ────────────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_what_is_made_is_there_with_its_mode_and_nothing_beside_it(tmp_path: Path) -> None:
    with umask(0o022):
        create_file(tmp_path / "home.key", "sécret\n", 0o600)
        create_file(tmp_path / "home.toml", "open\n", 0o666)
    assert names(tmp_path) == ["home.key", "home.toml"]
    assert (tmp_path / "home.key").read_text(encoding="utf-8") == "sécret\n"
    assert (mode_of(tmp_path / "home.key"), mode_of(tmp_path / "home.toml")) == (0o600, 0o644)


@pytest.mark.parametrize("kind", ["file", "directory", "link to nothing"])
def test_whatever_has_the_name_keeps_it(tmp_path: Path, kind: str) -> None:
    path = tmp_path / "home.key"
    match kind:
        case "file":
            path.write_text("mine")
        case "directory":
            path.mkdir()
        case _:
            path.symlink_to("gone")
    before = path.lstat()
    with pytest.raises(FileExistsError) as caught:
        create_file(path, "yours", 0o600)
    assert caught.value.filename == str(path)
    after = path.lstat()
    assert (after.st_ino, after.st_size, after.st_mtime_ns) == (before.st_ino, before.st_size, before.st_mtime_ns)
    assert names(tmp_path) == ["home.key"]


def test_of_many_at_once_one_makes_it(tmp_path: Path) -> None:
    path, all_ready, made = tmp_path / "home.key", threading.Barrier(8), []

    def make(text: str) -> None:
        all_ready.wait(PATIENCE_S)
        try:
            create_file(path, text, 0o600)
        except FileExistsError:
            return
        made.append(text)

    threads = [threading.Thread(target=make, args=(str(number),)) for number in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(PATIENCE_S)
    assert made == [path.read_text()]
    assert names(tmp_path) == ["home.key"]


SPY = """
import os, stat, sys
from pathlib import Path
from picluster.core.system.files import create_file
place, seen = Path(sys.argv[1]), set()

def look(event, arguments):
    # Every call by which the file comes to be is announced (PEP 578): before each, the files as they are then.
    if event in {"open", "os.link", "os.remove", "os.rename", "os.chmod"}:
        seen.update(oct(stat.S_IMODE(entry.stat().st_mode)) for entry in os.scandir(place))

os.umask(0)
sys.addaudithook(look)
create_file(place / "home.key", "secret", 0o600)
print(*seen)
"""


def test_a_secret_is_closed_to_others_from_its_first_moment(tmp_path: Path) -> None:
    """Under a umask that would open everything."""
    done = subprocess.run([sys.executable, "-c", SPY, str(tmp_path)], capture_output=True, text=True, check=True, timeout=60)
    assert done.stdout.split() == ["0o600"]


# ── not made ────────────────────────────────────────────────────────────────────────────────────────────────────────────


@isolated
def test_where_there_is_no_room_there_is_no_file() -> None:
    disk = Path("/mnt")  # of a mount namespace that goes with this test
    mount_memory(disk)
    limit_memory(disk, 64 << 10)
    kept = disk / "kept"
    kept.write_text("kept")
    with pytest.raises(OSError, match="No space left") as caught:
        create_file(disk / "home.key", LARGE, 0o600)
    assert caught.value.filename == str(disk / "home.key")
    assert names(disk) == ["kept"]
    with pytest.raises(OSError, match="No space left"):
        replace_file_without_backup(kept, LARGE.encode())
    with pytest.raises(OSError, match="No space left"):
        replace_file(kept, LARGE.encode())
    assert kept.read_text() == "kept"
    assert names(disk) == ["kept", "kept.old"], "a copy of what stays is no harm"


def test_where_nobody_may_write_it_says_which_file_could_not_be_made(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError) as caught:
        create_file(tmp_path / "missing" / "home.key", "secret", 0o600)
    assert caught.value.filename == str(tmp_path / "missing" / "home.key")
    (tmp_path / "file").touch()
    with pytest.raises(NotADirectoryError):
        create_file(tmp_path / "file" / "home.key", "secret", 0o600)
    assert names(tmp_path) == ["file"]


def test_where_it_cannot_be_forced_to_the_disk_it_is_taken_back() -> None:
    """A directory that may be written and not be read; root would not be held back."""
    with tempfile.TemporaryDirectory() as name:
        place = Path(name)
        if os.geteuid() == 0:
            os.chown(place, NOBODY, NOBODY)
        place.chmod(0o300)
        try:
            said = unprivileged(partial(refusal, place / "home.key"))
        finally:
            place.chmod(0o700)
        assert said == f"[Errno 13] Permission denied: '{place / 'home.key'}'"
        assert names(place) == []


def refusal(path: Path) -> str:
    with pytest.raises(PermissionError) as caught:
        create_file(path, "secret", 0o600)
    return str(caught.value)


KILLED = """
import os, signal, sys
from pathlib import Path
from picluster.core.system.files import {function}

def kill(event, arguments):
    if event == {event!r}:
        os.kill(os.getpid(), signal.SIGKILL)

sys.addaudithook(kill)
{function}(Path(sys.argv[1]), {arguments})
"""


@pytest.mark.parametrize(
    ("function", "arguments", "event", "left"),
    [
        ("create_file", "'new', 0o600", "os.link", None),
        ("create_file", "'new', 0o600", "os.remove", "new"),
        ("replace_file_without_backup", "b'new'", "os.chmod", "old"),
        ("replace_file_without_backup", "b'new'", "os.rename", "old"),
    ],
)
def test_a_cut_at_any_moment_leaves_the_old_or_the_new(
    tmp_path: Path, function: str, arguments: str, event: str, left: str | None
) -> None:
    path = tmp_path / "home.key"
    if left == "old":
        path.touch(mode=0o600)
        path.write_text("old")
    program = KILLED.format(function=function, arguments=arguments, event=event)
    done = subprocess.run([sys.executable, "-c", program, str(path)], check=False, timeout=60)
    assert done.returncode == -9, "it was killed there"
    assert (path.read_text() if path.exists() else None) == left
    assert all(mode_of(one) == 0o600 for one in tmp_path.iterdir() if one.name.startswith(".")), "what is left is closed"


# ── replaced ────────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_the_new_one_takes_its_place_and_the_old_one_stays_beside(tmp_path: Path) -> None:
    path = tmp_path / "cluster.toml"
    path.write_bytes(b"old\r\n")
    path.chmod(0o640)
    old = replace_file(path, b"new")
    assert (path.read_bytes(), old.read_bytes()) == (b"new", b"old\r\n")
    assert {mode_of(one) for one in (path, old)} == {0o640}
    assert path.stat().st_uid == os.geteuid()
    replace_file(path, b"newer")
    assert names(tmp_path) == ["cluster.toml", old.name]
    assert old.read_bytes() == b"new"


def test_of_a_secret_that_is_renewed_nothing_stays(tmp_path: Path) -> None:
    path = tmp_path / "home.key"
    path.write_text("old")
    path.chmod(0o400)
    replace_file_without_backup(path, b"new")
    assert (path.read_text(), mode_of(path)) == ("new", 0o400)
    assert names(tmp_path) == ["home.key"]
    with pytest.raises(FileNotFoundError):
        replace_file_without_backup(tmp_path / "missing", b"new")


def test_a_link_stays_a_link(tmp_path: Path) -> None:
    (tmp_path / "real").mkdir()
    real, link = tmp_path / "real" / "cluster.toml", tmp_path / "cluster.toml"
    real.write_text("old")
    link.symlink_to(real)
    assert replace_file(link, b"new").parent == real.parent
    assert link.is_symlink()
    assert real.read_text() == "new"
    replace_file_without_backup(link, b"newer")
    assert (link.is_symlink(), real.read_text()) == (True, "newer")


def test_where_it_cannot_be_written_nothing_has_changed(tmp_path: Path) -> None:
    path = tmp_path / "cluster.toml"
    path.write_text("old")
    (tmp_path / "cluster.toml.old").mkdir()
    with pytest.raises(OSError, match=r"cluster\.toml"):
        replace_file(path, b"new")
    assert path.read_text() == "old"
    assert names(tmp_path) == ["cluster.toml", "cluster.toml.old"]
    with pytest.raises(FileNotFoundError):
        replace_file(tmp_path / "missing", b"new")


@pytest.mark.parametrize("damaged", [b"", bytes(4_096), b"goo" + bytes(100)])
def test_a_damaged_file_does_not_replace_its_backup(tmp_path, damaged):
    path = tmp_path / "known_hosts"
    path.write_bytes(b"good")
    old = replace_file(path, b"better")
    path.write_bytes(damaged)
    replace_file(path, b"new")
    assert (path.read_bytes(), old.read_bytes()) == (b"new", b"good")


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le"])
def test_the_zeros_of_a_wide_encoding_are_no_damage(tmp_path, encoding):
    path = tmp_path / "home.toml"
    path.write_bytes(b"first")
    replace_file(path, wide := "second\n".encode(encoding))
    assert replace_file(path, b"third").read_bytes() == wide
