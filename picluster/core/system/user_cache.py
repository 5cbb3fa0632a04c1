"""Where picluster caches files for the user (XDG Base Directory Specification)."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path


def locate_cache(name: str, environment: Mapping[str, str] = os.environ, default: Path | None = None) -> Path:
    """Return the directory of one cache, without creating it. `default` replaces ~/.cache if XDG_CACHE_HOME is not set."""
    return Path(environment.get("XDG_CACHE_HOME") or default or Path.home() / ".cache") / "picluster" / name
