"""Every kind of source with every kind of destination, for a comparison with another program that copies."""

import io
import itertools
import os

from picluster.errors import PiclusterError
from picluster.services.files.system.packing import list_tree, pack_tree
from picluster.services.files.system.unpacking import Owners, unpack_tree

SOURCES = ("note", "note/", "theme", "theme/", "theme/.", "to-note", "to-theme", "to-theme/.", "missing")
DESTINATIONS = ("new", "new/", "file", "file/", "folder", "folder/", "folder/.", "to-folder", "missing/new", "filled")
CASES = list(itertools.product(SOURCES, DESTINATIONS))
FILES = ("from/note", "from/theme/a b", "from/theme/deep/ü$(x)", "to/file", "to/filled/theme/a b", "to/filled/theme/stays")
LINKS = {"from/to-note": "note", "from/to-theme": "theme", "from/theme/link": "a b", "to/to-folder": "folder"}


def make_files(root):
    for name in ("to/folder", "from/theme/empty"):
        (root / name).mkdir(parents=True)
    for name in FILES:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(name)
    for name, target in LINKS.items():
        (root / name).symlink_to(target)
    return root


def read_files(root):
    def read(path):
        return f"link to {path.readlink()}" if path.is_symlink() else path.is_file() and path.read_text()

    paths = (root / folder / name for folder, folders, files in os.walk(root) for name in folders + files)
    return {str(path.relative_to(root)): read(path) for path in paths}


def pack(source, *, follow_link=False):
    return b"".join(pack_tree(list_tree(str(source), follow_link=follow_link)))


def copy(root, source, destination):
    """Return whether our code has copied it, and the files afterwards."""
    try:
        unpack_tree(io.BytesIO(pack(f"{root}/from/{source}")), f"{root}/to/{destination}", Owners.CALLER)
    except (OSError, PiclusterError):
        return False, read_files(root)
    return True, read_files(root)
