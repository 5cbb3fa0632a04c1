"""What `picluster up` installs for services: packages, files, units, and the executor."""

from picluster.provision.needs import Needs
from picluster.services.card.install import build_card_resources
from picluster.services.install.agent_units import list_executor_resources, list_rehearser_resources
from picluster.services.install.logs import list_log_units

PART = Needs(
    resources=lambda context: (
        *list_rehearser_resources(context),
        *build_card_resources(context),
        *list_log_units(context),
    ),
    daemons=lambda context, agent: list_executor_resources(context, (agent.software, agent.account)),
)
