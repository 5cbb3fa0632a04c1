"""Writes and reads wheels: the same content always gives the same bytes, and every file is checked when it is read.

A wheel is a zip file with a package, its metadata in NAME-VERSION.dist-info, and in there a RECORD of all files with their
SHA-256 (packaging.python.org, binary distribution format). Nodes identify software by its digest, so a wheel must be the
same whether it came from an index, from an installation by pip, or from this module: files in a fixed order, with the same
date and mode, a new RECORD, and no files of the installer.
"""

from __future__ import annotations

import base64
import csv
import hashlib
import io
import zipfile
from collections.abc import Iterable, Mapping

from picluster.provision.software.wheels import PLAIN_TAG, expand_tag
from picluster.provision.steps import Blob

ZIP_EPOCH = (1980, 1, 1, 0, 0, 0)
"""The earliest date that a zip file can have."""
UNIX = 3
MODE = 0o100644 << 16
"""A regular file that everybody may read, as zip files made on Unix store it."""
INSTALLER_FILES = ("INSTALLER", "REQUESTED", "RECORD", "direct_url.json")
"""Files in .dist-info that pip adds or replaces."""
COMPILED = (".so", ".pyd", ".pxd")
"""Compiled modules, and type declarations for the compiler."""


def pack(files: Mapping[str, bytes]) -> Blob:
    """Pack files into a wheel whose bytes depend only on their content, and add a RECORD.

    `files` has all other files by their path in the wheel. The wheel's name, version and tags are taken from its .dist-info.
    """
    folder = _find_metadata_folder(files)
    record = io.StringIO()
    record_writer = csv.writer(record, lineterminator="\n")
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED) as archive:
        # Metadata is written last, since readers of zip files begin at the end.
        for path in sorted(files, key=lambda path: (path.startswith(f"{folder}/"), path)):
            archive.writestr(_build_zip_entry(path), files[path])
            record_writer.writerow((path, f"sha256={hash_for_record(files[path])}", len(files[path])))
        record_writer.writerow((f"{folder}/RECORD", "", ""))
        archive.writestr(_build_zip_entry(f"{folder}/RECORD"), record.getvalue())
    return Blob(buffer.getvalue(), f"{folder.removesuffix('.dist-info')}-{_compress_tags(read_tags(files))}.whl")


def unpack(data: bytes) -> dict[str, bytes]:
    """Return the files of a wheel by path, without RECORD and other files of installers. Raises ValueError if the data is
    not a wheel, or a file does not match its RECORD."""
    try:
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            files = {entry.filename: archive.read(entry) for entry in archive.infolist() if not entry.is_dir()}
    except (zipfile.BadZipFile, EOFError, NotImplementedError) as error:
        raise ValueError(f"not a wheel: {error}") from error
    record = files.pop(f"{_find_metadata_folder(files)}/RECORD", b"").decode()
    recorded_digests = {row[0]: row[1] for row in csv.reader(io.StringIO(record)) if len(row) == 3}
    for path, content in files.items():
        if recorded_digests.get(path) != f"sha256={hash_for_record(content)}":
            raise ValueError(f"{path} does not match its RECORD")
    return {path: content for path, content in files.items() if not is_added_by_installer(path)}


def strip_compiled_parts(files: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return a wheel's files without compiled parts, tagged for every machine and every Python that the source supports."""
    wheel_file_path = f"{_find_metadata_folder(files)}/WHEEL"
    source_files = {path: content for path, content in files.items() if not path.endswith(COMPILED)}
    return {**source_files, wheel_file_path: build_wheel_file((PLAIN_TAG,))}


def read_tags(files: Mapping[str, bytes]) -> tuple[str, ...]:
    """Return the wheel's compatibility tags from its WHEEL file, expanded and sorted.

    `files` is the unpacked wheel: each file's content by its path. Raises ValueError if it lacks its metadata.
    """
    lines = files[f"{_find_metadata_folder(files)}/WHEEL"].decode().splitlines()
    compressed = [line.removeprefix("Tag:").strip() for line in lines if line.startswith("Tag:")]
    return tuple(sorted({tag for tags in compressed for tag in expand_tag(tags)}))


def build_metadata_file(name: str, version: str, python: str, requirements: Iterable[str]) -> bytes:
    """Return the content of a wheel's METADATA. `python` is a range such as `>=3.11`, and a requirement looks like
    `ifaddr>=0.2`."""
    requirement_lines = "".join(f"Requires-Dist: {requirement}\n" for requirement in requirements)
    return (
        f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\nRequires-Python: {python}\n{requirement_lines}".encode()
    )


def build_wheel_file(tags: Iterable[str]) -> bytes:
    """Return the content of the WHEEL file for a package without compiled parts.

    `tags` are its compatibility tags, such as `py3-none-any`.
    """
    tag_lines = "".join(f"Tag: {tag}\n" for tag in tags)
    return f"Wheel-Version: 1.0\nGenerator: picluster\nRoot-Is-Purelib: true\n{tag_lines}".encode()


def is_added_by_installer(path: str) -> bool:
    """Return whether an installer such as pip has added the file, so that it does not belong to the wheel."""
    folder, _, name = path.rpartition("/")
    return path.endswith(".pyc") or (folder.endswith(".dist-info") and name in INSTALLER_FILES)


def hash_for_record(content: bytes) -> str:
    """Return the SHA-256 of the content as RECORD has it, in URL-safe base64 without padding."""
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()


def _find_metadata_folder(files: Mapping[str, bytes]) -> str:
    """Return the name of the wheel's .dist-info folder. Raises ValueError unless there is exactly one, with WHEEL and
    METADATA.

    `files` is the unpacked wheel: each file's content by its path.
    """
    folders = {path.partition("/")[0] for path in files if path.partition("/")[0].endswith(".dist-info")}
    if len(folders) != 1:
        raise ValueError(f"not a wheel: {len(folders)} metadata folders")
    folder = folders.pop()
    if f"{folder}/WHEEL" not in files or f"{folder}/METADATA" not in files:
        raise ValueError(f"not a wheel: {folder} is missing WHEEL or METADATA")
    return folder


def _compress_tags(tags: Iterable[str]) -> str:
    """Join tags into the form of a file name, such as `py2.py3-none-any`. They must be all combinations of their parts, as
    in every wheel."""
    parts = zip(*(tag.split("-") for tag in tags), strict=True)
    return "-".join(".".join(sorted(set(part))) for part in parts)


def _build_zip_entry(path: str) -> zipfile.ZipInfo:
    """Return the zip header for a path, with a fixed date and mode so that the archive is reproducible."""
    entry = zipfile.ZipInfo(path, ZIP_EPOCH)
    entry.compress_type = zipfile.ZIP_DEFLATED
    entry.create_system = UNIX
    entry.external_attr = MODE
    return entry
