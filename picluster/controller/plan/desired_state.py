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
from picluster.agent.install.closings import record_closings
from picluster.controller.plan.closings import list_closings
from picluster.controller.plan.packet_rules import derive_packet_rules
from picluster.core.model.inventory import Inventory, Node
from picluster.features import load_feature_parts
from picluster.provision import network_settings, system_settings
from picluster.provision.facts import DiskFact, Facts, FactsQuery, FileFact, InterfaceFact, UnitFact, merge_queries
from picluster.provision.needs import Needs
from picluster.provision.node_context import (
    COMMAND_LINE,
    CONTEXT_QUERY,
    NETPLAN_PACKAGE,
    NETWORK_MANAGER,
    SSHD_CONFIG,
    UDEV,
    WATCHDOG,
    Material,
    NodeContext,
)
from picluster.provision.remote.steps.system import Run
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.resources import Directory, LineInFile, Resource, TextFile, build_managed_file
from picluster.provision.restarts import Effect
from picluster.provision.settings import Clock, HostName, Packages
from picluster.services.firewall.install import Firewall, list_saved_rules_resources
from picluster.services.install import desired_services
from picluster.services.old_addresses import install as old_addresses
from picluster.sites import taken_ports

SSH_DROP_IN = "/etc/ssh/sshd_config.d/10-picluster.conf"
"""sshd uses the first value that it finds, in the order of names (man 5 sshd_config); cloud-init writes a 50-."""
SSH_LOGIN = "PasswordAuthentication no\nKbdInteractiveAuthentication no\nPubkeyAuthentication yes\n"
SSH_KEEPALIVE = "ClientAliveInterval 15\nClientAliveCountMax 3\n"
"""A controller that lost its connection is disconnected after 45 s: its commands end, and the next controller may start."""
SSH_INCLUDE = "Include /etc/ssh/sshd_config.d/*.conf"
CLOUD_INIT_OFF = "/etc/cloud/cloud-init.disabled"


def list_desired_resources(
    inventory: Inventory, node: Node, material: Material, facts: Facts, *, now_s: float
) -> list[Resource]:
    """Return all resources that the node should have, in the order of their changes. `now_s` is the controller's time, in
    seconds since 1970."""
    context = NodeContext(inventory, node, material, facts, now_s)
    firewall = Firewall(context, derive_packet_rules(context))
    return [
        Clock("system", now_s),
        *_list_host_name_resources(context),
        *_list_login_key_resources(context),
        *taken_ports.list_resources(context),
        *firewall.list_files(),
        *desired_services.list_start_conditions(context),
        Packages("packages", _list_system_packages(context, firewall), _list_optional_packages(context, firewall)),
        *desired_services.list_service_resources(context),
        *system_settings.resources(context),
        *network_settings.resources(context),
        *list_saved_rules_resources(context),
        *firewall.list_activation(),
        record_closings(context, "ports", list_closings(inventory, node)),
        *agent.resources(context),
        *old_addresses.list_own_address_resources(context),
        *taken_ports.keep_proxy_stopped(context, desired_services.list_service_handlers(context)),
        *_list_sshd_resources(context),
        *_list_cloud_init_resources(context),
    ]


def build_fact_question(inventory: Inventory, node: Node, material: Material) -> FactsQuery:
    """Return the request for all facts that a plan may need on any kind of node, so that one round trip is enough.

    One case needs a second question: a login with an unusual home directory (`picluster.controller.plan.node_planner`).
    """
    services = desired_services.build_fact_query(inventory, node)
    disks = tuple(DiskFact(serial, "", ready=True) for serial in services.disks)
    with_devices = Facts(
        files=dict.fromkeys(services.secrets, _make_example_file("")), devices=frozenset(services.devices), disks=disks
    )
    # Services are most of the work, and need the same facts on every kind of node.
    without_services = replace(inventory, services=())
    resources = [
        resource
        for facts in _EXAMPLE_NODES
        for resource in list_desired_resources(without_services, node, material, facts, now_s=0.0)
    ]
    resources += list_desired_resources(inventory, node, material, with_devices, now_s=0.0)
    return merge_queries([CONTEXT_QUERY, services, *(resource.question for resource in resources)])


def _list_host_name_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that set the node's host name, and restart avahi after a change. A guest keeps its name."""
    if context.is_guest:
        return
    name = HostName("system", context.node.name)
    yield name
    if context.is_unit_active("avahi-daemon.service"):
        # avahi announces the name that it read at its start, and a node without a fixed address is found by that name.
        restart = (ChangeUnit("avahi-daemon.service", state="restarted"),)
        yield Effect("system", "avahi", "announces the old name", "avahi-daemon.service", (name,), restart)


def _list_login_key_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that put the controller's public key into the login user's authorized_keys."""
    account = context.account
    ssh_directory = f"{account.home}/.ssh"
    kind, blob, *_ = context.material.authorized_key.split()
    yield Directory("ssh", ssh_directory, 0o700, account.owner)
    yield LineInFile(
        "ssh",
        f"{ssh_directory}/authorized_keys",
        context.material.authorized_key.strip(),
        known_by=f"{kind} {blob}",
        owner=account.owner,
        mode=0o600,
    )


def _list_sshd_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield the resources that turn off SSH logins by password, and root's login unless root is the login user. A guest gets
    none, and neither does a node whose sshd reads its keys from another file.

    sshd's configuration is checked before the reload, so a broken one never takes effect. A controller that logs in through
    another program than sshd needs none of this.
    """
    if context.is_guest or context.has_custom_authorized_keys or SSHD_CONFIG not in context.facts.files:
        return
    root_login = "prohibit-password" if context.node.access.user == "root" else "no"
    text = f"{SSH_LOGIN}PermitRootLogin {root_login}\n{SSH_KEEPALIVE}"
    include = LineInFile("ssh", SSHD_CONFIG, SSH_INCLUDE, at_top=True)
    drop_in = build_managed_file("ssh", SSH_DROP_IN, text, "password login stops working; log in with `picluster ssh NODE`")
    yield include
    yield drop_in
    # With socket activation, sshd reads its files for each connection, and needs no reload.
    reload = (ChangeUnit("ssh.service", state="reloaded"),) if context.is_unit_active("ssh.service") else ()
    check = Run("/usr/sbin/sshd", "-t")
    yield Effect("ssh", "sshd", "has not reloaded the changed files", "ssh.service", (include, drop_in), (check, *reload))


def _list_system_packages(context: NodeContext, firewall: Firewall) -> tuple[str, ...]:
    """Return the packages that the inventory or picluster needs on the node.

    Those of the inventory that a service has too are left out, since they need their drop-ins first: `--only packages` would
    start them. picluster's own are needed without the part `services` too, as in a recovery.
    """
    service_packages = desired_services.list_service_packages(context)
    wished = (name for name in context.inventory.system.packages if name not in service_packages)
    return tuple(dict.fromkeys((*wished, *_list_required_packages(context, firewall))))


def _list_required_packages(context: NodeContext, firewall: Firewall) -> Iterator[str]:
    """Yield the packages that picluster itself needs on the node."""
    yield from system_settings.packages(context)
    yield from network_settings.packages(context)
    yield from firewall.list_packages()
    for needs in load_feature_parts("install", Needs):
        yield from needs.packages(context)


def _list_optional_packages(context: NodeContext, firewall: Firewall) -> tuple[str, ...]:
    """Return the packages that only the inventory asks for. If one is unavailable, the others are still installed."""
    needed = {*_list_required_packages(context, firewall)}
    return tuple(name for name in context.inventory.system.packages if name not in needed)


def _list_cloud_init_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield the file that disables cloud-init, once that has finished or failed.

    At each boot cloud-init would set the host name from the card's seed again (its module update_hostname). It does not
    repeat a failed first boot, so it is not needed after an error either.
    """
    has_finished = context.facts.cloud_init in {"done", "error"} or CLOUD_INIT_OFF in context.facts.files
    if has_finished and not context.is_guest:
        yield TextFile("cloud-init", CLOUD_INIT_OFF, b"")


def _make_example_file(text: str) -> FileFact:
    """Return the fact of a made-up file with this content, for the example nodes."""
    return FileFact("", 0o644, "root:root", text.encode())


_RUNNING_UNIT = UnitFact("loaded", "enabled", "active")
_WIFI = (InterfaceFact("wlan0", "", (), wireless=True, up=True),)
_EXAMPLE_NODES = (
    Facts(
        interfaces=_WIFI,
        cloud_init="done",
        files={
            COMMAND_LINE: _make_example_file(""),
            WATCHDOG: _make_example_file("inactive"),
            SSHD_CONFIG: _make_example_file(""),
        },
        packages={"raspberrypi-sys-mods": "", "rpi-swap": "", NETPLAN_PACKAGE: ""},
        units=dict.fromkeys((NETWORK_MANAGER, UDEV, "ssh.service", "avahi-daemon.service"), _RUNNING_UNIT),
    ),
    Facts(system="debian", interfaces=_WIFI, files={COMMAND_LINE: _make_example_file("")}, packages={"dphys-swapfile": ""}),
    Facts(interfaces=_WIFI),
    *(Facts(packages={package: ""}) for package in ("chrony", "ntpsec", "openntpd")),
)
"""One example of each kind of node: together they cover all facts that may be needed."""
