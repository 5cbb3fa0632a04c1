"""Unpacks wheels into an environment (the binary distribution format, PEP 427).

Most files of a wheel belong into the directory of packages. In `NAME.data/`, `purelib` and `platlib` are that same
directory, `scripts` is the environment's `bin`. A file is refused if its digest is not in RECORD, or its path leads outside.
"""

from __future__ import annotations

import base64
import csv
import hashlib
import io
import stat
import zipfile
from configparser import ConfigParser
from pathlib import Path, PurePosixPath

from picluster.provision.remote.failure import Failure

UNSIGNED = ("RECORD", "RECORD.jws", "RECORD.p7s")
"""Files without a digest in RECORD."""
EXECUTABLE = 0o111


class _EntryPointsParser(ConfigParser):
    """A parser for entry_points.txt, which keeps names case-sensitive."""

    def optionxform(self, optionstr: str) -> str:
        """Return the option's name unchanged, instead of in lower case."""
        return optionstr


class Wheel:
    """An open wheel. Raises Failure with its name where it is not valid."""

    def __init__(self, blob: Path, digest: str, name: str) -> None:
        """Open the wheel in the file `blob`. If its SHA-256 is not `digest`, the file is deleted, and Failure is raised."""
        self.name = name
        try:
            content = blob.read_bytes()
        except OSError as error:
            raise Failure(f"{name} is not on the node ({error.strerror}); run this again") from error
        if hashlib.sha256(content).hexdigest() != digest:
            blob.unlink()
            raise Failure(f"{name} was damaged on the node's disk and has been deleted; run this again")
        try:
            self._archive = zipfile.ZipFile(io.BytesIO(content))
        except zipfile.BadZipFile as error:
            raise Failure(f"{name} is not a wheel: {error}") from error
        self._metadata_folder = self._find_metadata_folder()

    def close(self) -> None:
        self._archive.close()

    def unpack(self, site: Path, scripts: Path, python: str) -> None:
        """Verify and extract the wheel's files: packages into `site`, and programs into `scripts`, with `python` as their
        interpreter. Raises OSError or Failure."""
        record = self._read_record()
        for member in self._archive.infolist():
            if member.is_dir():
                continue
            destination, is_script = self._choose_destination(member, site, scripts)
            content = self._archive.read(member)
            self._verify_file(member.filename, content, record)
            if is_script and content.startswith(b"#!python"):
                content = f"#!{python}\n".encode() + content.partition(b"\n")[2]
            destination.parent.mkdir(parents=True, exist_ok=True)
            destination.write_bytes(content)
            if is_script or member.external_attr >> 16 & EXECUTABLE:
                destination.chmod(0o755)

    def read_console_scripts(self) -> dict[str, str]:
        """Return the entry point, `module:name`, of each of the wheel's console scripts, by the script's name."""
        entry_points = _EntryPointsParser(delimiters=("=",), interpolation=None)
        try:
            entry_points.read_string(self._archive.read(f"{self._metadata_folder}/entry_points.txt").decode())
        except KeyError:
            return {}
        return dict(entry_points["console_scripts"]) if entry_points.has_section("console_scripts") else {}

    def _find_metadata_folder(self) -> str:
        """Return the name of the wheel's .dist-info folder. Raises Failure unless exactly one has a RECORD."""
        records = [name for name in self._archive.namelist() if name.endswith(".dist-info/RECORD") and name.count("/") == 1]
        if len(records) != 1:
            raise Failure(f"{self.name} is not a wheel: it has {len(records)} RECORD files")
        return records[0].rpartition("/")[0]

    def _read_record(self) -> dict[str, str]:
        """Return the digest, `sha256=…`, that the wheel's RECORD lists for each path."""
        text = self._archive.read(f"{self._metadata_folder}/RECORD").decode()
        return {row[0]: row[1] for row in csv.reader(text.splitlines()) if len(row) > 1}

    def _verify_file(self, path: str, content: bytes, record: dict[str, str]) -> None:
        """Raise Failure unless a file's content has the digest in RECORD. RECORD itself and its signatures are exempt."""
        if path in {f"{self._metadata_folder}/{name}" for name in UNSIGNED}:
            return
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        if record.get(path) != f"sha256={digest}":
            raise Failure(f"{self.name}: {path} does not match its RECORD")

    def _choose_destination(self, member: zipfile.ZipInfo, site: Path, scripts: Path) -> tuple[Path, bool]:
        """Return where a file of the wheel is installed, and whether it is a program. Raises Failure if it would leave the
        environment, or is of an unknown kind.

        The wheel's scripts go into the folder `scripts`, and all other files into `site`, the environment's site-packages.
        """
        path = PurePosixPath(member.filename)
        is_link = stat.S_ISLNK(member.external_attr >> 16)
        if path.is_absolute() or ".." in path.parts or "\\" in member.filename or is_link:
            raise Failure(f"{self.name}: {member.filename} points outside the environment")
        if not path.parts[0].endswith(".data"):
            return site / path, False
        scheme = path.parts[1] if len(path.parts) > 2 else ""
        rest = path.parts[2:]
        if scheme not in {"purelib", "platlib", "scripts"}:
            raise Failure(f"{self.name}: unknown kind of file {member.filename}")
        return (scripts if scheme == "scripts" else site).joinpath(*rest), scheme == "scripts"
