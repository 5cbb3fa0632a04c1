"""The wanted state of a node, in the order of the changes. docs/reference/provisioning.md explains each setting.

The order matters:

1. the clock, before anything checks certificates or the date of package lists;
2. the host name, so that sudo does not wait for a name server;
3. the controller's key, so that it can log in again whatever fails later;
4. packages, since the next parts need them;
5. system, network, agent;
6. services, whose conditions were written before any package (`picluster.services.install.desired_services`);
7. SSH without passwords, after the key was installed;
8. disabling cloud-init, last, since it may still be running.

Every decision depends on facts, so a node that is replaced by another kind of machine gets what that machine needs.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.agent.install import agent
from picluster.core.model.inventory import Inventory, Node
from picluster.features import parts
from picluster.provision import network, system
from picluster.provision.facts import DiskFact, Facts, FileFact, InterfaceFact, Question, UnitFact, merged
from picluster.provision.needs import Needs
from picluster.provision.node_context import (
    COMMAND_LINE,
    LOOKED_AT,
    NETWORK_MANAGER,
    SSHD_CONFIG,
    UDEV,
    WATCHDOG,
    Material,
    NodeContext,
)
from picluster.provision.resources import Directory, Line, Resource, TextFile, ours
from picluster.provision.restarts import Effect
from picluster.provision.settings import Clock, HostName, Packages
from picluster.provision.steps import ChangeUnit, Run
from picluster.services.install import desired_services
from picluster.sites import taken_ports

PARTS = ("system", "packages", "ssh", "network", "agent", "services", "cloud-init")
"""The values of `--only`."""
SSH_DROP_IN = "/etc/ssh/sshd_config.d/10-picluster.conf"
"""sshd uses the first value that it finds, in the order of names (man 5 sshd_config); cloud-init writes a 50-."""
SSH_LOGIN = "PasswordAuthentication no\nKbdInteractiveAuthentication no\nPubkeyAuthentication yes\n"
SSH_SILENCE = "ClientAliveInterval 15\nClientAliveCountMax 3\n"
"""A controller that lost its connection is disconnected after 45 s: its commands end, and the next controller may start."""
SSH_INCLUDE = "Include /etc/ssh/sshd_config.d/*.conf"
CLOUD_INIT_OFF = "/etc/cloud/cloud-init.disabled"


def wanted(inventory: Inventory, node: Node, material: Material, facts: Facts, *, now_s: float) -> list[Resource]:
    """The resources of this node, in order. `now_s` is the controller's time, in seconds since 1970."""
    context = NodeContext(inventory, node, material, facts, now_s)
    return [
        Clock("system", now_s),
        *_names(context),
        *_key(context),
        *taken_ports.list_resources(context),
        *desired_services.conditions(context),
        Packages("packages", _packages(context), _wished(context)),
        *desired_services.files(context),
        *system.resources(context),
        *network.resources(context),
        *agent.resources(context),
        *taken_ports.keep_door_stopped(context, desired_services.handlers(context)),
        *_no_passwords(context),
        *_cloud_init(context),
    ]


def questions(inventory: Inventory, node: Node, material: Material) -> Question:
    """Everything that `wanted` and its resources may compare, for any kind of node: one question, one round trip.

    One case needs a second question: a login with an unusual home directory (`picluster.provision.compare.unasked`).
    """
    services = desired_services.question(inventory, node)
    disks = tuple(DiskFact(serial, "", ready=True) for serial in services.disks)
    with_devices = Facts(
        files=dict.fromkeys(services.secrets, _a_file("")), devices=frozenset(services.devices), disks=disks
    )
    # Services are most of the work, and need the same facts on every kind of node.
    without_services = replace(inventory, services=())
    resources = [resource for facts in _ALL_SORTS for resource in wanted(without_services, node, material, facts, now_s=0.0)]
    resources += wanted(inventory, node, material, with_devices, now_s=0.0)
    return merged([LOOKED_AT, services, *(resource.question for resource in resources)])


def _names(context: NodeContext) -> Iterator[Resource]:
    if context.guest:
        return
    name = HostName("system", context.node.name)
    yield name
    if context.active("avahi-daemon.service"):
        # avahi announces the name that it read at its start, and a node without a fixed address is found by that name.
        restart = (ChangeUnit("avahi-daemon.service", state="restarted"),)
        yield Effect("system", "avahi", "announces the old name", "avahi-daemon.service", (name,), restart)


def _key(context: NodeContext) -> Iterator[Resource]:
    account = context.account
    place = f"{account.home}/.ssh"
    kind, blob, *_ = context.material.authorized_key.split()
    yield Directory("ssh", place, 0o700, account.owner)
    yield Line(
        "ssh",
        f"{place}/authorized_keys",
        context.material.authorized_key.strip(),
        known_by=f"{kind} {blob}",
        owner=account.owner,
        mode=0o600,
    )


def _no_passwords(context: NodeContext) -> Iterator[Resource]:
    """sshd's configuration is checked before the reload, so a broken one never takes effect. A controller that logs in
    through another program than sshd needs none of this."""
    if context.guest or context.keys_elsewhere or SSHD_CONFIG not in context.facts.files:
        return
    root = "prohibit-password" if context.node.access.user == "root" else "no"
    text = f"{SSH_LOGIN}PermitRootLogin {root}\n{SSH_SILENCE}"
    include = Line("ssh", SSHD_CONFIG, SSH_INCLUDE, at_top=True)
    drop_in = ours("ssh", SSH_DROP_IN, text, "password login ends; log in with `picluster ssh NODE`")
    yield include
    yield drop_in
    # With socket activation, sshd reads its files for each connection, and needs no reload.
    reload = (ChangeUnit("ssh.service", state="reloaded"),) if context.active("ssh.service") else ()
    check = Run("/usr/sbin/sshd", "-t")
    yield Effect("ssh", "sshd", "has not read the changed files", "ssh.service", (include, drop_in), (check, *reload))


def _packages(context: NodeContext) -> tuple[str, ...]:
    """Without the packages of services, which need their drop-ins first: `--only packages` would start them."""
    needed = [*context.inventory.system.packages, *_own_packages(context)]
    services = desired_services.packages(context)
    return tuple(name for name in dict.fromkeys(needed) if name not in services)


def _own_packages(context: NodeContext) -> Iterator[str]:
    """Packages that picluster itself needs."""
    yield from system.packages(context)
    yield from network.packages(context)
    for needs in parts("install", Needs):
        yield from needs.packages(context)


def _wished(context: NodeContext) -> tuple[str, ...]:
    """Packages that only the inventory asks for: if one is missing, the others are still installed."""
    needed = {*_own_packages(context)}
    return tuple(name for name in context.inventory.system.packages if name not in needed)


def _cloud_init(context: NodeContext) -> Iterator[Resource]:
    """At each boot cloud-init would set the host name from the card's seed again (its module update_hostname). It does not
    repeat a failed first boot, so it is not needed after an error either."""
    served = context.facts.cloud_init in {"done", "error"} or CLOUD_INIT_OFF in context.facts.files
    if served and not context.guest:
        yield TextFile("cloud-init", CLOUD_INIT_OFF, b"")


def _a_file(text: str) -> FileFact:
    return FileFact("", 0o644, "root:root", text.encode())


_RUNS = UnitFact("loaded", "enabled", "active")
_WIFI = (InterfaceFact("wlan0", "", (), wireless=True, up=True),)
_ALL_SORTS = (
    Facts(
        interfaces=_WIFI,
        cloud_init="done",
        files={COMMAND_LINE: _a_file(""), WATCHDOG: _a_file("inactive"), SSHD_CONFIG: _a_file("")},
        packages={"raspberrypi-sys-mods": "", "rpi-swap": ""},
        units=dict.fromkeys((NETWORK_MANAGER, UDEV, "ssh.service", "avahi-daemon.service"), _RUNS),
    ),
    Facts(system="debian", interfaces=_WIFI, files={COMMAND_LINE: _a_file("")}, packages={"dphys-swapfile": ""}),
    Facts(interfaces=_WIFI),
    *(Facts(packages={package: ""}) for package in ("chrony", "ntpsec", "openntpd")),
)
"""One example of each kind of node: together they cover all facts that may be needed."""
