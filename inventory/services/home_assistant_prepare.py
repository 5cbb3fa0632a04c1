"""Prepares Home Assistant's directory before each start: prepare.py DIRECTORY ADDRESS.

Each time, since one of Home Assistant's own backups may have replaced all files. They are copied and not mounted, because it
could not restore a backup otherwise.
"""

import json
import os
import re
import sys
from functools import partial
from pathlib import Path
from typing import Any

HERE = Path(__file__).parent
FIRST = {"automations.yaml": b"[]\n", "scripts.yaml": b"", "scenes.yaml": b"", "secrets.yaml": b""}
ENTRY = b"\n# Saves helpers within seconds, and answers the cluster's health check.\npicluster:\n"
MANIFEST = {"domain": "picluster", "name": "picluster", "version": "1.0.0", "dependencies": ["http"], "codeowners": []}
NEW_SETTINGS = {"version": 1, "minor_version": 4, "key": "core.config", "data": {"radius": 100}}


def write(name: str | Path, content: bytes) -> None:
    """Whole or not at all, and only if it differs."""
    file = Path(name)
    if file.exists() and file.read_bytes() == content:
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    beside = file.with_name(file.name + ".new")
    with beside.open("wb") as new:
        if file.exists():
            os.fchown(new.fileno(), file.stat().st_uid, file.stat().st_gid)
            os.fchmod(new.fileno(), file.stat().st_mode)
        new.write(content)
        new.flush()
        os.fsync(new.fileno())
    beside.replace(file)


def add_integration(integration: bytes, first: bytes) -> None:
    write("custom_components/picluster/__init__.py", integration)
    write("custom_components/picluster/manifest.json", json.dumps(MANIFEST).encode())
    file = Path("configuration.yaml")
    if not file.exists():
        for name, content in FIRST.items():
            if not Path(name).exists():
                write(name, content)
    text = file.read_bytes() if file.exists() else first
    write(file.resolve(), text if re.search(rb"(?m)^picluster:", text) else text + ENTRY)


def set_address(address: str) -> None:
    """Apps and devices get this URL. Without it, Home Assistant gives them the address of the Pi, which stays behind at a
    takeover. A URL that the owner has chosen stays."""
    file = Path(".storage/core.config")
    settings: dict[str, Any] = json.loads(file.read_bytes()) if file.exists() else NEW_SETTINGS
    if not settings["data"].get("internal_url"):
        settings["data"]["internal_url"] = "http://" + ("[" + address + "]" if ":" in address else address) + ":8123"
        write(file, json.dumps(settings).encode())


def main(directory: str, address: str) -> None:
    sources = [(HERE / name).read_bytes() for name in ("integration.py", "first-configuration.yaml")]
    os.chroot(directory)  # so that no link in there leads to a file of the Pi
    os.chdir("/")
    for step in (partial(add_integration, *sources), partial(set_address, address)):
        try:
            step()
        except (OSError, ValueError, LookupError, TypeError) as error:  # a full volume must not keep it from starting
            print("cannot prepare", directory + ":", repr(error), file=sys.stderr)


if __name__ == "__main__":
    main(*sys.argv[1:])
