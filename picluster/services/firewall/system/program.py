"""Gives the kernel this node's packet rules. All tables whose names begin with `picluster_` are its own.

picluster-firewall load       if they have changed since the last time
picluster-firewall restore    in any case, and also the rules of Podman and of services if these are gone
"""

from __future__ import annotations

import os
import sys

from picluster.runtime.system.firewall.loader import load_rules


def main(arguments: list[str]) -> int:
    os.umask(0o022)
    try:
        if arguments[:1] == ["load"]:
            load_rules()
        elif arguments[:1] == ["restore"]:
            from picluster.services.firewall.system.restorer import restore_rules  # noqa: PLC0415  a load must be quick

            restore_rules()
        else:
            print("usage: picluster-firewall load | restore", file=sys.stderr)
            return 2
    except OSError as error:
        print(error, file=sys.stderr)
        return 1
    return 0
