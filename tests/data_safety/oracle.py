"""What a program may find at its start, by a ledger of all writes and by what the owner has read and typed."""

import json
from collections import defaultdict
from dataclasses import asdict, dataclass

FILE = "data.json"


class Fault(Exception):  # noqa: N818  it is a finding, and no error
    def __init__(self, kind, text):
        super().__init__(f"{kind}: {text}")
        self.kind = kind


@dataclass(frozen=True)
class Data:
    """What an app keeps in each of its folders."""

    app: str
    schema: int
    number: int
    """Of its last write. All apps share one counter."""
    size: int
    tags: list
    """Those that have written it. Nothing can tell that any other one is an earlier version."""


def read(folder):
    return Data(**json.loads((folder / FILE).read_text())) if (folder / FILE).exists() else None


def write(folder, data):
    folder.mkdir(parents=True, exist_ok=True)
    (folder / FILE).write_text(json.dumps(asdict(data)))


def app_of(service):
    """A renamed service has an x more."""
    return service.rstrip("x")


class Oracle:
    def __init__(self):
        self.number = 0
        self.last = {}
        """By app, its last write."""
        self.floor = {}
        """By app, the write that it has to find, and what it is called if it finds an earlier one."""
        self.files_left = {}
        """By app, the last write to its second folder that an accident has left. Its disk may have been away."""
        self.tried, self.taken_back = defaultdict(set), defaultdict(set)
        """By app, the tags that had a trial or were known to get none; and those that the owner has agreed to go back to."""

    def wrote(self, app):
        self.number += 1
        self.last[app] = self.number
        self.floor[app] = (self.number, "lost data")
        self.files_left.pop(app, None)
        return self.number

    def agree_to_loss(self, app, floor=0, called="lost data"):
        self.floor[app] = (floor, called)

    def give_up(self, app):
        """The owner has typed a command that begins without its data."""
        self.last.pop(app, None)
        self.floor.pop(app, None)

    def sees(self, app, tag, found):
        """`found` has the data of each folder. Raises Fault."""
        if app not in self.last:
            self.tried[app].add(tag)
        found = list(found)
        for place, data in enumerate(found):
            if data and data.app != app:
                raise Fault("foreign data", f"{app} starts on the data of {data.app}")
            if data is None and app in self.last:
                raise Fault("empty folder" if any(found) else "empty data", f"{app} starts without its data")
            if data and data.schema > tag and tag in {*data.tags} - self.taken_back[app]:
                raise Fault("later data", f"version {tag} of {app} starts on the data of version {data.schema}")
            if data and data.schema < tag and tag not in self.tried[app]:
                raise Fault("untried version", f"version {tag} of {app} migrates its data without a trial")
            floor, called = self.floor.get(app, (0, ""))
            if place and called.endswith("is passed over"):
                floor = min(floor, self.files_left.get(app, floor))
            if data and data.number < floor:
                raise Fault(called, f"{app} starts on write {data.number}, and not on {floor}")
