"""What `picluster up` installs for services: packages, files, units, and the executor."""

from picluster.provision.needs import Needs
from picluster.services.card.install import card_resources
from picluster.services.install.executor import resources
from picluster.services.install.logs import list_log_units
from picluster.services.install.rehearser import rehearser

PART = Needs(
    resources=lambda context: (*rehearser(context), *card_resources(context), *list_log_units(context)),
    daemons=lambda context, agent: resources(context, (agent.software, agent.account)),
)
