"""Tells caches from data by their paths, for the controller and the node program. Any system can import this."""

from __future__ import annotations

import posixpath
import re

CACHE = re.compile(
    r"""/(?:dev|run|var/(?:lib/(?:apt|logrotate|php/sessions)|lock|run))/.*
    | .*/(?:\.?caches?|__pycache__|\.npm|logs?|supervise)/.*
    | .*(?:\.(?:lock|pid|pyc|swp|te?mp|log(?:[.-][0-9-]+)?(?:\.gz)?)|/\.\w+_history|-shm)""",
    re.VERBOSE | re.IGNORECASE | re.DOTALL,
)
TEMPORARY = re.compile(r".*/te?mp/(.*)", re.IGNORECASE | re.DOTALL)
"""Apps also keep unfinished work there, such as uploads that wait in a queue."""
RUNTIME_FILE = re.compile(
    r"""(?:.*/)?(?:
        (?:hsperfdata_|jna-|jetty-|tomcat|vertx-|pip-|pymp-|_MEI|go-build|\.net|\.dotnet|\.org\.chromium|puppeteer)[^/]*/.*
      | (?:[^/]*[-_.](?:caches?|temp)(?:[-_][^/]*)?|\.cache\w*|pids|sessions|transcodes?|node_modules)/.*
      | (?:client_body|proxy|fastcgi|scgi|uwsgi)/(?:[0-9]+/)*[0-9]{10}
      | sess_\w+ | [^/]*\.(?:so(?:\.[0-9]+)*|dll|jar|class|node|lck|cache))""",
    re.VERBOSE | re.IGNORECASE | re.DOTALL,
)
"""What language runtimes and web servers keep in a temporary directory, and make again."""
MARKER_BYTES = 1_000
"""A smaller temporary file without an extension is a sign of life or readiness."""
DATABASE = re.compile(r".*(?:\.(?:db3?|s3db|sqlite3?)|-wal|-journal|/[0-9]{6}\.log)", re.IGNORECASE | re.DOTALL)
"""SQLite's files, and the logs of LevelDB and RocksDB."""


def is_cache(path: str, size: int) -> bool:
    """Guess whether nobody would miss the file. This only chooses the words of a notice."""
    if DATABASE.fullmatch(path):
        return False
    temporary = TEMPORARY.fullmatch(path)
    is_marker = size < MARKER_BYTES and not posixpath.splitext(path)[1]
    return bool(CACHE.fullmatch(path) or (temporary and (is_marker or RUNTIME_FILE.fullmatch(temporary[1]))))
