"""The names in `.local` under which the Pis announce apps, sites and the status page by mDNS."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.majority import is_majority

DOMAIN = ".local"


@frozen_dataclass
class LocalName:
    """A name of an app or of a site. One that has neither is that of the status page."""

    name: str
    """Such as `wiki.local`."""
    address: str
    """The floating address to which it resolves."""
    app: str = ""
    site: str = ""
    """The site's own host name."""
    scheme: str = "http"
    port: int = 0
    """Where the page of the app, or the status page, is; 0 if that is not known."""
    has_dns: bool = False
    """Whether the owner has provided for the site's own name, which links then keep."""
    taken_by: str = ""
    """The address of another device that has the name. Only snapshots know it."""

    @property
    def subject(self) -> str:
        return self.app or self.site or "the status page"


@frozen_dataclass
class LocalNames:
    """The setting of an inventory."""

    names: tuple[LocalName, ...] = ()


def mark_taken_names(
    setting: LocalNames | None, reports: Iterable[tuple[str, str]], floating_addresses: Collection[str]
) -> tuple[LocalName, ...]:
    """Return the names with the owners that nodes report, as pairs of a name and an address.

    A floating address is no other device: it comes from a node that has another version of the inventory.
    """
    owners = {name: address for name, address in reports if address not in floating_addresses}
    names = setting.names if setting else ()
    return tuple(replace(local, taken_by=owners[local.name]) if local.name in owners else local for local in names)


def drop_overruled_names(
    names: Mapping[str, str],
    epoch: int,
    members: Collection[str],
    peers: Mapping[str, tuple[int, Collection[tuple[str, str]]]],
) -> dict[str, str]:
    """Return the names, each with its address, without those that this node knows only from an outdated inventory.

    `peers` has each live peer's epoch, and the names that it leaves to other addresses. Nodes yield to whoever answers
    first, so an outdated one has to give way by itself: to a peer with a later epoch, or to a majority with its own.
    """

    def is_overruled(record: tuple[str, str]) -> bool:
        epochs = {peer: other for peer, (other, taken) in peers.items() if record in taken and other >= epoch}
        return any(other > epoch for other in epochs.values()) or is_majority(epochs, members)

    return {name: address for name, address in names.items() if not is_overruled((name, address))}
