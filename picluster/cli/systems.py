"""The verbs that cannot work on every system, and what to do there instead."""

from __future__ import annotations

from picluster.core.portable.host import NAME

LINUX, UNIX = ("Linux",), ("Linux", "macOS")
ON_NODES = "`picluster up` installs it on the Pis"
LIMITED = {
    "agent": (UNIX, ON_NODES),
    "companion": (LINUX, ON_NODES),
    "executor": (UNIX, ON_NODES),
    "replicator": (LINUX, ON_NODES),
    "notifier": (LINUX, "`picluster notify add` installs it on the Pis"),
    "reload": (UNIX, "it is for a node, so run: picluster run --root -- picluster reload"),
    "demo": (UNIX, "run it in WSL (`wsl --install`), where it needs no Pi and no network"),
    "lab": (LINUX, "run it in a virtual machine with Debian"),
    "spread": (UNIX, "run it in WSL, or on a Pi as the controller"),
}
"""By verb, its systems and the advice on others. The daemons that macOS has are those of the demo."""
NODE_LIBRARIES = frozenset({"fcntl", "grp", "pwd", "termios"})
"""Parts of Python that Windows lacks. Only options for nodes, such as `--run-dir`, load them."""


def refusal(verb: str, system: str = NAME) -> str:
    """Why the verb cannot work on this system, as the end of a sentence; empty where it can."""
    systems, advice = LIMITED.get(verb, ((system,), ""))
    return "" if system in systems else f"this does not work on {system}; {advice}"
