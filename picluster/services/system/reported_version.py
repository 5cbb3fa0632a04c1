"""The installed version of a service, as a node tells it to the others."""

from __future__ import annotations

from _blake2 import blake2s  # the module behind hashlib.blake2s; hashlib itself would load OpenSSL into the executor
from functools import lru_cache
from pathlib import Path

from picluster.provision.versions import STAMPS, Version, stamp_name

KEY = Path("/etc/picluster/cluster.key")
ReportedVersion = tuple[int, str, tuple[int, ...] | None, bool]
"""The `version`, `digest`, `ports` and `is_removal` of a `ServiceReport`."""
UNKNOWN_VERSION: ReportedVersion = (0, "", None, False)


def read_reported_version(service: str, stamps: str = STAMPS, key: Path = KEY) -> ReportedVersion:
    """Return what the node reports of the service's installed version.

    The digest uses the cluster's key, since it covers secrets, and heartbeats are not encrypted. The files are only read
    when they have changed. `stamps` is the directory of the stamp files, and `key` the file of that key.
    """
    stamp = _find_stamp(stamps, service)
    try:
        return _read_version(service, stamp, key, stamp.stat().st_mtime_ns, key.stat().st_mtime_ns)
    except OSError:
        return UNKNOWN_VERSION


@lru_cache(maxsize=256)
def _find_stamp(stamps: str, service: str) -> Path:
    """Return the path of the stamp file that records the service's installed version.

    `stamps` is the directory of these files. The file need not exist.
    """
    return Path(stamps, stamp_name(service))


@lru_cache(maxsize=256)
def _read_version(service: str, stamp: Path, key: Path, *_changed_ns: int) -> ReportedVersion:
    """`_changed_ns` only invalidates the cache."""
    version = Version.from_stamp_text(stamp.read_text(encoding="utf-8"))
    digest = blake2s(key.read_bytes() + version.digest.encode(), digest_size=4).hexdigest()
    return version.number, digest, version.ports_of(service), version.is_removal
