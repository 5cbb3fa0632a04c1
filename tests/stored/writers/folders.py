"""A node with an uncopied volume: the mark on its folder, and the node's note that it has had data."""

from pathlib import Path

from release import find, write_files

write_files(Path("node"), {"srv/photos/one": "photo", "proc/self/mountinfo": "1 0 8:1 / / rw - ext4 /dev/root rw\n"})
Path("node/run").mkdir()
Path("node/var/lib").mkdir(parents=True)
node = find("Node", "provision/remote/node")(str(Path("node").absolute()))
find("claim_folder claim", "provision/remote")(node, "/srv/photos")
