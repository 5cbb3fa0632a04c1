"""Prepares Home Assistant's directory before each start: prepare.py DIRECTORY ADDRESS [PASSWORD_FILE].

Each time, since one of Home Assistant's own backups may have replaced all files. They are copied and not mounted, because it
could not restore a backup otherwise.
"""

import base64
import ctypes
import json
import os
import re
import sys
import uuid
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

HERE = Path(__file__).parent
INITIAL_FILES = {"automations.yaml": b"[]\n", "scripts.yaml": b"", "scenes.yaml": b"", "secrets.yaml": b""}
ENTRY = b"\n# Saves helpers within seconds, and answers the cluster's health check.\npicluster:\n"
MANIFEST = {"domain": "picluster", "name": "picluster", "version": "1.0.0", "dependencies": ["http"], "codeowners": []}
NEW_SETTINGS = {"version": 1, "minor_version": 4, "key": "core.config", "data": {"radius": 100}}
PASSWORD_FILE = "/var/lib/picluster/mounts/home-assistant/run/secrets/first-password"  # noqa: S105  a path
USER = "owner"


def write_if_changed(name: str | Path, content: bytes, mode: int = 0o666) -> None:
    """Replace the file atomically if its content differs. Its owner and mode stay; `mode` is for a new file."""
    file = Path(name)
    if file.exists() and file.read_bytes() == content:
        return
    file.parent.mkdir(parents=True, exist_ok=True)
    temporary = file.with_name(file.name + ".new")
    with open(temporary, "wb", opener=partial(os.open, mode=mode)) as stream:
        if file.exists():
            os.fchown(stream.fileno(), file.stat().st_uid, file.stat().st_gid)
            os.fchmod(stream.fileno(), file.stat().st_mode)
        stream.write(content)
        stream.flush()
        os.fsync(stream.fileno())
    temporary.replace(file)


def add_integration(integration: bytes, initial_configuration: bytes) -> None:
    """Install the integration `picluster`, and enable it in configuration.yaml, which is created if it is missing."""
    write_if_changed("custom_components/picluster/__init__.py", integration)
    write_if_changed("custom_components/picluster/manifest.json", json.dumps(MANIFEST).encode())
    file = Path("configuration.yaml")
    if not file.exists():
        for name, content in INITIAL_FILES.items():
            if not Path(name).exists():
                write_if_changed(name, content)
    text = file.read_bytes() if file.exists() else initial_configuration
    write_if_changed(file.resolve(), text if re.search(rb"(?m)^picluster:", text) else text + ENTRY)


def set_address(address: str) -> None:
    """Set Home Assistant's internal URL to the floating address, unless the owner has chosen one.

    Apps and devices get this URL. Without it, they get the address of the Pi, which stays behind at a takeover.
    """
    file = Path(".storage/core.config")
    settings: dict[str, Any] = json.loads(file.read_bytes()) if file.exists() else NEW_SETTINGS
    if not settings["data"].get("internal_url"):
        settings["data"]["internal_url"] = "http://" + ("[" + address + "]" if ":" in address else address) + ":8123"
        write_if_changed(file, json.dumps(settings).encode())


def read_store(key: str, **empty: list[Any]) -> Any:
    """Return the content of one of Home Assistant's files in .storage, or that of a new one with the data `empty`."""
    file = Path(".storage", key)
    return json.loads(file.read_bytes()) if file.exists() else {"version": 1, "key": key, "data": empty}


def has_owner() -> bool:
    """Tell whether Home Assistant would refuse to create an account for a visitor (components/onboarding/__init__.py)."""
    with suppress(ValueError, LookupError, TypeError):
        if "user" in read_store("onboarding", done=[])["data"]["done"]:
            return True
    return any(user["is_owner"] for user in read_store("auth", users=[])["data"]["users"])


def hash_password(password: bytes, library: ctypes.CDLL) -> str:
    """Return the bcrypt hash as Home Assistant stores it (auth/providers/homeassistant.py; man 3 crypt_gensalt)."""
    library.crypt_gensalt.restype = ctypes.c_char_p
    library.crypt.restype = ctypes.c_char_p
    salt = library.crypt_gensalt(b"$2b$", ctypes.c_ulong(12), os.urandom(16), 16)
    hashed = library.crypt(password, salt) if password and salt else None
    if not hashed or not hashed.startswith(b"$2b$"):
        raise ValueError("the password is missing, or cannot be hashed")
    return base64.b64encode(hashed).decode()


def add_owner(password_hash: str) -> None:
    """Create the owner's account. The user comes last, so an interrupted run is repeated."""
    logins = read_store("auth_provider.homeassistant", users=[])
    others = [login for login in logins["data"]["users"] if login["username"] != USER]
    logins["data"]["users"] = [*others, {"username": USER, "password": password_hash}]
    accounts = read_store("auth", users=[], credentials=[], refresh_tokens=[])
    user_id = uuid.uuid4().hex
    rights = {"group_ids": ["system-admin"], "is_owner": True, "is_active": True, "system_generated": False}
    accounts["data"]["users"].append({"id": user_id, "name": "Owner", **rights})
    provider = {"auth_provider_type": "homeassistant", "auth_provider_id": None, "data": {"username": USER}}
    accounts["data"]["credentials"].append({"id": uuid.uuid4().hex, "user_id": user_id, **provider})
    for store in (logins, accounts):
        write_if_changed(f".storage/{store['key']}", json.dumps(store).encode(), 0o600)


def main(directory: str, address: str, password_file: str = PASSWORD_FILE) -> None:
    """Install the integration, set the internal URL and create the owner's account in Home Assistant's directory.

    Only a failure of the last step keeps it from starting, since its first visitor would become its owner.
    """
    sources = [(HERE / name).read_bytes() for name in ("integration.py", "first-configuration.yaml")]
    password = Path(password_file).read_bytes().strip() if Path(password_file).exists() else b""
    library = ctypes.CDLL("libcrypt.so.1")
    os.chroot(directory)  # so that no link in there leads to a file of the Pi
    os.chdir("/")
    for step in (partial(add_integration, *sources), partial(set_address, address)):
        try:
            step()
        except (OSError, ValueError, LookupError, TypeError) as error:  # a full volume must not keep it from starting
            print("cannot prepare", directory + ":", repr(error), file=sys.stderr)
    try:
        if not has_owner():
            add_owner(hash_password(password, library))
    except (OSError, ValueError, LookupError, TypeError) as error:
        sys.exit(f"cannot create the owner's account in {directory}/.storage: {error!r}")


if __name__ == "__main__":
    main(*sys.argv[1:])
