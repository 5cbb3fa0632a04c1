"""The updates that wait on a node, and the requests that list, download and install them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain
from picluster.provision.nodes.requests import RemoteRequest, Reply, SoftwareRequest, last_answer
from picluster.provision.nodes.shell import Answer


@frozen_dataclass
class Package:
    """The pending update of one Debian package."""

    name: str
    old: str
    """The installed version; empty for a new package that an update brings along."""
    new: str
    security: bool = False
    """Whether it comes from a security archive, or is Raspberry Pi's kernel or its build of a fix by Debian."""
    boot: bool = False
    """Whether it takes effect only at a boot: a kernel, or firmware."""


@frozen_dataclass
class PendingUpdates:
    """The state of a node's package updates, as `picluster.power.remote.updates` found it."""

    packages: tuple[Package, ...] = ()
    held_back: tuple[str, ...] = ()
    """Packages that are on hold, or whose update would remove another one."""
    reboot: str = ""
    """Why the node needs a reboot now; empty if it does not."""
    interrupted: bool = False
    """Whether an earlier update did not finish."""
    on_our_standby: bool = False
    """Whether an earlier update left it on standby."""
    stale_lists: str = ""
    """Why not all package lists could be refreshed."""

    @property
    def new_release(self) -> bool:
        """Whether the updates would lead to the next release of the distribution, as the source `stable` does one day.

        The version of base-files begins with a number that changes with each release.
        """

        def release_number(version: str) -> str:
            return version.replace("ubuntu", ".").replace("+", ".").partition(".")[0]

        return any(
            package.name == "base-files" and release_number(package.old) != release_number(package.new)
            for package in self.packages
        )


class UpdatePackages(RemoteRequest[PendingUpdates]):
    """A request that has apt take one step. The answer lists the updates that are still pending after it."""

    do = "updates"
    action: Literal["list", "download", "install", "clean"]
    who: str

    def inspection(self) -> SoftwareRequest[PendingUpdates | None] | None:
        """Return the form of this request that needs no sudo password, or None unless the action is `list`."""
        return _InspectUpdates() if self.action == "list" else None

    def read(self, answers: Iterable[Answer]) -> PendingUpdates:
        return from_plain(PendingUpdates, last_answer(answers, "updates")["updates"])


class _InspectUpdates(SoftwareRequest[PendingUpdates | None]):
    def arguments(self) -> tuple[str, ...]:
        return ("updates",)

    def read(self, reply: Reply) -> PendingUpdates:
        return reply.read(PendingUpdates)
