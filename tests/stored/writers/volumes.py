"""A copied volume after a takeover, and a voter's record of it.

pi1/    took over in turn 2. It has set its own data of turn 1 aside, and has written more since its last snapshot
pi2/    has received the snapshots of turn 2; since 0.6.0 the last one is only in its spool
"""

import os
import subprocess
from pathlib import Path

from release import MINOR, find

IDENTITY = "5eed5eed5eed5eed"


def prepare(node):
    Path("/srv", node).mkdir()
    files = find("VolumeFiles", "btrfs")(Path("/srv", node), node)
    volume = find("Volume", "model/containers")("diary", f"/srv/{node}-diary", ("pi1", "pi2"), 4, 150)
    files.prepare(volume)
    return files, volume


def write(volume, text):
    Path(volume.path, "text").write_text(text)
    subprocess.run(["sync", "--file-system", volume.path], check=True)


def send(source, target, turn, parent=None, **options):
    name = source[0].snapshot(source[1], turn)
    target[0].receive(target[1], name, source[0].send(source[1], name, parent), **options)
    return name


def write_volumes():
    first = files, volume = prepare("pi1")
    second = prepare("pi2")
    files.open(volume, 1)
    write(volume, "set aside")
    files.set_aside(volume)
    files.open(volume, 2)
    write(volume, "first")
    os.chown(Path(volume.path, "text"), 1234, 1234)
    if MINOR >= 4:
        for node_files, node_volume in (first, second):
            node_files.note_lineage(node_volume, find("Lineage")(IDENTITY, ("1-3",)))
        version = find("Version", "provision/versions")(1_795_000_000, "0123456789abcdef", "20261118-110640")
        os.setxattr(volume.path, find("MARK", "volumes/system/data_versions"), version.mark.encode())
    parent = send(first, second, 2)
    write(volume, "second")
    send(first, second, 2, parent, **({"base": parent} if MINOR >= 6 else {}))
    write(volume, "third")
    for node, (node_files, node_volume) in (("pi1", first), ("pi2", second)):
        node_files.close(node_volume)
        subprocess.run(["umount", f"/srv/{node}/diary"], check=True)
        Path(node).mkdir()
        subprocess.run(["cp", "--sparse=always", *Path("/srv", node).glob("diary.*"), node], check=True)


def write_record():
    record = find("Record", "rules/record" if MINOR >= 3 else "replication/record")
    more = (IDENTITY, "2-1") if MINOR >= 4 else ()
    place = "volumes/system/record_file" if MINOR >= 3 else "adapters/record_file"
    find("RecordFile", place)(Path("records.json").absolute()).write("diary", record(2, 3, "pi1", ("pi1", "pi2"), *more))


write_volumes()
write_record()
