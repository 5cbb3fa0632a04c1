"""What `picluster up` installs for volumes: the replicator, and disks."""

from picluster.provision.needs import Needs
from picluster.volumes.install.replicator import resources

PART = Needs(daemons=lambda context, agent: resources(context, (agent.software, agent.configuration), agent.inventory))
