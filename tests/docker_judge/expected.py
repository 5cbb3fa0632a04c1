"""Where picluster's answer is not Docker's, and why."""

from picluster.apps.compose.differences import Difference

OTHERWISE = {
    "runs_of_crashed": ("2", Difference.NO_RESTART_KEY),
    "new_folder": ("1000:1000 of-image", Difference.NEW_FOLDERS),
    "has_2_gib_free": ("no", Difference.FREE_SPACE),
    "writes_tmp": ("yes", Difference.WRITABLE_TMP),
    "mknod": ("no", Difference.NO_MKNOD),
    "capabilities": ("00000000a00425fb", Difference.NO_MKNOD),
    "own_capabilities": ("00000000a00415fa", Difference.NO_MKNOD),
    "sees_the_processes_of_the_machine": ("no", Difference.OWN_PROCESSES),
    "has_docker_socket": ("no", Difference.NO_SOCKET),
    "writes_lone_file": ("no", Difference.READ_ONLY_FILES),
    "tmpfs_of_another_user": ("1000:1000", Difference.TMPFS_OWNER),
    "waits_for_the_interval": ("no", Difference.EARLY_CHECKS),
}
UNREACHED = {("device", "broadcast"): Difference.NO_BROADCASTS, ("device", "IPv6"): Difference.NO_IPV6}
"""The callers and ways that get through only under Docker (`tests.machines.reach`)."""
UNSEEN = {Difference.JOBS_RUN_AGAIN, Difference.SHARES, Difference.DEVICE_NUMBERS, Difference.INIT_SYSTEMS}
"""Docker has no takeover, and its machine no file server. No image of the comparison has an init system or runs `du`."""


def expected(of_docker):
    return of_docker | {name: answer for name, (answer, _) in OTHERWISE.items()}
