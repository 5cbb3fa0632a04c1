"""The virtual Pis of a lab, and the files that their agents read.

The inventory has no addresses of nodes: as in a real network, the agents find each other by mDNS.
"""

from __future__ import annotations

import secrets
import sys
from collections.abc import Mapping
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.errors import LabError

FEWEST_PIS = 3
MOST_PIS = 10
SERVICE_PORT = 7777
"""UDP port of the service behind the floating address."""
FLOATING = {"web": "10.77.0.100", "db": "10.77.0.101"}
"""The floating addresses; small stacks have only the first."""
DIARY = "diary"
"""The name of the sample service, which may not run twice."""
DIARY_ADDRESS = "10.77.0.102"
APPS = ("photos", "wiki", "music", "notes", "books", "mail", "chat")
"""The names of further services, which only wait."""
PIS_FOR_TWO_ADDRESSES = 5
MAX_LAB_VOTERS = 5


@frozen_dataclass
class VirtualPi:
    """One virtual Pi. Its addresses follow from `number`, which counts from 1."""

    number: int

    @property
    def name(self) -> str:
        return f"pi{self.number}"

    @property
    def mac(self) -> str:
        """The Pi's hardware address, with a prefix of Raspberry Pi Trading (dc:a6:32)."""
        return f"dc:a6:32:00:00:{self.number:02x}"

    @property
    def addresses(self) -> tuple[str, str]:
        """The Pi's IPv4 and IPv6 address, each with its prefix length."""
        return f"10.77.0.{10 + self.number}/24", f"fd77::{10 + self.number}/64"


@frozen_dataclass
class Stack:
    """All virtual Pis of a lab."""

    size: int
    cluster: str = "lab"
    diary: bool = False
    """Whether the service `picluster.lab.sample_service` runs, with a floating address of its own."""
    has_apps: bool = False
    """Whether a stack of more than three Pis gets as many of `APPS` as it takes to give each Pi something to run."""

    def __post_init__(self) -> None:
        if not FEWEST_PIS <= self.size <= MOST_PIS:
            raise LabError(f"a lab has {FEWEST_PIS} to {MOST_PIS} Pis, not {self.size}: set --nodes within that range")

    @property
    def pis(self) -> tuple[VirtualPi, ...]:
        return tuple(VirtualPi(number) for number in range(1, self.size + 1))

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(pi.name for pi in self.pis)

    @property
    def voters(self) -> tuple[str, ...]:
        """The names of the Pis that vote: the first three or five. With more voters every renewal would need more
        answers."""
        limit = min(self.size, MAX_LAB_VOTERS)
        return self.names[: limit if limit % 2 else limit - 1]

    @property
    def floating(self) -> Mapping[str, str]:
        addresses = dict(FLOATING) if self.size >= PIS_FOR_TWO_ADDRESSES else {"web": FLOATING["web"]}
        apps = {name: f"10.77.0.{103 + number}" for number, name in enumerate(self.apps)}
        return addresses | ({DIARY: DIARY_ADDRESS} if self.diary else {}) | apps

    @property
    def apps(self) -> tuple[str, ...]:
        other_work_count = 3 if self.size >= PIS_FOR_TWO_ADDRESSES else 2
        return APPS[: self.size - other_work_count] if self.diary and self.has_apps and self.size > FEWEST_PIS else ()

    def pi(self, name: str) -> VirtualPi:
        return next(pi for pi in self.pis if pi.name == name)

    def format_inventory(self, ports: Mapping[str, int] | None = None) -> str:
        """Return the cluster's inventory as TOML. `ports` has each node's UDP port, for labs in which all nodes share one
        host."""
        voters = ", ".join(f'"{name}"' for name in self.voters)
        lines = [
            "[cluster]",
            f'name = "{self.cluster}"',
            "",
            "[network]",
            'subnet = "10.77.0.0/24"',
            'interface = "eth0"',
            "",
        ]
        lines += ["[quorum]", f"voters = [{voters}]", ""]
        for name, address in self.floating.items():
            lines += [f"[addresses.{name}]", f'address = "{address}"', ""]
        for name in (DIARY, *self.apps) if self.diary else ():
            lines += [f"[services.{name}]", f'unit = "{name}.service"', f'address = "{name}"', ""]
        for name in self.names:
            lines += [f"[nodes.{name}]", 'lights = { board = "traffic-light" }']
            lines += [f"port = {ports[name]}"] if ports else []
        return "\n".join(lines) + "\n"


def write_cluster_files(
    stack: Stack, directory: Path, ports: Mapping[str, int] | None = None, agent_lines: Mapping[str, str] | None = None
) -> None:
    """Write the inventory, a new random cluster key, and a configuration for each Pi. `ports` has the nodes' UDP ports, and
    `agent_lines` extra text for their `agent.toml`, by name. Each Pi gets a new directory, such as `DIRECTORY/pi1`.

    That is also the agent's run directory, and here it survives a power cut. On a real Pi /run is empty after one, and the
    voter sees from the short uptime how long to wait. The machine with the virtual Pis has a long uptime, so the voter needs
    the record.
    """
    agent_lines = agent_lines or {}
    (directory / "cluster.toml").write_text(stack.format_inventory(ports), encoding="utf-8")
    key = directory / "cluster.key"
    key.touch(mode=0o600)
    key.write_text(secrets.token_hex(32) + "\n", encoding="ascii")
    for name in stack.names:
        home = directory / name
        home.mkdir(mode=0o700)
        lines = [f'node = "{name}"', 'inventory = "../cluster.toml"', 'key_file = "../cluster.key"', 'run_dir = "."']
        lines += [agent_lines[name]] if name in agent_lines else []
        (home / "agent.toml").write_text("\n".join(lines) + "\n", encoding="utf-8")


def agent_command(directory: Path, name: str) -> list[str]:
    """Return the command line that starts a Pi's agent, as a user would type it."""
    return [sys.executable, "-m", "picluster.cli.main", "agent", "--config", str(directory / name / "agent.toml")]
