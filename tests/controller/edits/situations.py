"""An edit and what three Pis have, as plain values for tables of cases."""

from dataclasses import replace

from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.verdict import judge_edit
from picluster.volumes.rules.record import Record
from tests.controller.edits.house import NAMES, PLACE, App, parsed

MB = 1_000_000
COPIED, MIRROR, PLAIN = App(), App(keep="every write"), App(keep="", nodes=("pi1",))
UNIT, ON_DISK, NO_APP = App(unit="one"), App(disks=(("pi1", "A"),)), App(is_removed=True)
LIVE = f"{PLACE}/data/live"


def volume_of(app):
    return parsed(app.text).services[0].volumes[0]


def free(card_bytes, path_bytes=None):
    """The holdings of a Pi with so much room for the files of volumes, and at their paths."""
    return {"free": {PLACE: card_bytes} | dict.fromkeys(("/srv/data", "/srv/files", "/srv/new"), path_bytes or card_bytes)}


class Edit:
    """`app` is installed, and has written 50 MB on its first node. The owner changes `keys`."""

    def __init__(self, app, **keys):
        self.before, self.after = app, replace(app, **keys)
        self.given()

    def given(self, *, off=(), left_out=(), unable=(), writer="", data_bytes=50 * MB, everywhere=None, **nodes):
        """`everywhere` and `nodes` have fields of `Holdings` that are not as usual."""
        self._off, self._left_out, self._unable = off, left_out, unable
        self._writer, self._data_bytes = writer, data_bytes
        self._unusual = {name: (everywhere or {}) | nodes.get(name, {}) for name in NAMES}
        return self

    def situation(self):
        seen = {name: replace(self._usual(name), **self._unusual[name]) for name in NAMES if name not in self._off}
        unable = dict.fromkeys(self._unable, "no /dev/ttyUSB0")
        return EditSituation(parsed(self.after.text), seen, frozenset(seen) - set(self._left_out), unable)

    def verdict(self):
        return judge_edit(self.situation())

    def _usual(self, node):
        inventory, files, records, filled = parsed(self.before.text), {}, {}, {}
        for volume in (volume for service in inventory.services for volume in service.volumes):
            writer = self._writer or volume.nodes[0]
            if volume.is_copied:
                records[volume.name] = Record(3, 2, writer, volume.nodes)
            if volume.is_copied and node in volume.nodes and not volume.disk_on(node):
                files[f"{volume.name}.{'drbd' if volume.mirrored else 'btrfs'}"] = volume.reserved_mb
            if node == writer and self._data_bytes:
                filled[f"{PLACE}/{volume.name}/live" if volume.copy_s else volume.path] = self._data_bytes
        return Holdings(inventory, files=files, records=records, filled=filled, **free(10_000 * MB))
