"""Finds things in the release that is on the path. Releases have moved and renamed much of what the writers call."""

import importlib
import re
from functools import cache
from pathlib import Path

import picluster

ROOT = Path(picluster.__file__).parents[1]
MINOR = int(picluster.__version__.split(".")[1])


@cache
def read_sources():
    return {file: file.read_text() for file in sorted(ROOT.glob("picluster/**/*.py"))}


def find(names, below=""):
    """Return the first of these top-level names that the release defines, in a file whose path contains `below`."""
    for name in names.split():
        for file, text in read_sources().items():
            path = file.relative_to(ROOT).with_suffix("")
            if below in str(path) and re.search(rf"^(def |class |){name}(\(|:| =)", text, re.MULTILINE):
                return getattr(importlib.import_module(".".join(path.parts)), name)
    raise LookupError(f"{picluster.__version__} has none of: {names}")


def pick(value, names):
    """Return the first of these attributes that the value has."""
    return next(getattr(value, name) for name in names.split() if hasattr(value, name))


def write_files(folder, texts):
    for name, text in texts.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
