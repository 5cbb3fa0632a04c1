"""Keeps the users of sites in the cluster's secrets."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable
from pathlib import Path

from picluster.core.console.dialogue import ask_at_terminal
from picluster.core.model.inventory import Inventory
from picluster.core.portable.permissions import is_private, make_private_directory, suggest_make_private_command
from picluster.core.system.files import create_file, replace_file_without_backup
from picluster.errors import PiclusterError
from picluster.inventory.files import read_document, read_file, read_inventory
from picluster.inventory.site_users import (
    LOCKED,
    USER_NAME,
    find_hash_problem,
    format_password_command,
    format_userlist,
    format_users,
    make_password,
    name_password_file,
    name_userlist_file,
    name_users_file,
    needs_password_file,
    parse_users,
)
from picluster.provision.secrets import PRIVATE, locate_secrets, open_secrets
from picluster.sites import relay
from picluster.sites.settings import Sites

BCRYPT_COST = 5
"""This is the default of `htpasswd -B`. HAProxy computes the hash for every request."""
LONGEST_PASSWORD_BYTES = 72
"""bcrypt ignores the rest."""


def prepare_userlists(path: Path, inventory: Inventory, say: Callable[[str], None]) -> None:
    """Write each list of users in HAProxy's format into the secrets of the inventory at `path`, for the nodes.

    `say` gets a warning for each user who has no password yet, or whose hash has to be made from a password file. Raises
    PiclusterError if a list is empty or has a hash that HAProxy cannot check.
    """
    for list_name, site_key in {name: key for key, name in reversed(_find_user_lists(inventory).items())}.items():
        file = locate_secrets(path) / name_users_file(list_name)
        hashes = _read_users(file)
        if not hashes:
            command = format_password_command("USER", site_key)
            raise PiclusterError(f"{site_key} requires a login, but there are no users in {file}. Run: {command}")
        for user, password_hash in hashes.items():
            command = format_password_command(user, site_key)
            password_file = file.with_name(name_password_file(user, list_name))
            if needs_password_file(password_hash) and password_file.exists():
                hashes[user] = _hash_password_file(password_file, password_hash)
                say(f"! {user} logs in to {site_key} with the password in {password_file}. To change it, run: {command}")
            elif password_hash == LOCKED:
                say(f"! {user} has no password for {site_key} yet. Run: {command}")
            elif problem := find_hash_problem(password_hash):
                raise PiclusterError(f"HAProxy cannot check the hash of {user} in {file} because {problem}. Run: {command}")
        _write_secret(locate_secrets(path) / name_userlist_file(list_name), format_userlist(list_name, hashes))


def prepare_relay_key(path: Path, inventory: Inventory) -> None:
    """Create the secrets by which reverse proxies know each other, if a site needs them. Raises PiclusterError."""
    sites = inventory.setting(Sites)
    if not sites or not relay.list_relayed_sites(inventory, sites):
        return
    file = locate_secrets(path) / relay.KEY_SECRET
    _write_secret(file, read_file(file, "Delete it").text if file.exists() else relay.format_key_file(os.urandom(24)))
    if not (file := locate_secrets(path) / relay.CERTIFICATE_SECRET).exists():
        from picluster.volumes.system.certificate import make_certificate  # noqa: PLC0415  its library takes a moment to load

        _write_secret(file, make_certificate(relay.SERVER_NAME))


def store_site_password(path: Path, login: str, *, asks: bool) -> Path:
    """Add the user of `login`, which is `USER@SITE`, to the secrets of the inventory at `path`, or change the password.

    With `asks`, the password is asked for at the terminal. Of a typed one only the hash is stored: the user's password file
    is deleted, and the file of hashes is returned. If none is typed, a password is generated and also written in plain text
    to a file, which is returned. Raises PiclusterError for an invalid site, name or password.
    """
    import bcrypt  # noqa: PLC0415  only this needs it

    lists = _find_user_lists(read_inventory(path))
    site_key = next((key for key in lists if login.endswith(f"@{key}")), None)
    if site_key is None:
        fix = f"Sites with a login: {', '.join(lists)}" if lists else 'Add users = "family" to its section first'
        raise PiclusterError(f"{login} is not USER@SITE for a site with a login. {fix}")
    user = login.removesuffix(f"@{site_key}")
    if not USER_NAME.fullmatch(user):
        raise PiclusterError("a username may contain only letters, digits and ._@+-")
    users_file = open_secrets(path).directory / name_users_file(lists[site_key])
    hashes = _read_users(users_file)
    typed_password = ask_at_terminal(f"Password for {login} [Enter: generate one]: ", secret=True) if asks else ""
    password = typed_password or make_password(os.urandom)
    if not password.isprintable() or len(password.encode()) > LONGEST_PASSWORD_BYTES:
        raise PiclusterError(f"a password must be at most {LONGEST_PASSWORD_BYTES} bytes long, with no control characters")
    password_file = users_file.with_name(name_password_file(user, lists[site_key]))
    hashes[user] = bcrypt.hashpw(password.encode(), bcrypt.gensalt(BCRYPT_COST)).decode()
    _write_secret(users_file, format_users(hashes))
    if typed_password:
        password_file.unlink(missing_ok=True)
        return users_file
    _write_secret(password_file, f"{password}\n")
    return password_file


def list_stored_users(path: Path, list_name: str) -> set[str]:
    """Return the users of a list in the secrets of the inventory at `path`, even if its file has mistakes."""
    return {user for _, user in _read_lines(path, list_name) if user}


def remove_stored_user(path: Path, list_name: str, user: str) -> None:
    """Take a user out of a list in the secrets, with the generated password. Other lines stay as they are."""
    file = locate_secrets(path) / name_users_file(list_name)
    users = list_stored_users(path, list_name)
    if user in users:
        # `up` refuses an empty list, so the last user stays in it without a password.
        last = [f"{user}:{LOCKED}\n"] if users == {user} else []
        others = [line for line, name in _read_lines(path, list_name) if name != user]
        replace_file_without_backup(file, "".join((*last, *others)).encode())
    file.with_name(name_password_file(user, list_name)).unlink(missing_ok=True)


def _read_lines(path: Path, list_name: str) -> list[tuple[str, str]]:
    """Return each line of a list's file with its user, which is empty if it names none."""
    file = locate_secrets(path) / name_users_file(list_name)
    lines = read_document(file).text.splitlines(keepends=True) if file.exists() else []
    return [
        (line, line.strip().partition(":")[0] if ":" in line and not line.lstrip().startswith("#") else "") for line in lines
    ]


def _hash_password_file(file: Path, old_hash: str) -> str:
    """Return the bcrypt hash of the password in a file. Raises PiclusterError if the password is unusable.

    The salt follows from the old hash, so that each run gives the nodes the same list.
    """
    import bcrypt  # noqa: PLC0415  as above

    password = read_file(file, "Restore it").text.rstrip("\r\n")
    if not password.isprintable() or not 0 < len(password.encode()) <= LONGEST_PASSWORD_BYTES:
        raise PiclusterError(f"{file} must contain one line with a password of at most {LONGEST_PASSWORD_BYTES} bytes")
    salt = f"$2b${BCRYPT_COST:02}${hashlib.sha256(old_hash.encode()).hexdigest()[:21]}."
    return bcrypt.hashpw(password.encode(), salt.encode()).decode()


def _find_user_lists(inventory: Inventory) -> dict[str, str]:
    """Return the name of the list of users for each site that has a login."""
    sites = inventory.setting(Sites)
    return {site.key: site.users for site in sites.sites if site.users} if sites else {}


def _read_users(file: Path) -> dict[str, str]:
    """Return the password hashes by user, or none if the file is missing. Raises PiclusterError if others may read it."""
    if not file.exists():
        return {}
    if not is_private(file):
        raise PiclusterError(f"{file} is readable by other users. Run: {suggest_make_private_command(file)}")
    return parse_users(read_file(file, "Restore it").text, str(file))


def _write_secret(file: Path, text: str) -> None:
    """Create or update a file that only its owner may read. Raises PiclusterError."""
    try:
        make_private_directory(file.parent)
        if not file.exists():
            create_file(file, text, PRIVATE)
        elif file.read_bytes() != text.encode():
            replace_file_without_backup(file, text.encode())
    except OSError as error:
        raise PiclusterError(f"{file} cannot be written: {error.strerror}") from error
