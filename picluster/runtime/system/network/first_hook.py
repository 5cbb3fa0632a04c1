"""The hook that 0.5.0 has installed for the containers of apps runs this module, until `picluster up` replaces that hook."""

import sys

from picluster.runtime.system.hook import run_hook

if __name__ == "__main__":
    sys.exit(run_hook("network"))
