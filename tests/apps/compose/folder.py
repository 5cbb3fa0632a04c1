"""A compose file with its neighbours, all in memory."""

import posixpath
import tomllib

from picluster.apps.compose.conversion import convert_document
from picluster.apps.compose.document import parse_document
from picluster.apps.compose.draft import ConversionTarget
from picluster.apps.compose.inventory_text import format_imported_sections
from picluster.apps.compose.variables import parse_environment_file
from picluster.inventory import load
from picluster.services.sections.writer import write_spec

HOME = """\
[cluster]
name = "home"
[network]
subnet = "192.168.1.0/24"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
"""


class Folder:
    """Files by their paths; a name that ends with a slash is a directory."""

    def __init__(self, **files):
        self.files = files

    def is_file(self, path):
        return True if path in self.files else False if f"{path}/" in self.files else None

    def locate_source(self, path):
        return posixpath.normpath(posixpath.join("/compose", path))

    def has_source(self, path):
        return posixpath.normpath(path) in self.files

    def is_only_fetched(self, _path):
        return False

    def is_private(self, path):
        return path.endswith(".key")

    def is_executable(self, path):
        return path.endswith(".sh")

    def read_text(self, path):
        return self.files.get(path.removeprefix("./"))

    def read_bytes(self, path):
        text = self.read_text(path)
        return None if text is None else text.encode()

    def read_beginning(self, path, size):
        return (self.read_bytes(path) or b"")[:size] or None


def converted(text, files=None, target=None):
    folder = Folder(**(files or {}))
    variables = parse_environment_file(folder.read_text(".env") or "", {})
    return convert_document(
        parse_document(text, "compose.yml"), variables, folder, target or ConversionTarget("app", "pi1", "app", "app")
    )


def inventory_of(imported):
    """As text, which an inventory accepts."""
    text = format_imported_sections(imported, "app", "pi1", "192.168.1.50").replace(
        "\nrestart = ", '\napp = "app"\nrestart = '
    )
    load(f"{HOME}{text}", "home.toml")
    return text


def service(keys, files=None, more=""):
    """Of one service with these keys of a compose file: its keys in the inventory, and all that was found."""
    lines = "".join(f"    {line}\n" for line in keys.splitlines())
    imported = converted(f"services:\n  app:\n    image: app:1\n{lines}{more}", files)
    found = tomllib.loads(inventory_of(imported))["services"]["app"]
    return {key: value for key, value in found.items() if key not in ("image", "address", "start_s")}, imported


def said(notes):
    return [f"{note.line}: {note.key}: {note.wrong}" for note in notes]


def written_keys(draft):
    """Return the keys of the section that is written for a translated service."""
    return tomllib.loads(write_spec(draft.build_spec("app")))["services"][draft.name]
