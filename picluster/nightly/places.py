"""The names and paths that only the nightly run uses. `picluster.core.model.nightly` has those that others need."""

from picluster.core.model.nightly import HOME

ACCOUNT = "picluster-nightly"
TIMER = "picluster-nightly.timer"
KNOWN_HOSTS = "/etc/picluster/nightly.known_hosts"
OBSTACLES = "/etc/picluster/nightly.obstacles.json"
"""Why each app cannot be updated. The controller judges that, since the nodes' inventory hides the apps' settings."""
MEMORY = f"{HOME}/memory.json"
UNFINISHED = f"{HOME}/unfinished.json"
"""Exists during a run. If it is left, as by a reboot, picluster-nightly.path has that run concluded."""
CACHE = "/var/cache/picluster-nightly"
"""The layers of an image, until the nodes have them."""
