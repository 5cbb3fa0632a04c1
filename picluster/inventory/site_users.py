"""The users who may open a site: files in the format of htpasswd, and the lists that HAProxy gets from them.

HAProxy checks a hash with crypt(3), for every request. Messages never quote a hash.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Mapping

from picluster.errors import PiclusterError

LIST_NAME = re.compile(r"[a-z0-9][a-z0-9._-]{0,99}")
USER_NAME = re.compile(r"\w[\w.@+-]{0,99}")
LOCKED = "!"
"""A user with this in place of a hash cannot log in."""
BCRYPT = re.compile(r"\$2[aby]\$(0[4-9]|[1-3][0-9])\$[./A-Za-z0-9]{53}")
MD5_CRYPT = re.compile(r"\$1\$[./A-Za-z0-9]{1,8}\$[./A-Za-z0-9]{22}")
SHA_CRYPT = re.compile(r"\$[56]\$(?:rounds=([0-9]{4,9})\$)?[./A-Za-z0-9]{1,16}\$(?:[./A-Za-z0-9]{43}){1,2}")
APACHE_PREFIXES = ("$apr1$", "{SHA}")
HIGHEST_COST = 10
MOST_ROUNDS = 50_000
"""A thread of HAProxy serves nobody while it computes a hash, and its watchdog ends the process if that takes seconds."""


def name_users_file(list_name: str) -> str:
    """Return the name of the owner's htpasswd file for a list of users, in the cluster's secrets."""
    return f"{list_name}.htpasswd"


def name_userlist_file(list_name: str) -> str:
    """Return where in the cluster's secrets `up` keeps a list of users in HAProxy's format."""
    return f"sites/{list_name}.users.cfg"


def name_password_file(user: str, list_name: str) -> str:
    """Return where in the cluster's secrets the owner finds a password that was made up."""
    return f"{user}@{list_name}.password"


def make_password(random_bytes: Callable[[int], bytes]) -> str:
    """Return a random password of 24 lower-case letters and digits."""
    return base64.b32encode(random_bytes(15)).decode().lower()


def parse_users(text: str, source: str) -> dict[str, str]:
    """Return the password hashes by user from the text of an htpasswd file. Raises PiclusterError for a malformed line."""
    hashes = {}
    for number, line in enumerate(map(str.strip, text.splitlines()), 1):
        if not line or line.startswith("#"):
            continue
        user, colon, password_hash = line.partition(":")
        if not colon or ":" in password_hash or not USER_NAME.fullmatch(user):
            raise PiclusterError(
                f"line {number} of {source} is not USER:HASH, where USER consists of letters, digits and ._@+-"
            )
        hashes[user] = password_hash
    return hashes


def format_users(hashes: Mapping[str, str]) -> str:
    """Return the text of an htpasswd file with these users and hashes."""
    return "".join(f"{user}:{password_hash}\n" for user, password_hash in hashes.items())


def find_hash_problem(password_hash: str) -> str:
    """Return why HAProxy cannot check this password hash, or an empty string if it can."""
    too_slow = "it takes too long to compute on each request"
    if match := BCRYPT.fullmatch(password_hash):
        return too_slow if int(match[1]) > HIGHEST_COST else ""
    if match := SHA_CRYPT.fullmatch(password_hash):
        return too_slow if int(match[1] or 0) > MOST_ROUNDS else ""
    if password_hash.startswith(APACHE_PREFIXES):
        return "it is in one of Apache's own formats"
    return "" if MD5_CRYPT.fullmatch(password_hash) else "it is neither bcrypt nor SHA-crypt"


def needs_password_file(password_hash: str) -> bool:
    """Tell whether Apache and Traefik can check this hash, and HAProxy cannot. The user's password is then in a file."""
    is_too_slow = BCRYPT.fullmatch(password_hash) and find_hash_problem(password_hash)
    return bool(is_too_slow or password_hash.startswith(APACHE_PREFIXES))


def format_userlist(list_name: str, hashes: Mapping[str, str]) -> str:
    """Return a section of HAProxy's configuration, with the users whose hashes it can check."""
    usable = (user for user, password_hash in hashes.items() if not find_hash_problem(password_hash))
    return f"userlist {list_name}\n" + "".join(f"    user '{user}' password '{hashes[user]}'\n" for user in usable)


def format_password_command(user: str, site_key: str) -> str:
    """Return the command line that sets a user's password for a site. `site_key` is the site's host name, with its path if
    it has one."""
    return f"picluster services password {user}@{site_key}"
