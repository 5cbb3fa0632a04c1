"""Finds the login for a private registry: among the cluster's secrets, or where `docker login` and `podman login` left it
(man 5 containers-auth.json; docker/docker-credential-helpers). Also tells which registries may be asked without TLS."""

from __future__ import annotations

import base64
import ipaddress
import json
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import field
from pathlib import Path
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.text_encoding import decode
from picluster.core.portable.processes import capture
from picluster.core.secret_files import list_significant_lines, unquote_secret_value
from picluster.errors import ImageError, InventoryError

SECRET = "registries"  # noqa: S105  the name of a file
"""The file in the secrets folder that has lines `REGISTRY USER PASSWORD`, and `http://REGISTRY` to allow plain HTTP."""
PLAIN_LINE = re.compile(r"http://\S+", re.IGNORECASE)
HUB = ("docker.io", "index.docker.io", "registry-1.docker.io")
HUB_KEY = "https://index.docker.io/v1/"
"""The name under which Docker stores the login of Docker Hub."""
HELPER_S = 60.0
"""How long a credential helper may take. It may ask the user to unlock a keychain."""


@frozen_dataclass
class Login:
    user: str
    password: str = field(repr=False)
    source: str
    """The file or helper that stores the login, for messages."""

    @property
    def header(self) -> str:
        """The value of the HTTP header Authorization for this login, in the scheme Basic (RFC 7617)."""
        return f"Basic {base64.b64encode(f'{self.user}:{self.password}'.encode()).decode()}"


class Logins:
    def __init__(self, secrets: Path, environment: Mapping[str, str] = os.environ) -> None:
        self.path = secrets / SECRET
        self._environment = environment

    def find(self, registry: str) -> Login | None:
        """Return the login for the registry from the cluster's secrets, or else from Podman or Docker, or None.

        Raises ImageError if a file or a helper that has logins cannot be read.
        """
        stored_logins = (self._find_in_auth_file(path, registry) for path in self._list_auth_files() if path.is_file())
        return self._find_in_secrets(registry) or next(filter(None, stored_logins), None)

    def allows_plain_http(self, registry: str) -> bool:
        """Tell whether the owner has allowed it: in the cluster's secrets, or as one of Docker's `insecure-registries`.

        Raises ImageError if the former cannot be read.
        """
        lines = (unquote_secret_value(line.strip()) for _, line in self._list_lines())
        entries = (*filter(PLAIN_LINE.fullmatch, lines), *self._list_insecure_registries())
        return any(_normalize_host(entry) == registry.lower() or _is_in_network(registry, entry) for entry in entries)

    def _list_insecure_registries(self) -> Iterator[str]:
        """The files are those of Docker Desktop, of rootless Docker and of the usual daemon (man 8 dockerd)."""
        home = Path(self._environment.get("HOME") or Path.home())
        settings = Path(self._environment.get("XDG_CONFIG_HOME") or home / ".config")
        for folder in (home / ".docker", settings / "docker", Path("/etc/docker")):
            with suppress(ImageError, ValueError, LookupError, TypeError):  # a file that is of no use allows nothing
                yield from map(str, json.loads(_read_text(folder / "daemon.json"))["insecure-registries"])

    def _list_lines(self) -> list[tuple[int, str]]:
        return list(list_significant_lines(_read_text(self.path))) if self.path.exists() else []

    def _find_in_secrets(self, registry: str) -> Login | None:
        """Return the registry's login from the cluster's secret `registries`, or None. Raises ImageError for a bad line."""
        for number, line in self._list_lines():
            fields = [unquote_secret_value(text) for text in line.split(maxsplit=2)]
            if len(fields) == 1 and PLAIN_LINE.fullmatch(fields[0]):
                continue
            if len(fields) < 3:
                raise ImageError(
                    f"{self.path}, line {number}: expected a registry, a user and a password, separated by spaces"
                )
            if _normalize_host(fields[0]) == _normalize_host(registry):
                return Login(fields[1], fields[2], str(self.path))
        return None

    def _list_auth_files(self) -> Iterator[Path]:
        """Yield the paths at which Podman and Docker may store logins, in the order in which they are searched."""
        environment = self._environment
        home = Path(environment.get("HOME") or Path.home())
        if auth_file := environment.get("REGISTRY_AUTH_FILE"):
            yield Path(auth_file)
        if runtime := environment.get("XDG_RUNTIME_DIR"):
            yield Path(runtime, "containers/auth.json")
        yield Path(environment.get("XDG_CONFIG_HOME") or home / ".config", "containers/auth.json")
        yield Path(environment.get("DOCKER_CONFIG") or home / ".docker", "config.json")

    def _find_in_auth_file(self, path: Path, registry: str) -> Login | None:
        """Return the registry's login from a file of Docker or Podman, or by running the credential helper that it names, or
        None. Raises ImageError if the file is malformed or the helper fails."""
        try:
            settings = json.loads(_read_text(path))
            entry = _find_registry_entry(settings.get("auths"), registry)
            if entry and entry.get("auth"):
                user, _, password = base64.b64decode(entry["auth"]).decode().partition(":")
                return Login(user, password, str(path))
            helper = _find_registry_entry(settings.get("credHelpers"), registry) or (
                entry is not None and settings.get("credsStore")
            )
        except (ValueError, AttributeError, TypeError):
            raise ImageError(f"{path} is not in the format of `docker login`. Fix or delete it") from None
        return self._ask_credential_helper(f"docker-credential-{helper}", registry) if helper else None

    def _ask_credential_helper(self, program: str, registry: str) -> Login | None:
        """Run a credential helper of Docker, and return its login for the registry, or None if it has none. Raises
        ImageError.

        `program` is the helper's executable.
        """
        server = HUB_KEY if registry in HUB else registry
        try:
            completed = capture([program, "get"], HELPER_S, text=server, environment=self._environment)
            if "credentials not found" in completed.output:
                return None
            credentials = json.loads(completed.output)
            return Login(credentials["Username"], credentials["Secret"], program)
        except (OSError, ValueError, KeyError, TypeError):
            raise ImageError(f"{program} returned no credentials for {registry}. Add them to {self.path}") from None


def _find_registry_entry(table: Mapping[str, Any] | None, registry: str) -> Any:
    """Return the table's value whose key names this registry in any spelling, or None."""
    return next((value for name, value in (table or {}).items() if _normalize_host(name) == _normalize_host(registry)), None)


def _normalize_host(name: str) -> str:
    """Return the host of a registry's name or URL in lower case, with `docker.io` for all names of Docker Hub.

    Docker also stores URLs. Podman's logins for a part of a registry match no host.
    """
    host = re.sub(r"^https?://([^/]*).*", r"\1", name.lower())
    return HUB[0] if host in HUB else host


def _is_in_network(registry: str, network: str) -> bool:
    """Tell whether the registry is named by an IPv4 address, and `network` is a range with it, such as `10.0.0.0/8`."""
    with suppress(ValueError):
        return "/" in network and ipaddress.ip_address(registry.partition(":")[0]) in ipaddress.ip_network(network, False)
    return False


def _read_text(path: Path) -> str:
    """Return the file's decoded text. Raises ImageError if it cannot be read."""
    try:
        return decode(path.read_bytes(), str(path)).text
    except (OSError, InventoryError):
        raise ImageError(f"{path} cannot be read. Save it as a readable UTF-8 text file") from None
