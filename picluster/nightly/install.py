"""What `picluster up` installs for the nightly run: an account on each Pi, and the key and units on the one in charge."""

from __future__ import annotations

import json
from collections.abc import Iterator

from picluster.agent.install.companion import PART as AGENT
from picluster.agent.install.companion import UNITS
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.nightly import AUTHORIZED_KEYS, HOME, KEY, LAST_RUN, UNIT, Nightly
from picluster.nightly.commands.login_key import NightlyLogin, prepare_login
from picluster.nightly.inventory import DEFAULTS
from picluster.nightly.places import ACCOUNT, CACHE, KNOWN_HOSTS, MEMORY, OBSTACLES, TIMER, UNFINISHED
from picluster.nightly.rules.images import find_app_obstacle
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.needs import Needs
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change
from picluster.provision.remote.steps.files import Remove
from picluster.provision.remote.steps.system import Run
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.resources import HEADING, ROOT, AbsentFile, Directory, Resource, TextFile, build_managed_file
from picluster.provision.restarts import RetiredUnit, Service
from picluster.provision.settings import User

RESUMER = "picluster-nightly.path"
SYSUSERS = "/etc/sysusers.d/picluster-nightly.conf"
SUDO_RULE = "/etc/sudoers.d/021_picluster-nightly"


@frozen_dataclass
class RetiredRun:
    """The unit of a node that is no longer in charge, with the records that it has written."""

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(files=(f"{UNITS}/{UNIT}",))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        if f"{UNITS}/{UNIT}" in facts.files:
            forget = Run("rm", "-rf", LAST_RUN, MEMORY, UNFINISHED, CACHE)
            steps = (ChangeUnit(UNIT, state="stopped"), forget, Remove(f"{UNITS}/{UNIT}"))
            yield Change(AGENT, "the nightly run", "is no longer needed", steps)


def list_resources(context: NodeContext) -> Iterator[Resource]:
    """A witness that is no Pi gets no account, since the run must not be root on somebody's laptop or NAS."""
    settings = context.inventory.setting(Nightly)
    login = context.material.find_supply(NightlyLogin)
    if settings and login and not context.is_guest:
        yield from _list_account_resources(settings, login)
    else:
        yield from (AbsentFile(AGENT, path) for path in (AUTHORIZED_KEYS, SUDO_RULE))
    if settings and login and settings.node == context.node.name:
        yield from _list_run_resources(context, settings, login)
    else:
        yield from (RetiredUnit(AGENT, name, f"{UNITS}/{name}") for name in (TIMER, RESUMER))
        yield from (RetiredRun(), AbsentFile(AGENT, KEY, secret=True))
        yield from (AbsentFile(AGENT, path) for path in (KNOWN_HOSTS, OBSTACLES))


def _list_account_resources(settings: Nightly, login: NightlyLogin) -> Iterator[Resource]:
    yield build_managed_file(AGENT, SYSUSERS, f'u {ACCOUNT} - "picluster nightly run" {HOME} /bin/sh\n')
    yield User(AGENT, ACCOUNT, SYSUSERS)
    yield from (Directory(AGENT, path, 0o755, ROOT) for path in (HOME, f"{HOME}/.ssh"))
    yield TextFile(AGENT, SUDO_RULE, f"{HEADING}{ACCOUNT} ALL=(root) NOPASSWD: ALL\n".encode(), 0o440)
    meaning = f"{settings.node} can log in as root, to install updates and reboot every night at {settings.at}"
    yield TextFile(AGENT, AUTHORIZED_KEYS, f"restrict {login.public_key}\n".encode(), meaning=meaning)


def _list_run_resources(context: NodeContext, settings: Nightly, login: NightlyLogin) -> Iterator[Resource]:
    yield TextFile(AGENT, KEY, login.private_key, 0o600, secret=True)
    yield TextFile(AGENT, KNOWN_HOSTS, "".join(map(login.host_keys, context.inventory.node_names)).encode())
    apps = {service.app for service in context.inventory.services}  # none while the first question to the node is built
    obstacles = {app: find_app_obstacle(context.inventory, app) for app in settings.apps if app in apps}
    yield TextFile(AGENT, OBSTACLES, f"{json.dumps(obstacles, indent=2)}\n".encode())
    units = context.material.units
    texts = {UNIT: units[UNIT], TIMER: units[TIMER].replace(DEFAULTS.at, settings.at), RESUMER: units[RESUMER]}
    unit, timer, resumer = (TextFile(AGENT, f"{UNITS}/{name}", text.encode()) for name, text in texts.items())
    yield from (unit, timer, resumer, Service(AGENT, TIMER, (unit, timer)), Service(AGENT, RESUMER, (resumer,)))


PART = Needs(resources=list_resources, supply=prepare_login)
