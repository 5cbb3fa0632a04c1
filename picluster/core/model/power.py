"""Devices that switch the power of nodes, and their outlets.

Each kind of device has a class of its own, since each has another protocol (`picluster.power.system.devices`). All have
`device` and `outlet`: two nodes on the same outlet lose power together, and two on the same device do so when the device
fails.
"""

from __future__ import annotations

import enum

from picluster.core.frozen import frozen_dataclass

DEFAULT_USER = "admin"
ADDRESS_OPTIONS = ("ip", "ipaddr")
"""The options of fence agents for the address of the device, the newer name first."""
OUTLET_OPTIONS = ("plug", "port")
"""The options of fence agents for the outlet, the newer name first."""


class PlugKind(enum.Enum):
    """The HTTP interface of a plug."""

    SHELLY = "shelly"
    TASMOTA = "tasmota"


@frozen_dataclass
class Plug:
    """A plug or relay that is controlled over HTTP."""

    kind: PlugKind
    host: str
    """An IP address or a name."""
    outlet: int
    """The number of the outlet: Shelly counts from 0, Tasmota from 1."""
    port: int = 80
    user: str = DEFAULT_USER
    secret: str | None = None
    """The file with its password, in the directory of the cluster's secrets; None where it needs none."""

    @property
    def device(self) -> str:
        """A text that identifies the plug by its kind and host, without the outlet."""
        location = self.host if self.port == 80 else f"{self.host} port {self.port}"
        return f"{self.kind.value} {location}"

    def __str__(self) -> str:
        return f"{self.device}, outlet {self.outlet}"


@frozen_dataclass
class FenceAgent:
    """A program of the fence-agents project, for one kind of device."""

    agent: str
    """The program's name, such as `fence_ipmilan`, or its path."""
    options: tuple[tuple[str, str], ...] = ()
    secret: str | None = None
    """The file with more options, a line `name=value` each."""

    @property
    def device(self) -> str:
        """A text that identifies the device by the fence agent's name and the address in its options."""
        name = self.agent.rpartition("/")[2]
        address = self._find_option(ADDRESS_OPTIONS)
        return f"{name} {address}" if address else name

    @property
    def outlet(self) -> str:
        """The outlet that the options name, or ""."""
        return self._find_option(OUTLET_OPTIONS)

    def _find_option(self, names: tuple[str, ...]) -> str:
        """Return the value of the first of these options that is set, or ""."""
        options = dict(self.options)
        return next((options[name] for name in names if name in options), "")

    def __str__(self) -> str:
        return f"{self.device}, outlet {self.outlet}" if self.outlet else self.device


@frozen_dataclass
class Commands:
    """Any other device: three commands that run on the controller, each a list of words."""

    off: tuple[str, ...]
    on: tuple[str, ...]
    status: tuple[str, ...]
    """Prints `on` or `off`."""

    @property
    def device(self) -> str:
        """The program of the `off` command, which stands for the device."""
        return self.off[0]

    @property
    def outlet(self) -> str:
        """The arguments of the `off` command, which stand for the outlet."""
        return " ".join(self.off[1:])

    def __str__(self) -> str:
        return f"the command {' '.join(self.off)}"


Power = Plug | FenceAgent | Commands
