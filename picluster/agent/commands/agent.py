"""Run the agent in the foreground. This daemon holds and hands over floating addresses. SIGTERM or SIGINT stops it.

    picluster agent --config agent.toml    run the agent with this configuration file
    picluster agent --check                print what this machine's kernel supports, and start nothing
    picluster agent --clean-up             remove the addresses left behind by a killed agent

On a node, systemd starts the agent.
Its configuration file names this machine's node and its inventory (see docs/reference/inventory.md):

    node = "pi1"
    inventory = "cluster.toml"
    key_file = "cluster.key"

The agent logs to standard error. SIGHUP, or `picluster reload`, makes it read the inventory again.

With --check it starts nothing and changes nothing. It prints which protections this machine's kernel supports,
and how to enable missing ones; exit code 0 if all are supported, 1 if not. See docs/reference/failover-rules.md.

With --clean-up it removes the addresses and kernel rules that a killed agent left on this machine. The systemd unit does so
whenever the agent exits (docs/reference/provisioning.md). Clean-up is refused while an agent is running.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import cast

from picluster.agent.configuration import AgentConfiguration, Mode, read_configuration
from picluster.agent.entry import clean_up, run_agent
from picluster.agent.interface_choice import choose_interface
from picluster.core.console.command import Command
from picluster.core.console.options import Options, flag, option
from picluster.core.model.inventory import FloatingAddress
from picluster.errors import InventoryError, KernelError


class AgentDaemonOptions(Options):
    config: Path = option(
        "--config",
        parse=Path,
        default=Path("/etc/picluster/agent.toml"),
        help="the agent's configuration file (default: %(default)s)",
    )
    urgent: bool = flag("--urgent", help="run with real-time priority and locked memory, if the system allows it")
    check: bool = flag(
        "--check", exclusive="instead", help="show which protections this machine's kernel supports, then exit"
    )
    clean_up: bool = flag(
        "--clean-up",
        exclusive="instead",
        help="remove the addresses and kernel rules left by a killed agent, then exit",
    )


def run(options: AgentDaemonOptions) -> int:
    """Run the agent until it is stopped, or only check or clean up this machine. Returns the exit code."""
    if options.check:
        return check_agent_support(options.config)
    if options.clean_up:
        clean_up(options.config)
        return 0
    with block_import("ssl"):  # asyncio, which mDNS needs, loads it if it can; the agent's memory is locked
        run_agent(options.config, urgent=options.urgent)
    return 0


@contextmanager
def block_import(name: str) -> Iterator[None]:
    """Make imports of the named module fail within the block, unless it is loaded already."""
    modules = cast("dict[str, object]", sys.modules)
    modules.setdefault(name, None)
    try:
        yield
    finally:
        if modules[name] is None:
            del modules[name]


def _choose_interfaces(settings: AgentConfiguration) -> Iterator[tuple[FloatingAddress, str]]:
    """Yield each address that this node may hold, with its interface here, and the reason why it cannot be held there.

    The reason is empty if the address can be held.
    """
    from picluster.core.system.network.addresses import Addresses  # noqa: PLC0415  only the check needs it

    name = settings.node.name
    inventory = settings.inventory
    floating_ips = [floating.address for floating in inventory.configuration.addresses]
    try:
        addresses = Addresses()
        try:
            interfaces = addresses.interfaces()
        finally:
            addresses.close()
    except KernelError:
        return  # `examine_kernel` has reported that netlink does not work
    for floating in inventory.configuration.addresses:
        if floating.priority_of(name) is not None:
            choice = choose_interface(floating, inventory.interface(name, floating), interfaces, floating_ips)
            yield replace(floating, interface=choice.interface), choice.problem


def check_agent_support(path: Path) -> int:
    """Print whether the kernel and the configuration at `path` support the agent. Returns 0 if they do, otherwise 1."""
    from picluster.failover.system import kernel_support  # noqa: PLC0415  only the check needs it

    findings = list(kernel_support.examine_kernel())
    configuration_problem = ""
    try:
        settings = read_configuration(path)
        findings += [
            kernel_support.examine_interface(floating, problem) for floating, problem in _choose_interfaces(settings)
        ]
        findings.append(kernel_support.examine_timing(settings.inventory.configuration.timing))
        if settings.mode is Mode.LOOPBACK:
            configuration_problem = "✗ mode: floating addresses are loopback ports here, so none of the above applies"
    except InventoryError as error:
        configuration_problem = f"✗ configuration: {error}"
    for finding in findings:
        print(finding.line)
    if configuration_problem:
        print(configuration_problem)
    return 1 if configuration_problem or any(finding.why_not for finding in findings) else 0


COMMAND = Command(AgentDaemonOptions, run)
