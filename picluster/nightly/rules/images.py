"""Which new images the nightly run installs, and which it leaves to the owner."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import DAY_S
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.groups import group_of
from picluster.services.containers.image import read_health_check, read_health_times, read_volumes
from picluster.services.containers.image_versions import is_risky_step, parse_build_date, parse_declared_version
from picluster.services.updates.shared_data import list_data_users, list_outside_data
from picluster.services.updates.versions import compute_part_digest

WAITING_S = 3 * DAY_S - 5_400
"""Three days, less the change to summer time and the delays of a run."""
MOST_ATTEMPTS = 2
"""An update that was interrupted is tried once more. After that, the image may be what takes its node down."""


@frozen_dataclass
class Sighting:
    """The image that a tag has pointed to at each look since a time."""

    digest: str
    since_s: float


def record_sighting(before: Sighting | None, digest: str, now_s: float) -> Sighting:
    """The wait begins anew if the tag has moved, or the clock was set back."""
    return before if before and before.digest == digest and before.since_s <= now_s else Sighting(digest, now_s)


def is_due(sighting: Sighting, running: str, earlier: Collection[str], attempts: Mapping[str, int], now_s: float) -> bool:
    """`earlier` has the parts' digests of the images that the app has had. These include any that the owner rolled back."""
    is_new = sighting.digest != running and compute_part_digest(sighting.digest) not in earlier
    return is_new and attempts.get(sighting.digest, 0) < MOST_ATTEMPTS and now_s - sighting.since_s >= WAITING_S


def find_app_obstacle(inventory: Inventory, app: str) -> str:
    """Return why no update of the app could be rehearsed, backed up, or undone with all its data; empty if it could."""
    parts = {service.name for service in inventory.services if service.app == app}
    group = group_of(inventory.services, min(parts))
    if others := sorted({service.app_name for service in (*group.services, *group.outside)} - {app}):
        return f"it depends on {join_with_and(others)}, or shares a volume"
    if group.run is not RunMode.ONCE or parts != {service.name for service in group.services}:
        return "a container that runs on every node cannot be rehearsed"
    if any(service.devices for service in group.services):
        return "an app with a device cannot be rehearsed"
    if not group.volumes or not all(volume.copy_s for volume in group.volumes):
        return "a rehearsal needs volumes with snapshot copies"
    if outside := list_outside_data(inventory, group):
        return f"an undo would not restore its data in {join_with_and(outside)}"
    if users := list_data_users(inventory, group):
        return f"an undo would also roll back the data of {join_with_and(users)}"
    if inventory.backup is None or not parts.isdisjoint(inventory.backup.without):
        return "it has no backup"
    return ""


def find_image_obstacle(inventory: Inventory, app: str, reference: str, old: bytes, new: bytes) -> str:
    """Return why the image with the configuration `new` must not replace the one with `old`; empty if it may."""
    users = {
        service.app_name for service in inventory.services if service.container and service.container.image == reference
    }
    if others := sorted(users - {app}):
        return f"the same tag is used by {join_with_and(others)}, and apps with one tag have one image"
    if is_risky_step(reference, parse_declared_version(reference, old), parse_declared_version(reference, new)):
        return "it may be a new major version that cannot open the data"
    old_date = parse_build_date(old)
    new_date = parse_build_date(new)
    if old_date and new_date and new_date < old_date:
        return "it is older than the image that runs"
    if _read_declarations(old) != _read_declarations(new):
        return "it declares other volumes or another health check"
    return ""


def _read_declarations(configuration: bytes) -> object:
    """Return what the controller builds into the inventory for the nodes, which the run cannot change."""
    return read_volumes(configuration), read_health_check(configuration) and read_health_times(configuration)


def describe_new_image(reference: str, old: bytes, new: bytes) -> str:
    """Return a text such as `nginx:1 (1.25.4 → 1.25.5)`. `old` and `new` are the images' configurations."""
    before = parse_declared_version(reference, old)
    after = parse_declared_version(reference, new)
    return shorten_reference(reference) + (f" ({before} → {after})" if before and after and before != after else "")


def shorten_reference(reference: str) -> str:
    return reference.rpartition("/")[2]
