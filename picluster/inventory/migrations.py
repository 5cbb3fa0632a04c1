"""Format 1 of the nodes' inventory names the files of apps in comments. Releases before 0.10.0 stored no other."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any

COMMENTS = {"compose": "is made from", "files": "has the files"}
COMMENT = re.compile(r'^# picluster: the app (\S+) (?:is made from (".*")|has the files (\[.*\]))$', re.MULTILINE)


def parse_app_comments(text: str) -> dict[str, dict[str, Any]]:
    """Return what the sections `[app_files.NAME]` would say. Releases before 0.7.0 have not recorded the `files`."""
    apps: dict[str, dict[str, Any]] = {}
    for app, compose, files in COMMENT.findall(text):
        apps.setdefault(app, {})["compose" if compose else "files"] = json.loads(compose or files)
    return apps


def format_app_comments(apps: Mapping[str, Mapping[str, Any]]) -> str:
    lines = ((app, COMMENTS[key], json.dumps(value)) for app, keys in apps.items() for key, value in keys.items())
    return "".join(f"# picluster: the app {' '.join(words)}\n" for words in lines)
