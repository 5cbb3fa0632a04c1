"""The installed version of a service, as a node tells it to the others."""

from __future__ import annotations

from _blake2 import blake2s  # the module behind hashlib.blake2s; hashlib itself would load OpenSSL into the executor
from functools import lru_cache
from pathlib import Path

from picluster.provision.versions import STAMPS, Version, stamp_name

KEY = Path("/etc/picluster/cluster.key")


def reported_version(service: str, stamps: str = STAMPS, key: Path = KEY) -> tuple[int, str]:
    """Its number, and its digest under the cluster's key: it covers secrets, and heartbeats are not encrypted. The files are
    only read when they have changed."""
    stamp = _find_stamp(stamps, service)
    try:
        return _read(stamp, key, stamp.stat().st_mtime_ns, key.stat().st_mtime_ns)
    except OSError:
        return 0, ""


@lru_cache(maxsize=256)
def _find_stamp(stamps: str, service: str) -> Path:
    return Path(stamps, stamp_name(service))


@lru_cache(maxsize=256)
def _read(stamp: Path, key: Path, *_changed_ns: int) -> tuple[int, str]:
    version = Version.read(stamp.read_text(encoding="utf-8"))
    return version.number, blake2s(key.read_bytes() + version.digest.encode(), digest_size=4).hexdigest()
