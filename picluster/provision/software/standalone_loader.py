"""Runs a program whose modules are in its own file. `picluster.provision.software.standalone` puts this text before them.

Compiling takes several times as long as a whole run. So the first run after a boot keeps the bytecode in memory, where a
power cut cannot damage it. `picluster.provision.remote` uses the importer too.
"""

from __future__ import annotations

import marshal
import os
import sys
from importlib.machinery import ModuleSpec

BYTECODE = "/run/picluster-bytecode"


class ModuleFinder:
    """Imports the program's modules (PEP 451). The packages above them are empty. It goes first in `sys.meta_path`, so
    that an installed picluster of another version is not used."""

    def __init__(self, sources: dict[str, str], bytecode: dict[str, bytes] | None = None) -> None:
        """Without `bytecode`, that of each module is kept by itself."""
        self._sources = sources
        self._bytecode = bytecode
        self._packages = {name.rsplit(".", depth)[0] for name in sources for depth in range(1, name.count(".") + 1)}

    def find_spec(self, name: str, _path: object = None, _target: object = None) -> ModuleSpec | None:
        is_package = name not in self._sources
        if is_package and name not in self._packages:
            return None
        return ModuleSpec(name, self, is_package=is_package)  # type: ignore[arg-type]  # its base class is slow to import

    def create_module(self, _spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: object) -> None:
        name = vars(module)["__name__"]
        if name in self._sources:
            source = self._sources[name]
            bytecode = load_module_bytecode(name, source) if self._bytecode is None else self._bytecode
            code = bytecode.get(name) or compile_module(name, source)
            exec(marshal.loads(code), vars(module))  # noqa: S102, S302  this program has compiled it


def compile_module(name: str, source: str) -> bytes:
    return marshal.dumps(compile(source, f"<{name}>", "exec", dont_inherit=True, optimize=2))


def load_bytecode(entry: str, digest: str, sources: dict[str, str]) -> dict[str, bytes]:
    """Return the bytecode by module, or none if it cannot be kept. `digest` identifies the sources."""
    path = f"{BYTECODE}/{entry}"
    version = f"{digest} {sys.version}"
    try:
        with open(path, "rb") as file:
            stored_version, bytecode = marshal.loads(file.read())  # noqa: S302  only root writes to /run
        if stored_version == version:
            return dict(bytecode)
    except (OSError, EOFError, ValueError, TypeError):
        pass
    draft = f"{path}.{os.getpid()}"
    try:
        os.makedirs(BYTECODE, 0o755, exist_ok=True)
        with open(os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644), "wb") as file:
            bytecode = {name: compile_module(name, source) for name, source in sources.items()}
            file.write(marshal.dumps((version, bytecode)))
        os.replace(draft, path)
    except OSError:
        if os.path.exists(draft):
            os.unlink(draft)
        return {}
    return dict(bytecode)


def load_module_bytecode(name: str, source: str) -> dict[str, bytes]:
    from importlib.util import source_hash  # noqa: PLC0415  programs in one file do not need it

    return load_bytecode(f"sent.{name}", source_hash(source.encode()).hex(), {name: source})


def run_program(entry: str, digest: str, sources: dict[str, str]) -> None:
    """Exit with the result of `main(arguments)` in the module `entry`."""
    os.environ["PATH"] = ":".join(filter(None, (os.environ.get("PATH"), "/usr/sbin:/usr/bin:/sbin:/bin")))
    sys.meta_path.insert(0, ModuleFinder(sources, load_bytecode(entry, digest, sources)))
    os._exit(__import__(entry, fromlist=["main"]).main(sys.argv[1:]))  # the output has no buffer, and tidying up takes long
