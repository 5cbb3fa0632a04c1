"""Copies netplan's files around each start of NetworkManager, and restores damaged ones. It changes no setting.

    picluster-netplan before|after FOLDER COPIES

The NetworkManager of Raspberry Pi OS trixie deletes these files and writes them anew at each start, without a sync
(https://github.com/raspberrypi/trixie-feedback/issues/99). A power cut then leaves them damaged or missing.
"""

from __future__ import annotations

import os
import shutil
import sys
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.atomic import open_replacement
from picluster.provision.netplan.damage import choose_repair, has_text

STARTING = "starting"
"""While this file exists among the copies, a missing file was deleted by NetworkManager and not by the owner."""


def main(arguments: list[str]) -> int:
    if len(arguments) < 3 or arguments[0] not in ("before", "after"):
        print("usage: picluster-netplan before|after FOLDER COPIES", file=sys.stderr)
        return 2
    os.umask(0o077)
    folder, copies = map(Path, arguments[1:3])
    try:
        if not folder.is_dir():
            return 0
        copies.mkdir(parents=True, exist_ok=True)
        return _prepare_start(folder, copies) if arguments[0] == "before" else _finish_start(folder, copies)
    except OSError as error:
        print(error, file=sys.stderr)
        return 1


def _prepare_start(folder: Path, copies: Path) -> int:
    if _restore_files(folder, copies):
        from picluster.core.portable.processes import run_interactively  # noqa: PLC0415  the network waits for this program

        # systemd has run netplan's generator before, with the damaged files.
        if code := run_interactively(("netplan", "generate")):
            return code
    _save_files(folder, copies)
    (copies / STARTING).touch()
    _sync(copies)
    return 0


def _finish_start(folder: Path, copies: Path) -> int:
    try:
        _save_files(folder, copies)
    finally:
        (copies / STARTING).unlink(missing_ok=True)
        _sync(copies)
    return 0


def _restore_files(folder: Path, copies: Path) -> bool:
    """Tell whether any file was restored."""
    was_starting = (copies / STARTING).exists()
    has_restored = False
    for copy in _list_files(copies):
        file = folder / copy.name
        try:
            repair = choose_repair(_read(file), _read(copy) or b"", was_starting=was_starting)
        except OSError as error:
            print(f"cannot compare {file} with its copy: {error}", file=sys.stderr)
            continue
        if repair == "restore":
            _copy_durably(copy, file)
            print(f"restored {file}, which was damaged or missing, from {copy}")
            has_restored = True
        elif repair == "forget":
            copy.unlink()
    return has_restored


def _save_files(folder: Path, copies: Path) -> None:
    for file in _list_files(folder):
        if has_text(content := _read(file)):
            _sync(file)
            if not _has_content(copies / file.name, content):
                _copy_durably(file, copies / file.name)
    _sync(folder)


def _list_files(folder: Path) -> list[Path]:
    return sorted(file for file in folder.iterdir() if file.suffix == ".yaml" and not file.name.startswith("."))


def _read(file: Path) -> bytes | None:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return None


def _has_content(file: Path, content: bytes | None) -> bool:
    with suppress(OSError):  # a copy that cannot be read is replaced
        return file.read_bytes() == content
    return False


def _copy_durably(source: Path, target: Path) -> None:
    """The copy keeps the owner, permissions and times."""
    draft = target.with_name(f"{target.name}.new")
    with open_replacement(target, 0o600, durable=True, draft=draft) as file:
        file.write(source.read_bytes())
        file.flush()
        status = source.stat()
        os.chown(draft, status.st_uid, status.st_gid)
        shutil.copystat(source, draft)


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
