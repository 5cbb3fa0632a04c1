"""No command gives up an only copy without naming it. This knows the files that were written, and what was printed."""

import json
import re
from collections import defaultdict

from tests.data_safety import oracle
from tests.data_safety.oracle import Fault, app_of

FILE = "set-aside.json"
"""Stands for the writes that an undo or a rollback has taken from an app. No other Pi has them."""


def set_aside(home, pi, service, prefix):
    """Where the program for updates puts such data."""
    number = home.oracle.number
    for volume in service.volumes:
        parent = pi.top(volume) / "kept" if volume.is_copied else pi.at(f"/var/lib/picluster-updates/{volume.name}")
        (parent / f"{prefix}{number}").mkdir(parents=True, exist_ok=True)
        (parent / f"{prefix}{number}" / FILE).write_text(json.dumps([app_of(service.name), volume.name, number]))
    home.has_set_aside = True


def list_set_aside(home):
    return {file.read_text() for file in home.directory.rglob(FILE)} if home.has_set_aside else set()


def list_only_copies(home, pi):
    """Yields the app and the files of each thing that only this card has: set-aside data, or an app's last write.

    Pis that are off do not count, since the owner cannot know that they will return.
    """
    for file in pi.root.rglob(FILE):
        yield json.loads(file.read_text())[0], [file]
    others = [other.root for other in home.pis.values() if other.is_on and other is not pi]
    disks = [disk for one in home.pis.values() for disk in (one.disk, one.ssd)]
    files = defaultdict(list)
    for file in (file for top in (pi.root, *others, *disks, home.directory / "nas") for file in top.rglob(oracle.FILE)):
        data = oracle.read(file.parent)
        if data.number == home.oracle.last.get(data.app):
            files[data.app, file.parent.name == "db"].append(file)
    yield from ((app, found) for (app, _), found in files.items() if all(file.is_relative_to(pi.root) for file in found))


def check_plan(home, pi, lines):
    """`lines` are the plan that gives up this Pi's card. Raises Fault."""
    places = [pi.at(found[1].removesuffix(".btrfs")) for line in lines if (found := re.search(r", in (/\S+)$", line))]
    for app, files in list_only_copies(home, pi):
        names_volume = re.compile(rf"\s*{app}\S* (has data that exists only on {pi.name}|its newest changes)").match
        is_in_use = files[0].name != FILE and any(map(names_volume, lines))
        if not is_in_use and not any(file.is_relative_to(place) for file in files for place in places):
            raise Fault("unnamed only copy", f"the plan lacks {files[0].relative_to(home.directory)} of {app}: {lines}")
