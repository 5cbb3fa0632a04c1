"""Trees of files that change at random, and a description of them that shares no code with the product."""

import errno
import os
import shutil
import stat
import struct
from pathlib import Path

NAMES = ("a", "a b", "b", "-rf", "two\nlines", "back\\n", "ä *", os.fsdecode(b"\xff"))
ACCESS, DEFAULT = "system.posix_acl_access", "system.posix_acl_default"
BIND_SERVICE = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0)
HOLE_BYTES = 1 << 20


def describe(top):
    """Return all that a program can see of each entry, by its path."""
    first_names, entries = {}, {}
    for path in list_paths(top):
        about = path.lstat()
        name = str(path.relative_to(top))
        entry = entries[name] = {"mode": about.st_mode, "owner": (about.st_uid, about.st_gid), "time": about.st_mtime_ns}
        if path.is_symlink():
            entry["target"] = path.readlink()
            continue
        entry["attributes"] = {key: os.getxattr(path, key) for key in os.listxattr(path) if key != "security.selinux"}
        if stat.S_ISREG(about.st_mode):
            entry["content"] = hash(path.read_bytes())
            entry["has_hole"] = about.st_size - about.st_blocks * 512 > HOLE_BYTES / 2
            entry["same_as"] = first_names.setdefault(about.st_ino, name)
    return entries


def list_paths(top):
    return [top, *sorted(Path(folder, name) for folder, folders, files in os.walk(top) for name in (*folders, *files))]


def access_list(user):
    entries = ((1, 7, -1), (2, 6, user), (4, 0, -1), (16, 6, -1), (32, 0, -1))
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def set_attribute(path, name, value):
    try:
        os.setxattr(path, name, value)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise


def change(top, chance):
    paths = [path for path in list_paths(top) if not path.is_symlink()]
    folders = [path for path in paths if path.is_dir()]
    files = [path for path in paths if path.is_file()]
    new = chance.choice(folders) / chance.choice(NAMES)
    old = chance.choice([*folders, *files])
    if chance.random() < 0.4:
        _alter(old, chance)
    elif os.path.lexists(new):
        shutil.rmtree(new) if new in folders else new.unlink()
    else:
        _create(new, old, chance)


def _create(new, old, chance):
    kind = chance.choice(("renamed", "link", "hard link", "hard link", "folder", "folder", "pipe", "sparse", "file"))
    if kind == "renamed" and not new.is_relative_to(old):
        old.rename(new)
    elif kind == "link":
        new.symlink_to(chance.choice(("/nowhere", "a", "../b")))
    elif kind == "hard link" and old.is_file():
        new.hardlink_to(old)
    elif kind == "folder":
        new.mkdir()
    elif kind == "pipe":
        os.mkfifo(new)
    else:
        new.write_bytes(chance.randbytes(chance.randrange(900)))
        if kind == "sparse":
            os.truncate(new, HOLE_BYTES)


def _alter(path, chance):
    kind = chance.choice(("content", "content", "mode", "owner", "note", "access", "special", "plain"))
    about = path.stat()
    if kind == "content" and path.is_file():  # neither size nor time tell
        with path.open("r+b") as file:
            file.write(chance.randbytes(min(about.st_size, 900)))
        os.utime(path, ns=(about.st_atime_ns, about.st_mtime_ns))
    elif kind == "mode":
        path.chmod(chance.choice((0o700, 0o755, 0o2770)))
    elif kind == "owner" and os.geteuid() == 0:
        os.chown(path, chance.randrange(2000), chance.randrange(2000))
    elif kind == "note":
        set_attribute(path, f"user.{chance.choice('ab')}", chance.randbytes(5))
    elif kind == "plain":
        for name in set(os.listxattr(path)) - {"security.selinux"}:
            os.removexattr(path, name)
    elif kind == "special" and path.is_file() and os.geteuid() == 0:
        set_attribute(path, "security.capability", BIND_SERVICE)
    else:
        set_attribute(path, DEFAULT if path.is_dir() and kind != "access" else ACCESS, access_list(os.geteuid()))
