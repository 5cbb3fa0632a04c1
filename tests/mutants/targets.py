"""Finds the modules to mutate and, by their paths and imports, the tests that have to notice."""

import re
from collections import defaultdict
from functools import cached_property
from pathlib import Path, PurePosixPath

ROOT = Path(__file__).parents[2]
MOST_FILES = (10, 15, 10)
"""For a module in each round. Nearly every test uses some modules of `core`."""
LEFT_OUT = ("tests/machines/", "tests/scenarios/", "tests/mutants/", "tests/tiers/", "tests/test_")
"""These boot Pis, or read the source instead of running it."""
DOTTED_NAME = re.compile(r"\b((?:picluster|tests)(?:\.\w+)*)(?: import (\([^)]*\)|.*))?")


def list_packages(root=ROOT):
    return sorted(init.parent.name for init in root.glob("picluster/*/__init__.py"))


def list_modules(target, root=ROOT):
    """The target is a module or a folder, by its path below picluster/."""
    path = root / "picluster" / target
    files = [path] if path.suffix == ".py" and path.is_file() else sorted(path.rglob("*.py"))
    return [] if ".." in path.parts or Path(target).is_absolute() else [file.relative_to(root).as_posix() for file in files]


class ImportGraph:
    """A dotted name in a string counts as an import, since that is how child programs are started."""

    def __init__(self, root=ROOT):
        self._root = root

    def find_tests(self, module):
        """The files of each round. Only the mutants that are left meet the next one.

        First come the tests that import the module or have its name, then their neighbours and those in the folder that
        mirrors the module's, then the tests of the modules that import it. Within a round, the nearest come first.
        """
        path = PurePosixPath("tests", *PurePosixPath(module).parts[1:])
        mirror = next(folder for folder in path.parents if (self._root / folder).is_dir())
        near = {test for test in self._tests if PurePosixPath(test).parent == mirror}
        own = self._find_importing_tests(module) | {test for test in near if test.endswith(f"/test_{path.name}")}
        users = [user for user in self._importers[module] if user.startswith("picluster/")]
        indirect = {test for user in users for test in self._find_importing_tests(user)}

        def rank(test):
            shared_folders = len(set(PurePosixPath(test).parents) & set(path.parents))
            return -shared_folders, path.stem not in test, test not in own, test not in indirect, test

        rounds, taken = [], set()
        for tests, most in zip((own, own | near, own | near | indirect), MOST_FILES, strict=True):
            rounds.append(sorted(tests - taken, key=rank)[:most])
            taken.update(rounds[-1])
        return rounds

    def _find_importing_tests(self, module):
        """Also through the tests' support modules, and through a conftest.py above them."""
        found, pending = set(), [module]
        while pending:
            importers = {file for file in self._importers[pending.pop()] if file.startswith("tests/")} - found
            found |= importers
            pending += importers - self._tests
        folders = tuple(file.removesuffix("conftest.py") for file in found if file.endswith("/conftest.py"))
        return {test for test in self._tests if test in found or test.startswith(folders)}

    @cached_property
    def _files(self):
        paths = (path for top in ("picluster", "tests") for path in (self._root / top).rglob("*.py"))
        return {file for path in paths if not (file := path.relative_to(self._root).as_posix()).startswith(LEFT_OUT)}

    @cached_property
    def _tests(self):
        return {file for file in self._files if file.startswith("tests/") and PurePosixPath(file).name.startswith("test_")}

    @cached_property
    def _importers(self):
        importers = defaultdict(set)
        for file in self._files:
            for name, members in DOTTED_NAME.findall((self._root / file).read_text(encoding="utf-8")):
                base = name.replace(".", "/")
                for imported in (base, *(f"{base}/{member}" for member in re.findall(r"\w+", members))):
                    importers[f"{imported}.py"].add(file)
        return importers
