"""The command lines by which units call `picluster.runtime`. The runtime imports this too, so it stays light."""

from __future__ import annotations

import re
from enum import StrEnum
from functools import lru_cache

RUNTIME = "/usr/local/libexec/picluster-runtime"
RUNTIME_MODULE = "picluster.runtime.system.program"
SCRIPT_NAME = "picluster-step"
SCRIPT = f"/usr/local/libexec/{SCRIPT_NAME}"
"""Forwards a single step to the runtime."""
HEALTH_LOOP = "/usr/local/libexec/picluster-check-loop"
FIREWALL_REQUEST = "mend-firewall"
"""The file in the agent's run directory that starts `picluster-firewall.service`."""
PLAIN_WORD = r"[A-Za-z0-9_@+=:,./-]+"
SECRET_WORD = re.compile(r"\$\{PICLUSTER_WORD_[0-9]+\}")
"""Stands for a word of a command with a password. The unit gets it as a variable from the secret at `WORDS_FILE`, since
every user of a node can read its inventory and its units."""
RESTORE_UNFINISHED = "restore-unfinished"


class UnitStep(StrEnum):
    """The names of single steps. During an upgrade, the units of the neighbouring release call them too."""

    CHECK_PERMIT = "check-permit"
    CHECK_ORDERS = "check-orders"
    CHECK_MARKERS = "check-markers"
    CHECK_FOLDERS = "check-folders"
    CHECK_SHARES = "check-shares"
    PREPARE_UPDATE = "prepare-update"
    MAKE_FOLDERS = "make-folders"
    PREPARE_FIREWALL = "prepare-firewall"
    RELOAD_NETWORK = "reload-network"
    REQUIRE_VERIFICATION = "require-verification"
    TRIM_LOGS = "trim-logs"
    DRAIN = "drain"
    AWAIT_ACCESS_RULES = "await-guards"
    AWAIT_HANDOVER = "await-handover"


@lru_cache(maxsize=1_024)
def format_step(step: UnitStep, *arguments: str | int) -> str:
    """Return the command line by which a unit calls this step."""
    return " ".join(_quote_word(str(word)) for word in (SCRIPT, step, *arguments))


def format_runtime_command(command: str, service: str, *arguments: str) -> str:
    """`picluster.runtime.system.program` lists the commands."""
    return " ".join(map(_quote_word, (RUNTIME, command, service, *arguments)))


def describe_interrupted_restore(service: str) -> str:
    return f"its restore was interrupted. Run: picluster restore {service}"


def _quote_word(word: str) -> str:
    """Escape an argument for a unit's command line, where systemd replaces percent signs and variables, and removes quotes
    (man 5 systemd.service). The placeholder of a secret stays as it is."""
    if SECRET_WORD.fullmatch(word):
        return word
    word = word.replace("%", "%%").replace("$", "$$")
    if re.fullmatch(PLAIN_WORD, word):
        return word
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n").replace("\r", "\\r").replace("\t", "\\t")
    return f'"{escaped}"'
