"""Changes a folder at random, and describes a tree so that two can be compared."""

import fcntl
import hashlib
import os
import shutil
from contextlib import suppress

FICLONE = 0x4004_9409


class RandomChanges:
    """There are few names, so that a file is often replaced by another one, or by a folder."""

    def __init__(self, folder, chance):
        self._folder = folder
        self._chance = chance

    def make_some(self):
        ways = [getattr(self, name) for name in dir(self) if name.startswith("by_")]
        for way in self._chance.choices([*ways, self.by_writing, self.by_replacing], k=self._chance.randint(2, 10)):
            with suppress(OSError):  # many do not fit what is at the path
                way(self._choose_path())
        with (self._folder / "log").open("a") as log:
            log.write("changed\n")

    def by_writing(self, path):
        path.touch()
        with path.open("r+b") as file:
            file.seek(self._chance.choice([0, 100, 4096, 70_000]))
            file.write(self._choose_content())

    def by_replacing(self, path):
        (self._folder / "saving").write_bytes(self._choose_content())
        (self._folder / "saving").replace(path)

    def by_making_folders(self, path):
        path.mkdir(parents=True)

    def by_renaming(self, path):
        path.rename(self._choose_path())

    def by_deleting(self, path):
        shutil.rmtree(path, ignore_errors=True)
        path.unlink()

    def by_linking(self, path):
        self._choose_path().hardlink_to(path)

    def by_linking_symbolically(self, path):
        path.symlink_to("missing/target")

    def by_truncating(self, path):
        os.truncate(path, self._chance.randrange(30_000))

    def by_setting_attributes(self, path):
        os.chown(path, self._chance.randrange(1000), self._chance.randrange(1000))
        path.chmod(self._chance.randrange(0o1000))
        os.setxattr(path, "user.colour", self._chance.randbytes(4))

    def by_cloning(self, path):
        with path.open("rb") as source, self._choose_path().open("xb") as clone:
            fcntl.ioctl(clone, FICLONE, source.fileno())

    def _choose_path(self):
        return self._folder.joinpath(*self._chance.choices(["x", "y", "ü z"], k=self._chance.choice([1, 1, 2, 3])))

    def _choose_content(self):
        return self._chance.randbytes(self._chance.choice([5, 2500])) * self._chance.choice([1, 9])


def describe_tree(folder):
    tree = {}
    for path in folder.rglob("*"):
        status = path.lstat()
        facts = [status.st_mode, status.st_uid, status.st_gid, status.st_nlink]
        if path.is_symlink():
            facts.append(path.readlink())
        else:
            facts.append({name: os.getxattr(path, name) for name in os.listxattr(path)})
        if path.is_file():
            facts += [status.st_mtime_ns, hashlib.sha256(path.read_bytes()).hexdigest()]
        tree[path.relative_to(folder)] = facts
    return tree
