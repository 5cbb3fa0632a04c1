"""The root file systems from which virtual Pis boot: a small Debian or Ubuntu with a real systemd.

mmdebstrap builds each of them once, and it is kept for later labs under a name that depends on its recipe:

    /var/cache/picluster/trixie-x86_64-<hash of the recipe>/           (or under $XDG_CACHE_HOME)
        root        the root file system
        packages    the apt repository for the Pis, `picluster.lab.booted.apt_repository`: in a lab there is no internet

The mirrors are those of this machine's apt, so nothing is downloaded from other places. `LAB` is the release of Debian
that Raspberry Pi OS is based on, and `lab_system` gives another one. `CARD` is for images of cards: it has cloud-init. The
mirrors of Ubuntu have no Debian, so there the Pis get this machine's own release.

Pis never write there. Their changes go into overlays, `picluster.lab.booted.disk`.
"""

from __future__ import annotations

import fcntl
import hashlib
import platform
import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.mount_table import OWN_MOUNTS, parse_mounts
from picluster.core.system.user_cache import locate_cache
from picluster.errors import LabError
from picluster.lab.booted import apt_repository

RELEASES = {12: "bookworm", 13: "trixie"}
"""The code names of the releases of Debian that a Pi can boot."""
DEBIAN = 13
PACKAGES = (
    "avahi-daemon",
    "ca-certificates",
    "dbus",
    "iproute2",
    "iputils-arping",
    "iputils-ping",
    "network-manager",
    "nftables",
    "openssh-server",
    "procps",
    "python3",
    "python3-venv",
    "sudo",
    "systemd",
    "systemd-sysv",
    "systemd-timesyncd",
    "udev",
)
SERVED_PACKAGES = (
    "aardvark-dns",
    "btrfs-progs",
    "busybox-static",
    "catatonit",
    "crun",
    "dnsmasq",
    "drbd-utils",
    "e2fsprogs",
    "haproxy",
    "iptables",
    "lego",
    "locales",
    "mosquitto",
    "munge",
    "netavark",
    "nfs-ganesha-vfs",
    "openmpi-bin",
    "podman",
    "postgresql",
    "prometheus",
    "restic",
    "rsync",
    "samba",
    "samba-vfs-modules",
    "slurm-client",
    "slurmctld",
    "slurmd",
    "sqlite3",
    "systemd-resolved",
    "tree",
    "wireguard-go",
    "wireguard-tools",
)
"""Packages of the distribution that a Pi can install, with their missing dependencies."""
NO_HOST_KEYS = 'rm --force "$1"/etc/ssh/ssh_host_*'
"""Each Pi generates its own host keys; keys in the root system would be the same on all."""
DOWNLOAD = (
    'rm --force "$1"/var/cache/apt/archives/*.deb; '
    'APT_CONFIG="$MMDEBSTRAP_APT_CONFIG" apt-get --yes --download-only --no-install-recommends install {names} && '
    'mv "$1"/var/cache/apt/archives/*.deb {target}'
)
EXCLUDED_PATHS = ("/usr/share/doc/*", "/usr/share/locale/*", "/usr/share/man/*")
CACHE = Path("/var/cache")
ERROR_TAIL_LINES = 8


@frozen_dataclass
class System:
    """The recipe of a root system."""

    packages: tuple[str, ...] = PACKAGES
    served: tuple[str, ...] = ()
    """Packages of the distribution for the apt repository beside it."""
    debian: int = DEBIAN
    """One of `RELEASES`."""
    emulated: str | None = None
    """Debian's name of the architecture, where it differs from this machine's. It needs qemu-user-static."""


LAB = System(served=SERVED_PACKAGES)
CARD = System((*PACKAGES, "cloud-init", "netplan.io"))
"""The root system for images of cards, with the further packages that Raspberry Pi OS has and its first boot needs."""
CARD_ARM64 = replace(CARD, debian=12, emulated="arm64")
"""The root system for images of cards, for the processor of a Pi. The systemd of later releases cannot start services under
qemu-user: it creates processes directly in their control group (pidfd_spawn), which qemu-user does not support (seen with
systemd 257 and qemu 7.2)."""


def lab_system(debian: int) -> System:
    """Return the recipe of the lab's root system for a release of Debian. Raises LabError if this machine cannot build
    it."""
    if debian not in RELEASES:
        raise LabError(f"a virtual Pi cannot boot Debian {debian}. Choose one of: {', '.join(map(str, RELEASES))}")
    if debian != DEBIAN and not _has_debian_mirrors():
        raise LabError("this machine does not run Debian, so it has no Debian mirror configured. Omit --debian")
    return replace(LAB, debian=debian)


def ensure_root_system(emit: Callable[[str], None], system: System = LAB) -> Path:
    """Return the directory of the root file system, building it first if it is not cached. Raises LabError."""
    target = cache_directory_of(system)
    if not is_built(system):
        target.parent.mkdir(parents=True, exist_ok=True)
        with _hold_build_lock(target.parent / f"{target.name}.lock"):
            if not is_built(system):
                _build_root_system(target, system, emit)
    return target / "root"


def repository_directory_of(system: System = LAB) -> Path:
    return cache_directory_of(system) / "packages"


def is_built(system: System = LAB) -> bool:
    return cache_directory_of(system).is_dir()


def cache_directory_of(system: System = LAB) -> Path:
    """Return the directory of the root system and its repository, whether or not it exists yet."""
    ingredients = (*system.packages, *system.served, *EXCLUDED_PATHS, NO_HOST_KEYS, DOWNLOAD, *apt_repository.RECIPE)
    recipe_hash = hashlib.sha256(" ".join(ingredients).encode()).hexdigest()[:12]
    name = f"{code_name(system)}-{system.emulated or platform.machine()}-{recipe_hash}"
    return locate_cache(name, default=CACHE)


def build_source_lines(indices: str, release: str, target_release: str | None = None) -> list[str]:
    """Return apt's source lines for `release` with its updates and security fixes, and no other sources.

    `indices` is the output of this machine's `apt-get indextargets`; each line has the site, the suite, the component and
    the kind of index. With `target_release` the lines are for that release, which the same mirrors have.
    """
    sources = set()
    for line in indices.splitlines():
        site, suite, component, kind = line.split(" ")
        if kind == "Packages" and (suite == release or suite.startswith(f"{release}-")):
            sources.add(f"deb {site} {(target_release or release) + suite.removeprefix(release)} {component}")
    return sorted(sources)


def _build_root_system(target: Path, system: System, emit: Callable[[str], None]) -> None:
    """Build the root system and its apt repository with mmdebstrap, and rename them to `target` when complete. Raises
    LabError."""
    if shutil.which("mmdebstrap") is None:
        raise LabError("mmdebstrap is needed to build the Pis' root file system. Run: apt install mmdebstrap")
    sources = _read_apt_sources(system)
    unfinished = target.with_name(f"{target.name}.part")
    _remove_unfinished(unfinished)
    for part in ("root", "packages"):
        (unfinished / part).mkdir(parents=True)
    emit(f"building the Pis' root file system; later labs reuse it: {target}")
    log_lines: list[str] = []
    with subprocess.Popen(
        _build_mmdebstrap_command(unfinished, system),
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stdin is not None
        assert process.stderr is not None
        with suppress(BrokenPipeError):  # its standard error then has the reason
            process.stdin.write("\n".join(sources) + "\n")
            process.stdin.close()
        for line in process.stderr:
            log_lines.append(line)
            if line.startswith("I: "):
                emit(line[3:].strip())
    if process.returncode != 0:
        _remove_unfinished(unfinished)
        raise LabError(f"mmdebstrap could not build the Pis' root file system:\n{''.join(log_lines[-ERROR_TAIL_LINES:])}")
    if system.served:
        apt_repository.build_repository(unfinished / "packages")
    unfinished.rename(target)


def _remove_unfinished(unfinished: Path) -> None:
    """Remove an unfinished root system. Raises LabError where something is mounted in it: that belongs to this machine, and
    its content would be deleted, too."""
    mounts = find_mounts_below(unfinished.resolve(), Path(OWN_MOUNTS).read_text(encoding="utf-8"))
    if mounts:
        raise LabError(f"cannot delete {unfinished} because something is mounted in it. Run: umount {' '.join(mounts)}")
    shutil.rmtree(unfinished, ignore_errors=True)


def find_mounts_below(directory: Path, mountinfo: str) -> list[str]:
    """Return the mount points below the directory, the latest first."""
    return [mount.point for mount in reversed(parse_mounts(mountinfo)) if Path(mount.point).is_relative_to(directory)]


def _build_mmdebstrap_command(target: Path, system: System) -> Sequence[str]:
    """Return the command line of mmdebstrap, which reads apt's source lines from its standard input (`-`). It builds the
    system in `root` below `target`, and downloads any served packages to `packages` there.

    mmdebstrap mounts this machine's /proc, /sys and /dev/shm into the root system, and does not unmount them when it is
    killed. So it runs in a mount namespace of its own.
    """
    exclusions = [f"--dpkgopt=path-exclude={path}" for path in EXCLUDED_PATHS]
    included = f"--include={','.join(system.packages)}"
    download = DOWNLOAD.format(names=" ".join(system.served), target=shlex.quote(str(target / "packages")))
    hooks = [f"--customize-hook={hook}" for hook in (NO_HOST_KEYS, *((download,) if system.served else ()))]
    architecture = [f"--architectures={system.emulated}"] if system.emulated else []
    positional_arguments = [code_name(system), str(target / "root"), "-"]
    program = ["unshare", "--mount", "--", "mmdebstrap", "--variant=minbase", "--format=directory"]
    return [*program, *architecture, included, *exclusions, *hooks, *positional_arguments]


def _read_apt_sources(system: System) -> list[str]:
    """Return apt's source lines for the system's release, from this machine's mirrors. Raises LabError if there is none.

    Sources with a key of their own are not mirrors of the distribution, whose keys mmdebstrap finds itself.
    """
    line_format = "$(REPO_URI) $(RELEASE) $(COMPONENT) $(CREATED_BY)"
    try:
        process = subprocess.run(
            ["apt-get", "indextargets", "--format", line_format], capture_output=True, text=True, check=True
        )
    except (OSError, subprocess.CalledProcessError) as error:
        raise LabError(f"cannot read this machine's apt mirrors ({error}). The lab needs Debian or Ubuntu") from error
    lines = build_source_lines(process.stdout, _read_host_code_name(), code_name(system))
    if not lines:
        raise LabError(f"this machine's apt has no mirror of {_read_host_code_name()}. Add one to its sources")
    return lines


def code_name(system: System) -> str:
    """Return the code name of the system's release, such as `trixie`, or of this machine's release if it is no Debian."""
    return RELEASES[system.debian] if _has_debian_mirrors() else _read_host_code_name()


def _has_debian_mirrors() -> bool:
    return _read_os_release().get("ID") == "debian"


def _read_host_code_name() -> str:
    """Return the code name of this machine's release. Raises LabError if /etc/os-release has none."""
    name = _read_os_release().get("VERSION_CODENAME", "")
    if not name:
        raise LabError("/etc/os-release has no VERSION_CODENAME. A lab of booted Pis needs Debian or Ubuntu")
    return name


def _read_os_release() -> dict[str, str]:
    """Return the fields of this machine's os-release file, or no fields if it cannot be read."""
    try:
        return platform.freedesktop_os_release()
    except OSError:
        return {}


@contextmanager
def _hold_build_lock(file: Path) -> Iterator[None]:
    """Hold a lock within the context, so that two labs that start at the same time build the root system only once."""
    with file.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
