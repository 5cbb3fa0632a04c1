"""Finds the login for a private registry: among the cluster's secrets, or where `docker login` and `podman login` left it
(man 5 containers-auth.json; docker/docker-credential-helpers)."""

from __future__ import annotations

import base64
import json
import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from picluster.core.model.encoding import decode
from picluster.core.portable.processes import capture
from picluster.core.secret_files import lines_of, value_of
from picluster.errors import ImageError, InventoryError

SECRET = "registries"  # noqa: S105  the name of a file
"""In the directory of secrets, with lines `REGISTRY USER PASSWORD`."""
HUB = ("docker.io", "index.docker.io", "registry-1.docker.io")
HUB_KEY = "https://index.docker.io/v1/"
"""Under this name Docker stores the login of Docker Hub."""
HELPER_S = 60.0
"""A helper may ask the user to unlock a keychain."""


@dataclass(frozen=True, slots=True)
class Login:
    user: str
    password: str = field(repr=False)
    source: str
    """Where it is stored, for messages."""

    @property
    def header(self) -> str:
        """RFC 7617."""
        return f"Basic {base64.b64encode(f'{self.user}:{self.password}'.encode()).decode()}"


class Logins:
    def __init__(self, secrets: Path, environment: Mapping[str, str] = os.environ) -> None:
        self.path = secrets / SECRET
        self._environment = environment

    def find(self, registry: str) -> Login | None:
        """Raises ImageError where a file or a helper that has logins cannot be read."""
        others = (self._of_program(path, registry) for path in self._files() if path.is_file())
        return self._own(registry) or next(filter(None, others), None)

    def _own(self, registry: str) -> Login | None:
        for number, line in lines_of(_text(self.path)) if self.path.exists() else ():
            words = [value_of(word) for word in line.split(maxsplit=2)]
            if len(words) < 3:
                raise ImageError(f"{self.path}, line {number}: expected a registry, a user and a password, with blanks")
            if _host(words[0]) == _host(registry):
                return Login(words[1], words[2], str(self.path))
        return None

    def _files(self) -> Iterator[Path]:
        environment = self._environment
        home = Path(environment.get("HOME") or Path.home())
        if named := environment.get("REGISTRY_AUTH_FILE"):
            yield Path(named)
        if runtime := environment.get("XDG_RUNTIME_DIR"):
            yield Path(runtime, "containers/auth.json")
        yield Path(environment.get("XDG_CONFIG_HOME") or home / ".config", "containers/auth.json")
        yield Path(environment.get("DOCKER_CONFIG") or home / ".docker", "config.json")

    def _of_program(self, path: Path, registry: str) -> Login | None:
        try:
            settings = json.loads(_text(path))
            stored = _entry(settings.get("auths"), registry)
            if stored and stored.get("auth"):
                user, _, password = base64.b64decode(stored["auth"]).decode().partition(":")
                return Login(user, password, str(path))
            helper = _entry(settings.get("credHelpers"), registry) or (stored is not None and settings.get("credsStore"))
        except (ValueError, AttributeError, TypeError):
            raise ImageError(f"{path} is not as `docker login` writes it. Correct it, or delete it") from None
        return self._of_helper(f"docker-credential-{helper}", registry) if helper else None

    def _of_helper(self, program: str, registry: str) -> Login | None:
        asked = HUB_KEY if registry in HUB else registry
        try:
            done = capture([program, "get"], HELPER_S, text=asked, environment=self._environment)
            if "credentials not found" in done.output:
                return None
            data = json.loads(done.output)
            return Login(data["Username"], data["Secret"], program)
        except (OSError, ValueError, KeyError, TypeError):
            raise ImageError(f"{program} gave no login for {registry}. Write one into {self.path}") from None


def _entry(table: Mapping[str, Any] | None, registry: str) -> Any:
    return next((value for name, value in (table or {}).items() if _host(name) == _host(registry)), None)


def _host(name: str) -> str:
    """Docker also stores URLs. Podman's logins for a part of a registry match no host."""
    host = re.sub(r"^https?://([^/]*).*", r"\1", name).lower()
    return HUB[0] if host in HUB else host


def _text(path: Path) -> str:
    try:
        return decode(path.read_bytes(), str(path)).text
    except (OSError, InventoryError):
        raise ImageError(f"{path} cannot be read. Save it as text in UTF-8 that you may read") from None
