"""The program for updates on a node. It writes lines of JSON: `{"say": …}` for progress, at last `{"result": …}` or
`{"error": …}`.

    stage NAME                   take the update that the controller has handed over
    try NAME [OPTION…]           try it in a unit of its own, which goes on if the controller is gone
    finish NAME new|old|follow   conclude it as the trial on another node has decided; follow: when the data has arrived
    prepare NAME UNIT            for systemd, before each start
    sections NAME APP TEXT       give the app these sections, on a node without a part in its rollback
    at-work UNIT SECONDS PATH…   whether a start makes progress
    previous NAME SERVICE…       what a rollback would do here
    stage-rollback NAME ID [data] NUMBER

`try` and `finish` may end with `id=ID`, and then refuse any other update.
"""

from __future__ import annotations

import itertools
import json
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from picluster.core.model.serialization import Plain, plain
from picluster.core.system.programs import run
from picluster.errors import ProvisionError
from picluster.inventory.app_sections import sections_of
from picluster.provision.remote.node import Node
from picluster.provision.versions import Version
from picluster.services.updates.record import PROGRAM, Data, Phase, Side, Update, Verdict
from picluster.services.updates.system.data import data_of, written_since
from picluster.services.updates.system.files import UpdateFiles, is_of_inventory
from picluster.services.updates.system.units import is_at_work, state_of
from picluster.services.updates.system.updater import ERRORS, Updater

FAILED, SKIPPED = 255, 1
"""From a start condition, lower codes than the first only skip the start (man 5 systemd.service)."""
LOOK_S, UNIT_LOOKS = 0.1, 10
ARRIVAL_S = 30.0
SHOWN_FILES = 5


def main(do: str, name: str, *words: str) -> int:
    files = UpdateFiles(Node(), name)
    write: Callable[[Plain], None] = files.say if do == "attempt" else lambda message: print(json.dumps(message), flush=True)
    updater = Updater(files)
    meant = next((word.removeprefix("id=") for word in words if word.startswith("id=")), "")
    verbs: dict[str, Callable[[], object]] = {
        "stage": lambda: _stage(files, files.take_offer()),
        "stage-rollback": lambda: _stage(files, reversed_update(files, words[0], words[-1], with_data="data" in words)),
        "attempt": lambda: updater.attempt(meant, words),
        "finish": lambda: finish(files, words[0], meant),
        "previous": lambda: _previous(files, words),
        "sections": lambda: files.write_sections(*words),
        "at-work": lambda: is_at_work(name, words[1:], float(words[0])),
        "recover": updater.recover,
    }
    try:
        if do == "try":
            _try(files, words)
        elif do == "prepare":
            return 0 if updater.prepare(*words) else SKIPPED
        elif do == "recover":
            verbs[do]()
        else:
            write({"result": plain(verbs[do]())})
    except ERRORS as error:
        print(f"the update of {name}: {error}", file=sys.stderr) if do == "prepare" else write({"error": str(error)})
        return FAILED
    return 0


def _unit(name: str) -> str:
    return f"picluster-update-{name}.service"


def _stage(files: UpdateFiles, update: Update) -> None:
    if state_of(_unit(files.name)).active not in ("inactive", "failed"):
        raise ProvisionError(f"an earlier update of {files.name} is still being tried. Run this again when it has ended")
    with files.locked():
        files.adopt(update.units)
        earlier = files.open()
        if earlier is not None and earlier.phase is not Phase.PROVEN and earlier.data is not Data.UNTOUCHED:
            for volume, data in zip(earlier.volumes, data_of(earlier), strict=True):
                if not volume.snapshots and not volume.mirrored:  # its service has not started since the interruption
                    data.undo()
        files.stage(update)


def _try(files: UpdateFiles, words: tuple[str, ...]) -> None:
    """Start the trial, and pass on what it reports."""
    progress, unit, shown = files.run_file("progress"), _unit(files.name), 0
    progress.write_bytes(b"")
    recover = f"--property=ExecStopPost={' '.join(PROGRAM)} recover {files.name}"
    start = ("systemd-run", "--quiet", "--collect", f"--unit={unit}", recover)
    run(*start, *PROGRAM, "attempt", files.name, *words, kind=ProvisionError)
    for turn in itertools.count(1):
        has_ended = turn % UNIT_LOOKS == 0 and state_of(unit).active in ("inactive", "failed")
        lines = progress.read_text(encoding="utf-8").split("\n")[:-1]
        for line in lines[shown:]:
            print(line, flush=True)
        shown = len(lines)
        if lines and json.loads(lines[-1]).get("result", {}).get("verdict") == Verdict.PROVEN.value:
            return
        if has_ended and (not lines or "say" in json.loads(lines[-1])):
            raise ProvisionError(f"the trial has ended without a result, so it is undone. See journalctl --unit={unit}")
        if has_ended:
            return
        time.sleep(LOOK_S)


def finish(files: UpdateFiles, how: str, meant: str) -> bool:
    """Whether it is concluded. Otherwise the next start of the service does that."""
    update, deadline_s = files.open(), time.monotonic() + ARRIVAL_S
    while how == "follow" and update is not None and not all(data.has_arrived() for data in data_of(update)):
        if time.monotonic() > deadline_s:
            return False
        time.sleep(LOOK_S)
    with files.locked():
        update = files.open(meant)
        if update is not None and update.phase is Phase.STAGED:
            files.conclude(update, Side.OLD if how == "old" else Side.NEW)
    return True


def _previous(files: UpdateFiles, services: Sequence[str]) -> dict[str, object]:
    if (update := files.previous(services)) is None:
        return {}
    saved = [(volume, data) for volume, data in zip(update.volumes, data_of(update), strict=True) if volume.saved]
    new, old = update.version or Version(), update.version_before or Version()
    since_s = update.proven_s or new.number
    written = [name for volume, _ in saved if since_s for name in written_since(volume.path, since_s)]
    return {
        "id": update.id,
        "name": update.name,
        "versions": new.digest and f"{old.digest[:4]} {new.digest[:4]}",  # no more, since they cover secrets
        "number": files.installed(update).number,
        "changed": update.changed,
        "units": update.units,
        "app": update.app,
        "sections": update.app and sections_of(update.inventory_before, update.app),
        "unsaved": [volume.path for volume in update.volumes if not volume.saved],
        "tried_s": since_s,
        "uses_data": bool(saved),
        "has_data": all(data.kept_as(update.saved_name, update.version_before).exists() for _, data in saved),
        "images": {step["service"]: Path(step["target"]).name for step in map(json.loads, update.old) if "target" in step},
        "has_files": any(map(is_of_inventory, update.old)),
        "written": len(written),
        "newest": written[:SHOWN_FILES],
    }


def reversed_update(files: UpdateFiles, new_id: str, number: str, *, with_data: bool) -> Update:
    """The update that takes the last one back. A version of picluster 0.3.0 has no known parts."""
    if (last := files.previous()) is None:
        raise ProvisionError(f"this node knows no earlier version of {files.name}")
    volumes, present = tuple(volume for volume in last.volumes if volume.saved), files.installed(last)
    version = last.version_before if last.version_before and last.version_before.digest else Version(digest=new_id)
    copied = tuple(volume.name for volume in last.volumes if volume.snapshots or volume.mirrored)
    whole = present if present.digest else Version(services=last.changed, volumes=copied)
    whole = replace(whole, services=tuple(dict.fromkeys((*whole.services, *version.services))))
    earlier = (*present.parts, *present.earlier)
    return replace(
        Update(last.name, new_id, last.units, last.changed, volumes, last.old, reloads=last.reloads and not volumes),
        inventory=last.inventory_before or last.inventory,
        inventory_before=last.inventory,
        rolls_back=last.id,
        app=last.app,
        data_from=last.saved_name if with_data else "",
        version=Version(int(number), version.digest, new_id, whole.services, whole.volumes, version.parts, earlier).after(
            present
        ),
        version_before=present,
    )


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
