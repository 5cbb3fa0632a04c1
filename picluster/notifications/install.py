"""What `picluster up` installs for notifications: the notifier on every node, if the cluster has a receiver."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.agent.install.companion import PART as AGENT
from picluster.agent.install.companion import UNITS
from picluster.notifications.commands.stored_settings import build_node_settings
from picluster.notifications.paths import SECRET, SETTINGS, STATE, UNIT
from picluster.notifications.settings import Kind, Settings, settings_text
from picluster.provision.needs import AgentFiles, Needs
from picluster.provision.node_context import NodeContext
from picluster.provision.resources import AbsentFile, Directory, Resource, TextFile, build_managed_file
from picluster.provision.restarts import RetiredUnit, Service
from picluster.provision.settings import User

USER = "picluster-notifier"
SYSUSERS = "/etc/sysusers.d/picluster-notifier.conf"


def packages(context: NodeContext) -> Iterator[str]:
    """Yield the Debian packages that a node needs for the cluster's kinds of receivers."""
    settings = context.material.find_supply(Settings)
    kinds = {receiver.kind for receiver in settings.receivers} if settings else set()
    if kinds:
        yield "ca-certificates"
    if Kind.APPRISE in kinds:
        yield "apprise"


def daemons(context: NodeContext, agent: AgentFiles) -> Iterator[Resource]:
    """Yield the resources that install the notifier on a node, or that remove it if the cluster has no receiver."""
    settings = context.material.find_supply(Settings)
    path = f"{UNITS}/{UNIT}"
    if settings is None:
        yield from (RetiredUnit(AGENT, UNIT, path), AbsentFile(AGENT, SETTINGS, secret=True))
        return
    meaning = f"faults are reported to {', '.join(receiver.name for receiver in settings.receivers)}"
    secret = TextFile(AGENT, SETTINGS, settings_text(settings).encode(), 0o600, secret=True, meaning=meaning)
    unit = TextFile(AGENT, path, context.material.units[UNIT].encode())
    account = build_managed_file(AGENT, SYSUSERS, f'u {USER} - "picluster notifications"\n')
    yield from (account, User(AGENT, USER, SYSUSERS))
    yield from (Directory(AGENT, STATE, 0o700, f"{USER}:{USER}"), secret, unit)
    yield Service(AGENT, UNIT, (agent.software, agent.account, secret, unit))


PART = Needs(packages, daemons=daemons, supply=build_node_settings, secrets=((SECRET, SETTINGS),))
