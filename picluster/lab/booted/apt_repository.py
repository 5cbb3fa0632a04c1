"""The apt repository of the lab, which has no internet: a flat repository (man 5 sources.list, "exact path"), which is a
directory of packages, an index of them, and a file with the digest of the index.

Some packages come from the distribution. Three are made up:

    lab-hello      a single file, /usr/share/lab-hello
    lab-fragile    its installation waits as long as /run/lab-fragile-waits exists, and then fails if
                   /run/lab-fragile-fails exists: so a test can interrupt apt during an installation
    python3-lgpio  a package that Raspberry Pi OS has and Debian does not; it is empty, since there are no GPIO pins

    python -m picluster.lab.booted.apt_repository DIRECTORY ADDRESS PORT

serves them over HTTP, and prints `ready` when it does.
"""

from __future__ import annotations

import hashlib
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from email.utils import formatdate
from functools import partial
from http.server import SimpleHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

HELLO_FILE = "usr/share/lab-hello"
GPIO_PACKAGE = "python3-lgpio"
CONTROL_TEMPLATE = """Package: {name}
Version: 1.0
Architecture: all
Maintainer: picluster <picluster@lab.invalid>
Description: {description}
"""
FRAGILE_POSTINST = """#!/bin/sh
set -e
while [ -e /run/lab-fragile-waits ]; do sleep 0.05; done
[ ! -e /run/lab-fragile-fails ]
"""
RECIPE = (CONTROL_TEMPLATE, FRAGILE_POSTINST, HELLO_FILE, GPIO_PACKAGE)
"""The content of the made-up packages, which is part of the root system's name (`picluster.lab.booted.root_system`)."""


def build_repository(directory: Path) -> None:
    """Add the made-up packages to the directory, and write apt's Packages and Release files for all packages in it."""
    _build_package(directory, "lab-hello", "a file that harms nobody", {HELLO_FILE: "hello\n"})
    _build_package(directory, "lab-fragile", "waits and fails when told to", {"DEBIAN/postinst": FRAGILE_POSTINST})
    _build_package(directory, GPIO_PACKAGE, "stands for the library of pins", {})
    index = "\n".join(map(_format_index_entry, sorted(directory.glob("*.deb")))).encode()
    (directory / "Packages").write_bytes(index)
    # apt refuses a Release file without a date.
    lines = [f"Date: {formatdate(usegmt=True)}", "SHA256:", f" {hashlib.sha256(index).hexdigest()} {len(index)} Packages"]
    (directory / "Release").write_text("\n".join([*lines, ""]), encoding="ascii")


def _build_package(directory: Path, name: str, description: str, files: Mapping[str, str]) -> None:
    """Build a .deb in `directory` from `files`, a mapping of path to content. Files below DEBIAN are for dpkg (man 5
    deb)."""
    with tempfile.TemporaryDirectory() as scratch:
        tree = Path(scratch) / name
        control = {"DEBIAN/control": CONTROL_TEMPLATE.format(name=name, description=description)}
        for relative_path, text in {**control, **files}.items():
            file = tree / relative_path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text, encoding="utf-8")
            file.chmod(0o755 if text.startswith("#!") else 0o644)
        target = directory / f"{name}_1.0_all.deb"
        subprocess.run(["dpkg-deb", "--build", "--root-owner-group", tree, target], check=True, stdout=subprocess.DEVNULL)


def _format_index_entry(package: Path) -> str:
    """Return the package's entry in the index (wiki.debian.org/DebianRepository/Format, "Packages" indices)."""
    control_fields = subprocess.run(["dpkg-deb", "--field", package], check=True, capture_output=True, text=True).stdout
    content = package.read_bytes()
    digest = hashlib.sha256(content).hexdigest()
    return f"{control_fields.rstrip()}\nFilename: ./{package.name}\nSize: {len(content)}\nSHA256: {digest}\n"


class Handler(SimpleHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    """apt sends several requests over one connection."""


class Server(ThreadingTCPServer):
    """A replacement for the server of `http.server`, which first asks a name server for the name of the address."""

    allow_reuse_address = True
    daemon_threads = True


def main(arguments: Sequence[str]) -> None:
    """Serve a directory over HTTP for ever. The arguments are the directory, the address and the port."""
    directory, address, port = arguments
    with Server((address, int(port)), partial(Handler, directory=directory)) as server:
        print("ready", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main(sys.argv[1:])
