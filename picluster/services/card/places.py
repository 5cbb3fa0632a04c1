"""The files and commands by which the parts of this package find each other."""

UNIT = "picluster-card.service"
REQUEST = "/run/picluster/check-card"
"""The file that the companion creates to start the unit. The unit removes it at its end."""
USAGE = "/run/picluster-card/usage.json"
PROGRAMS = "/opt/picluster/bin/python3 -I -B -m picluster.services.card.system"
DROP_IN = "/etc/systemd/system/container-.service.d/picluster.card.conf"
"""A drop-in for the units of all containers (man 5 systemd.unit). Running ones need no restart for it."""
