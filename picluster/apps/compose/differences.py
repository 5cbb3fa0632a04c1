"""What is deliberately different from Docker. The manual lists these sentences, `services add` says them where they apply,
and the comparison with a real Docker (`tests/docker_judge`) accepts no other difference."""

from __future__ import annotations

from enum import Enum


class Difference(Enum):
    """What happens here and why, and what the owner can do about it."""

    DEVICE_NUMBERS = (
        "outside a container's mounts, files and directories have different device numbers, so du -x counts no files",
        "Leave out -x",
    )
    INIT_SYSTEMS = (
        "a container whose command is systemd or /sbin/init gets an empty /tmp and /run at each start (tmpfs)",
        "Store persistent data elsewhere",
    )
    NO_RESTART_KEY = (
        "with no restart policy, a container restarts after a crash, or after any exit if it has ports",
        'Set restart: "no" to prevent this',
    )
    JOBS_RUN_AGAIN = (
        "a one-shot container runs again at each start of its app, including after a takeover",
        "Make sure that it is safe to run twice",
    )
    EARLY_CHECKS = (
        "a health check runs every second until it first passes, so that a takeover need not wait a full interval",
        "Check a database over TCP, or the check can pass while it is still initialising",
    )
    NEW_FOLDERS = (
        "an empty bind mount is initialised with the image's files and owner, like a named volume",
        "To prevent this, put a file in the folder",
    )
    FREE_SPACE = (
        "a container sees the free space of its volume: the card's free space minus 1 GB, or what is left of "
        "the volume's size",
        "Remove the app's size key, if it has one",
    )
    READ_ONLY_FILES = (
        "a config file mounted as a single file is read-only unless the container also has a data mount",
        "To make it writable, mount its folder",
    )
    WRITABLE_TMP = ("read_only leaves /tmp, /var/tmp and /run writable (tmpfs)", "No action is needed")
    TMPFS_OWNER = ("a tmpfs with uid or gid belongs to the container's user", "Specify that user, or use mode=1777")
    NO_MKNOD = (
        "root in a container cannot create device files, which would give it access to any device",
        "List them under devices instead",
    )
    OWN_PROCESSES = ("each container sees only its own processes", "Check whether the service works without it")
    NO_SOCKET = (
        "nodes run Podman and have no Docker socket",
        "Use sites instead of Traefik, and picluster watch instead of Portainer",
    )
    NO_BROADCASTS = (
        "a published UDP port receives no broadcasts, so devices cannot discover the server",
        "Enter its address on the devices, or set network_mode: host",
    )
    NO_IPV6 = ("a published port supports only IPv4", "For IPv6, use a site or network_mode: host")
    SHARES = (
        "a volume on a file server is treated as a share, which each Pi mounts separately",
        "Add it to /etc/fstab on each Pi",
    )

    @property
    def description(self) -> str:
        """The sentence that says how picluster differs from Docker."""
        return self.value[0]

    @property
    def fix(self) -> str:
        """The sentence that says what the owner can do about the difference."""
        return self.value[1]
