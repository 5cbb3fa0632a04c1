"""The files and units of scheduled commands on a node. Each is named after `TimedCommand.full_name`."""

COMMANDS = "/var/lib/picluster/timers"
"""The folder with a file for each command. Only root may read one, and an edit of it needs no reload of systemd."""
RESULTS = "/run/picluster-timers"
"""The notifier reads each command's last `TimedRun` here."""
RUNNER = "/opt/picluster/bin/python3 -I -B -m picluster.services.timers.system.runner"


def name_unit(full_name: str, kind: str) -> str:
    """Return the name of a scheduled command's systemd unit. `kind` is `service` or `timer`.

    `full_name` identifies the scheduled command; the result is `picluster-timer-FULL_NAME.KIND`.
    """
    return f"picluster-timer-{full_name}.{kind}"
