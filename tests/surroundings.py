"""Takes the person's own settings out of a run: a test that is about one of them sets it itself."""

import json
import os
import re
from contextlib import contextmanager

PERSONAL = re.compile(
    r"TERM|COLORTERM|(NO|FORCE)_COLOR|PYTHON_COLORS|TTY_\w+|COLUMNS|LINES|EDITOR|VISUAL|SSH_AUTH_SOCK|SUDO_\w+|WSL_\w+"
    r"|NOTIFY_SOCKET|WATCHDOG_\w+|DOCKER_CONFIG|REGISTRY_AUTH_FILE|RESTIC_\w+|PARALLEL|CI"
)
PROXY = re.compile(r"(http|https|all|no)_proxy", re.IGNORECASE)
PROXIES = "PICLUSTER_TESTS_PROXIES"
"""Keeps the variables of proxies, which cannot reach the tests' servers, for what is fetched from a package index."""


def tidy(environment):
    proxies = {name: value for name, value in environment.items() if PROXY.fullmatch(name)}
    for name in [*proxies, *filter(PERSONAL.fullmatch, environment)]:
        del environment[name]
    if proxies:
        environment[PROXIES] = json.dumps(proxies)


@contextmanager
def proxied(environment=os.environ):
    """Within the block, the person's proxies are set again."""
    proxies = {name: value for name, value in json.loads(environment.get(PROXIES, "{}")).items() if name not in environment}
    environment.update(proxies)
    try:
        yield
    finally:
        for name in proxies:
            environment.pop(name, None)
