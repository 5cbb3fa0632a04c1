"""The node's side of `picluster cp`. It reads and writes within the container's root, so links mean what they mean there.

`podman cp` would first store all that it is sent in a temporary file, which fills a Pi's memory or card.

The only argument is an `CopyOrder` as JSON. The output has a `CopySummary` as JSON, and the packed files as lines of Base64.
"""

from __future__ import annotations

import base64
import json
import os
import select
import signal
import sys
import tarfile
import threading
from pathlib import Path

from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.mount_table import parse_mounts
from picluster.errors import PiclusterError
from picluster.provision.remote.failure import Failure
from picluster.services.files.messages import DATA, CopyOrder, CopySummary, describe_error
from picluster.services.files.system.packing import list_tree, pack_tree
from picluster.services.files.system.unpacking import Owners, unpack_tree
from picluster.services.system.container_entry import ContainerEntry, enter_container

HAS_STOPPED = "the container has stopped. Try again when picluster ps shows it running"
LAYER_OPTION = "upperdir=files"
"""The runtime mounts the layer that a container keeps with this option."""


def copy_files(order: CopyOrder, entry: ContainerEntry) -> None:
    """Unpack standard input into the container, or print files from it as a tar file in base64 lines. A summary is printed
    as JSON; a download that only lists prints nothing else.

    Nothing can be imported afterwards. Raises KeyboardInterrupt or PiclusterError if the container stops meanwhile.
    """
    pid = entry.first_pid
    pidfd = os.pidfd_open(pid)
    os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY)  # keeps the mounts, so that a half-written file can be removed
    mounts = _read_mounts(pid)
    _interrupt_when_process_ends(pidfd)
    sys.meta_path.clear()  # a module would come from the container
    with entry.visit_files():
        if order.is_upload:
            owners = Owners.SOURCE if order.keeps_owners else Owners.DESTINATION
            place = unpack_tree(sys.stdin.buffer, order.path, owners, is_one_tree=order.is_one_tree, mounts=mounts)
            is_temporary = next(mounts[folder] for folder in (place, *place.parents) if folder in mounts)
            print(json.dumps(to_plain(CopySummary(place=str(place), is_temporary=is_temporary))))
        else:
            tree = list_tree(order.path, follow_link=order.follow_link)
            print(json.dumps(to_plain(CopySummary(tree.size_bytes, tree.describe_left_out()))))
            for piece in () if order.only_lists else pack_tree(tree):
                print(DATA + base64.b64encode(piece).decode())
    if select.select([pidfd], [], [], 0)[0]:
        raise PiclusterError(HAS_STOPPED)


def _read_mounts(pid: int) -> dict[Path, bool]:
    """Return for each mount point that the process sees whether its files are temporary."""
    mounts = parse_mounts(os.fsdecode(Path(f"/proc/{pid}/mountinfo").read_bytes()))
    return {Path(mount.point): mount.kind in ("overlay", "tmpfs") and LAYER_OPTION not in mount.options for mount in mounts}


def _interrupt_when_process_ends(pidfd: int) -> None:
    """Start a thread that raises KeyboardInterrupt in the calling thread when the container's process ends.

    Nothing may go on writing into a volume whose app has had to stop. `pidfd` is a file descriptor of that process. The
    handler of SIGINT is reset to Python's default. SIGTERM is ignored, so that the end of the container's unit does not
    interrupt the removal of a half-written file.
    """

    def wait_and_interrupt() -> None:
        """Wait until the process has ended, and send SIGINT to the main thread."""
        select.select([pidfd], [], [])
        signal.pthread_kill(main_thread, signal.SIGINT)

    main_thread = threading.get_ident()
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    threading.Thread(target=wait_and_interrupt, daemon=True).start()


def main(order: CopyOrder) -> str | None:
    """Find the order's running container and copy the files. Return an error message, or None on success."""
    try:
        copy_files(order, enter_container(order.container))
    except (Failure, OSError, PiclusterError, tarfile.TarError) as error:
        if isinstance(error, FileNotFoundError) and error.filename:
            print(json.dumps(to_plain(CopySummary(is_missing=True))))
        return describe_error(error)
    except KeyboardInterrupt:
        return HAS_STOPPED
    return None


if __name__ == "__main__":
    sys.exit(main(from_plain(CopyOrder, json.loads(sys.argv[1]))))
