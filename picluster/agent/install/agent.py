"""The part `agent` of the wanted state: user, software, configuration, key, unit, and the companion.

avahi stays as it is: it announces the machine's address, and the agent announces itself beside it
(docs/concepts/discovery.md).
"""

from __future__ import annotations

import hashlib
import tomllib
from collections.abc import Iterator, Mapping
from functools import lru_cache

from picluster.agent.configuration import list_fixed_settings
from picluster.agent.install import companion, sudo_rules
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import ORDERS_DIR
from picluster.core.private_values import HIDDEN, Hider, replace_in_section
from picluster.core.texts.amounts import join_with_and
from picluster.features import load_feature_parts
from picluster.provision.facts import FileFact
from picluster.provision.needs import AgentFiles, Needs
from picluster.provision.node_context import NodeContext
from picluster.provision.resources import AbsentFile, Directory, Link, Resource, TextFile, build_managed_file
from picluster.provision.restarts import Service, StartSettings
from picluster.provision.settings import GroupMembership, OldSoftware, Software, User

PART = "agent"
USER = "picluster"
PROGRAM = "picluster"
HOME = "/opt/picluster"
UNIT = "picluster.service"
UNITS = "/etc/systemd/system"
SYSUSERS = "/etc/sysusers.d/picluster.conf"
OPERATOR = "/etc/sysusers.d/picluster-operator.conf"
OPERATORS_GROUPS = (USER, "systemd-journal")
CONFIGURATION = "/etc/picluster"
INVENTORY = f"{CONFIGURATION}/cluster.toml"
DIGEST_LENGTH = 12
"""Length of the digest in the name of the software's directory."""
FRESH = "/etc/avahi/services/picluster-fresh.service"
"""The service file that the first boot of a card writes (`images/announce.sh`)."""


@frozen_dataclass
class _InventoryFile(TextFile):
    def _build_diff(self, file: FileFact | None) -> str:
        """Until a full `up`, the services that a plan takes from the Pis may be as picluster 0.9.0 has stored them."""
        return "" if _has_variables(self.content) else TextFile._build_diff(self, file)

    def may_show(self, installed: bytes) -> bool:
        """An inventory of picluster 0.9.0 or earlier has the values of its containers."""
        hides_more = HIDDEN.encode() in self.content and HIDDEN.encode() not in installed
        return not (_has_variables(installed) or (hides_more and b"\napp = " in installed))


@lru_cache(maxsize=8)
def _has_variables(inventory: bytes) -> bool:
    """What cannot be read may have some."""
    hider = Hider()
    try:
        for section in tomllib.loads(inventory.decode()).get("services", {}).values():
            replace_in_section(section, hider)
    except (ValueError, AttributeError, TypeError):
        return True
    return bool(hider.values)


def resources(context: NodeContext) -> Iterator[Resource]:
    """Yield all that a node needs for the agent and the other daemons: user, software, configuration, key and units."""
    software = Software(PART, f"{HOME}-{compute_software_digest(context)}", HOME, PROGRAM, context.material.wheels)
    sysusers_file = TextFile(PART, SYSUSERS, context.material.sysusers.encode())
    agent_toml, inventory, key = build_configuration_files(context)
    service = TextFile(PART, f"{UNITS}/{UNIT}", context.material.units[UNIT].encode())
    yield from (sysusers_file, User(PART, USER, SYSUSERS))
    yield from _build_operator_resources(context)
    yield from (software, Link(PART, f"/usr/local/bin/{PROGRAM}", f"{HOME}/bin/{PROGRAM}"))
    yield from sudo_rules.resources(context, PART, HOME)
    yield Directory(PART, ORDERS_DIR, 0o755, f"{USER}:{USER}")
    yield from (agent_toml, inventory, key, service)
    fixed = StartSettings(PART, repr(list_fixed_settings(context.inventory, context.node)))
    restart_for = (software, sysusers_file, service, agent_toml, fixed)
    reload_reason = _explain_needed_reload(context)
    restart_only = _has_missed_epoch(context)
    yield Service(PART, UNIT, restart_for, (inventory, key), False, reload_reason, restart_only, _describe_handover(context))
    yield from companion.resources(context, (software, sysusers_file))
    for needs in load_feature_parts("install", Needs):
        yield from needs.daemons(context, AgentFiles(software, sysusers_file, agent_toml, inventory))
    yield OldSoftware(PART, HOME)
    # The card announced a fresh Pi; now the agent announces it. avahi notices the removed file by itself.
    yield AbsentFile(PART, FRESH)


def _build_operator_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield the group memberships that let the controller's login command the agent and read the journal without sudo.
    There are none for root, on a guest, or for a login that /etc/passwd lacks."""
    user = context.node.access.user
    passwd = context.file_text("/etc/passwd")
    # A login that only a directory service knows must not get a local account of the same name.
    is_directory_user = bool(passwd) and not any(line.startswith(f"{user}:") for line in passwd.splitlines())
    if user == "root" or context.is_guest or is_directory_user:
        yield AbsentFile(PART, OPERATOR)
        return
    lines = "".join(f"m {user} {group}\n" for group in OPERATORS_GROUPS)
    yield build_managed_file(PART, OPERATOR, lines)
    yield GroupMembership(PART, user, OPERATORS_GROUPS, OPERATOR)


def compute_software_digest(context: NodeContext) -> str:
    """Return a short digest of the wheels and the node's Python version: a system upgrade needs a new environment."""
    python = ".".join(context.facts.python.split(".")[:2])
    return hashlib.sha256(f"{context.material.software} {python}".encode()).hexdigest()[:DIGEST_LENGTH]


def build_configuration_files(context: NodeContext) -> tuple[TextFile, TextFile, TextFile]:
    """Return the node's agent.toml, cluster.toml and cluster.key, which `picluster.agent.configuration` reads."""
    return (
        build_managed_file(PART, f"{CONFIGURATION}/agent.toml", f'node = "{context.node.name}"\n'),
        _InventoryFile(PART, INVENTORY, context.material.inventory_text, meaning=_describe_address_changes(context)),
        TextFile(
            PART,
            f"{CONFIGURATION}/cluster.key",
            context.material.cluster_key,
            mode=0o600,
            owner=f"{USER}:{USER}",
            secret=True,
        ),
    )


def compute_configuration_digest(context: NodeContext) -> str:
    """Return the digest that an agent with the wanted files reports: SHA-256 of their hexadecimal digests in a row."""
    digests = (hashlib.sha256(file.content).hexdigest() for file in build_configuration_files(context))
    return hashlib.sha256("".join(digests).encode()).hexdigest()


def _describe_address_changes(context: NodeContext) -> str:
    """Describe which floating addresses this inventory adds and removes, compared with that on the node; empty if none."""
    old_addresses = _parse_address_names(context.file_text(INVENTORY))
    new_addresses = {str(floating.address): floating.name for floating in context.inventory.configuration.addresses}
    removed = [
        f"{name} {address} will stop responding" for address, name in old_addresses.items() if address not in new_addresses
    ]
    apps = {service.app for service in context.inventory.services}  # the plan names a new app, with its address
    announced = apps.difference(old_addresses.values())
    added = [
        f"{name} {address} will start responding"
        for address, name in new_addresses.items()
        if address not in old_addresses and name not in announced
    ]
    return "; ".join((*removed, *added))


@lru_cache(maxsize=8)
def _parse_address_names(text: str) -> Mapping[str, str]:
    """Return the names of the floating addresses by IP address, from the text of an inventory of any version.

    Invalid TOML gives none. Usually the text is valid, since the agent has read it.
    """
    try:
        section = tomllib.loads(text).get("addresses", {})
    except tomllib.TOMLDecodeError:
        return {}
    tables = section.items() if isinstance(section, dict) else ()
    return {str(table["address"]): name for name, table in tables if isinstance(table, dict) and "address" in table}


def _describe_handover(context: NodeContext) -> str:
    """Return the plan's remark on the addresses that the agent hands over before a restart; empty if it holds none."""
    held = context.facts.agent.holds if context.facts.agent else ()
    return f"hands over {join_with_and(held)} to another node first" if held else ""


def _explain_needed_reload(context: NodeContext) -> str:
    """Return why the running agent must read its files again: its epoch or the digest of its files differs. The text is
    empty if neither does, or if no agent runs."""
    running = context.facts.agent
    epoch = context.inventory.configuration.epoch
    if running is None:
        return ""
    refusal = f"; it rejected a reload: {running.refusal}" if running.refusal else ""
    if running.epoch != epoch:
        return f"runs with epoch {running.epoch} of the inventory, not {epoch}{refusal}"
    differs = running.configuration not in {"", compute_configuration_digest(context)}
    return f"runs with different configuration files{refusal}" if differs else ""


def _has_missed_epoch(context: NodeContext) -> bool:
    """Return whether the running agent has missed an epoch, and must restart: a reload only moves to the next epoch."""
    running = context.facts.agent
    epoch = context.inventory.configuration.epoch
    return running is not None and running.epoch not in (epoch, epoch - 1)
