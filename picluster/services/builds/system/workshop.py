"""The node's build cache: a Podman store with base images and the layers of earlier builds, and the copies of contexts.

Nothing in it is needed. So whatever is doubtful, as after a power cut during a build, is deleted whole.

The copy of a context stays between builds, so that only changed files are sent. Its files are read again each time: a power
cut may have emptied one, and older Podman lets a build write to its context.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import shutil
import stat
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from picluster.core.node_stores import BUILD_CONTEXTS
from picluster.core.portable.atomic import sync_directory
from picluster.core.portable.processes import try_program
from picluster.provision.remote.layers import STORE
from picluster.provision.remote.steps.stores import BUILD_LOCK, UNFINISHED, delete_build_cache
from picluster.services.builds.protocol import DECOY, WORKSHOP, BuildError, ContextEntry, Trouble, name_context
from picluster.services.builds.system.limits import read_free_room, run_within_limits


def hash_files(folder: Path) -> Iterator[tuple[str, str]]:
    """Yield the path and the SHA-256 of each regular file."""
    for path, entry in _walk(folder):
        if entry.is_file(follow_symlinks=False):
            with Path(entry.path).open("rb") as file:
                yield path, hashlib.file_digest(file, "sha256").hexdigest()


def measure_folder(folder: Path) -> int:
    return sum(entry.stat(follow_symlinks=False).st_blocks * 512 for _, entry in _walk(folder))


def _walk(folder: Path, prefix: str = "") -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Follows no link. A folder comes after its content."""
    for entry in list(os.scandir(folder)) if folder.is_dir() else ():
        if entry.is_dir(follow_symlinks=False):
            yield from _walk(Path(entry.path), f"{prefix}{entry.name}/")
        yield prefix + entry.name, entry


def update_copy(folder: Path, entries: Sequence[ContextEntry], arriving: Mapping[str, Iterable[bytes]]) -> None:
    """Make the folder have exactly these entries, whose parents come first. `arriving` is read in their order."""
    folder.mkdir(parents=True, exist_ok=True)
    files = {entry.path: entry.digest for entry in entries if entry.digest}
    folders = {"", *(entry.path for entry in entries if not (entry.digest or entry.target))}
    for path, present in _walk(folder):
        if present.is_dir(follow_symlinks=False):
            if path not in folders:
                shutil.rmtree(present.path)
        elif not present.is_file(follow_symlinks=False) or path not in files or path in arriving:
            Path(present.path).unlink()
    for entry in entries:
        place = folder / entry.path
        if ".." in entry.path.split("/") or entry.path.rpartition("/")[0] not in folders:
            raise BuildError(Trouble.NODE, f"{entry.path} is outside the context")
        if entry.target:
            place.symlink_to(entry.target)
            continue
        if entry.path in arriving:
            with place.open("wb") as file:
                file.writelines(arriving[entry.path])
        elif not entry.digest:
            place.mkdir(exist_ok=True)
        if place.exists() and stat.S_IMODE(place.stat().st_mode) != entry.mode:
            place.chmod(entry.mode)
    if dict(hash_files(folder)) != files:
        raise BuildError(Trouble.NODE, "another build has changed its copy of the source; run this again")


MOST_CACHE_BYTES = 8_000_000_000
CACHE_SHARE = 0.25
"""Of the room that the card would have without the cache."""
MOST_IMAGES = 150
"""Each instruction leaves one, and Podman reads them all to find a cached step."""
LOCK_WAIT_S = 20.0
"""An interrupted build needs a moment to tidy up."""
RUNTIME = f"""#!/bin/sh
for word; do
    shift; set -- "$@" "$word"; [ "$word" != create ] || set -- "$@" --no-new-keyring
    case $word in create | delete) ! grep -qs {DECOY} config.json || python3 -IBS "$0-mounts" $word || exit; esac
done
exec crun --cgroup-manager=disabled "$@"
"""
"""With a control group of its own, RUN would leave the limits. A node that is a container itself cannot make keyrings, and
`podman build` has no option for that."""
NETWORK_CHOICE = "defaultNetworkBackend"


class Workshop:
    def __init__(self, root: Path) -> None:
        self._root = root
        self.folder = root / WORKSHOP[1:]
        self.store = self.folder / "store"
        self.in_memory = root / "run/picluster-build"
        self._unfinished = self.folder / UNFINISHED

    def locate_context(self, image: str) -> Path:
        return self._root / BUILD_CONTEXTS[1:] / name_context(image)

    def read_records(self, kind: str) -> list[dict[str, Any]]:
        """Return Podman's list of its `layers`, `images` or `containers`."""
        files = self.store.glob(f"overlay-{kind}/*{kind}.json")
        return [record for file in files for record in json.loads(file.read_bytes() or "[]") or ()]

    @contextmanager
    def lock(self) -> Iterator[None]:
        """Raises BuildError if another build is running."""
        self.in_memory.parent.mkdir(parents=True, exist_ok=True)
        with (self._root / BUILD_LOCK[1:]).open("w") as lock:
            deadline_s = time.monotonic() + LOCK_WAIT_S
            while not _try_locking(lock.fileno()):
                if time.monotonic() > deadline_s:
                    raise BuildError(Trouble.BUSY)
                time.sleep(0.1)
            if self._unfinished.exists():
                self._empty()
            yield

    @contextmanager
    def work(self, say: Callable[[str], None]) -> Iterator[None]:
        """Prepare for a build. Afterwards, remove what it has left, and bring the cache within its limit."""
        self._prepare()
        try:
            yield
        except BuildError as error:
            if error.trouble in (Trouble.ROOM, Trouble.NODE):
                self._empty()
            raise
        except Exception:
            self._empty()
            raise
        finally:
            if self.folder.exists():
                self._tidy_up(say)
            shutil.rmtree(self.in_memory, ignore_errors=True)

    def _prepare(self) -> None:
        self.in_memory.mkdir(mode=0o700, exist_ok=True)
        self.folder.parent.mkdir(parents=True, exist_ok=True)
        for folder in (self.folder, self.store, self.folder / "tmp", self.in_memory / "containers"):
            folder.mkdir(mode=0o700, exist_ok=True)
        self._unfinished.touch()
        sync_directory(self.folder)
        (self.folder / "crun").write_text(RUNTIME, encoding="ascii")
        (self.folder / "crun").chmod(0o700)
        with suppress(FileExistsError):  # Podman copies a step's secrets there, which must not reach the card
            (self.store / "overlay-containers").symlink_to(self.in_memory / "containers")
        with suppress(FileNotFoundError):  # both stores use one bridge
            shutil.copy(self._root / STORE[1:] / NETWORK_CHOICE, self.store)

    def run_podman(
        self, *arguments: str, check: Callable[[], None] = lambda: None, emit: Callable[[bytes], None] = lambda _line: None
    ) -> bool:
        """Tell whether it has succeeded. See `run_within_limits`."""
        places = (f"--root={self.store}", f"--runroot={self.in_memory}/run", f"--tmpdir={self.in_memory}/libpod")
        settings = ("--storage-driver=overlay", "--cgroup-manager=cgroupfs", "--events-backend=none")
        command = ("podman", *places, *settings, f"--runtime={self.folder}/crun", *arguments)
        environment = {**os.environ, "TMPDIR": str(self.folder / "tmp"), "PODMAN_IGNORE_CGROUPSV1_WARNING": "1"}
        return run_within_limits(command, environment, self._root, check, emit) == 0

    def _tidy_up(self, say: Callable[[str], None]) -> None:
        try:
            is_kept = self._remove_leftovers() and self._shrink(say)
        except (BuildError, OSError, ValueError):
            is_kept = False
        # Podman syncs its lists, but not the files of layers.
        if is_kept and try_program("sync", "--file-system", self.store).code == 0:
            self._unfinished.unlink()
            sync_directory(self.folder)
        else:
            self._empty()

    def _remove_leftovers(self) -> bool:
        if containers := [record["id"] for record in self.read_records("containers")]:
            self.run_podman("rm", "--force", *containers)
        shutil.rmtree(self.folder / "blobs", ignore_errors=True)
        for leftover in (self.folder / "tmp").iterdir():
            if not leftover.name.startswith("buildah-cache"):  # those are the folders of `RUN --mount=type=cache`
                shutil.rmtree(leftover, ignore_errors=True)
        return not self.read_records("containers")

    def _shrink(self, say: Callable[[str], None]) -> bool:
        """If the cache is too large, keep only each image's last build. Tell whether it fits now."""
        size = self._measure()
        most_bytes = min(MOST_CACHE_BYTES, CACHE_SHARE * (read_free_room(self.folder) + size))
        if size > most_bytes or len(self.read_records("images")) > MOST_IMAGES:
            self.run_podman("image", "prune", "--force")
            size = self._measure()
        if size > most_bytes:
            say(f"the build cache is emptied, since it has outgrown its {most_bytes / 1e6:.0f} MB")
        return size <= most_bytes

    def _measure(self) -> int:
        layer_bytes = sum(int(layer.get("diff-size", 0)) for layer in self.read_records("layers"))
        return layer_bytes + measure_folder(self.folder / "tmp") + measure_folder(self.folder / "contexts")

    def _empty(self) -> None:
        delete_build_cache(self.folder)
        shutil.rmtree(self.in_memory, ignore_errors=True)


def _try_locking(descriptor: int) -> bool:
    with suppress(BlockingIOError):
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False
