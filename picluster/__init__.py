"""picluster: a Raspberry Pi home-lab cluster toolkit.

Start reading at `picluster.failover`, the rules that decide who holds a floating address; `docs/project/architecture.md`
shows the other packages.
"""

import sys

TYPE_CHECKING = False  # typing takes long to import, and small programs start with each container
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec

__version__ = "0.10.0"


class _OldNames:
    """The last finder of modules. It loads `picluster.old_names` only for a name that no other finder knows."""

    @staticmethod
    def find_spec(name: str, _path: object = None, _target: object = None) -> "ModuleSpec | None":
        """Return the import spec for a module of picluster under a name from an earlier release, or None for other
        names."""
        if not name.startswith("picluster.") or name in ("picluster.old_names", "picluster.moved_modules"):
            return None
        from picluster.old_names import find_spec_for_old_name  # noqa: PLC0415

        return find_spec_for_old_name(name)


sys.meta_path.append(_OldNames)
