"""Sees through programs such as `sudo` and `timeout`, which run another command on the same machine."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence

WRAPPERS = {
    "sudo": r"(?:-[nEHis]+ |-[nEHis]*[ug] \S+ |\w+=\S* )*",
    "doas": r"(?:-n |-u \S+ )*",
    "runuser": r"-u \S+ ",
    "env": r"(?:-i |\w+=\S* )*",
    "timeout": r"(?:-[ks] \S+ |-\S+ )*\d\S* ",
    "flock": r"(?:-[wE] \S+ |-\S+ )*[^-]\S* ",
    "nice": r"(?:-n \S+ |-\S+ )*",
    "ionice": r"(?:-[cn] \S+ |-\S+ )*",
    "xargs": r"(?:-[InPL] \S+ |-\S+ )*",
    "systemd-cat": r"(?:-[tp] \S+ |-\S+ )*",
    **dict.fromkeys(("nohup", "setsid", "time", "exec", "chronic", "cronic", "run-one"), ""),
}
"""Each with a pattern for its own arguments, of which each ends with a space. Any other program may run its command
elsewhere."""
SHELLS = ("sh", "bash", "dash", "zsh", "su", "runuser")
DOCKER_VARIABLE = re.compile(r"\s*DOCKER_(?:HOST|CONTEXT|CONFIG)\s*=")
"""These choose the machine to which Docker talks (docker(1), "Environment variables")."""


def count_wrapping_words(words: Sequence[str]) -> int:
    """Return how many words at the beginning only lead to another command on this machine."""
    start = 0
    while start < len(words) and (pattern := WRAPPERS.get(posixpath.basename(words[start]))) is not None:
        arguments = "".join(re.sub(r"\s", "_", word) + " " for word in words[start + 1 :])
        if (match := re.match(f"{pattern}(?:-- )?", arguments)) is None:
            break
        start += 1 + match[0].count(" ")
    return start


def runs_text_here(words: Sequence[str]) -> bool:
    """Tell whether the text after the `-c` of this command is run by a shell of this machine, as with `flock FILE -c`."""
    rest = words[count_wrapping_words(words) :]
    return bool(rest) and posixpath.basename(rest[0]) in (*SHELLS, "-c")
