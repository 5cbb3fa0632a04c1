"""The programs that tests need, with their Debian packages: the one list for the Makefile, CI and the tests.

A test names what it needs, `@pytest.mark.needs("restic", "root")`, and a fixture or helper calls
`tests.needs.need("restic")`. Where something is missing, the test is left out.

    python3 -m tests.programs [--if-root] test|all|emulated|PROGRAM...

installs what is missing, and neither starts nor enables a daemon. It runs before there is a virtual environment, so it
uses the standard library alone.
"""

from __future__ import annotations

import argparse
import functools
import importlib.util
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

FOR_TEST = {
    "apprise": "apprise",
    "avahi-daemon": "avahi-daemon",
    "bash": "bash",
    "btrfs": "btrfs-progs",
    "dbus-daemon": "dbus-daemon dbus-system-bus-common",
    "dnsmasq": "dnsmasq-base",
    "ensurepip": f"python{sys.version_info.major}.{sys.version_info.minor}-venv",
    "fish": "fish",
    "ganesha.nfsd": "nfs-ganesha nfs-ganesha-vfs",
    "git": "git",
    "gzip": "gzip",
    "haproxy": "haproxy",
    "ip": "iproute2",
    "iptables": "iptables",
    "keepalived": "keepalived",
    "lego": "lego",
    "mcopy": "mtools",
    "mke2fs": "e2fsprogs",
    "mkfs.fat": "dosfstools",
    "mosquitto": "mosquitto",
    "networkctl": "systemd",
    "nfs-ls": "libnfs-utils",
    "nft": "nftables",
    "openssl": "openssl",
    "parallel": "parallel",
    "pebble": "pebble",
    "promtool": "prometheus",
    "restic": "restic",
    "smbclient": "smbclient",
    "smbd": "samba samba-vfs-modules",
    "ssh": "openssh-client",
    "ssh-keygen": "openssh-client",
    "sshd": "openssh-server",
    "strace": "strace",
    "sudo": "sudo",
    "systemd-analyze": "systemd",
    "unshare": "util-linux",
    "wg": "wireguard-tools",
    "wireguard-go": "wireguard-go",
    "xz": "xz-utils",
    "zsh": "zsh",
    "zstd": "zstd",
}
"""What `make test-all` needs: the packages by the name of a program. A name with a slash is a pattern for a file."""
FOR_LONGER_TARGETS = {
    "/var/lib/dpkg/info/busybox-static.list": "busybox-static",
    "certutil": "libnss3-tools",
    "chromium": "chromium",
    "crun": "crun",
    "fincore": "util-linux-extra",
    "gcc": "gcc",
    "mmdebstrap": "mmdebstrap",
    "mosquitto_pub": "mosquitto-clients",
    "strip": "binutils",
    "podman": "podman",
    "npm": "npm",
    "prometheus": "prometheus",
    "systemd-nspawn": "systemd-container",
    "wine": "wine wine64",
}
"""What `make scenarios`, `make machines` and the rest of CI need besides."""
FOR_EMULATED = {
    "arch-test": "arch-test",
    "depmod": "kmod",
    "fdtput": "device-tree-compiler",
    "qemu-aarch64-static": "qemu-user-static",
    "qemu-system-aarch64": "qemu-system-arm",
}
"""Only `make emulated` installs these."""
PACKAGES = {**FOR_TEST, **FOR_LONGER_TARGETS, **FOR_EMULATED}

PATH = os.pathsep.join(dict.fromkeys([*os.get_exec_path(), "/usr/sbin", "/sbin"]))
"""Debian keeps daemons where an ordinary user does not look."""
POLICY = Path("/usr/sbin/policy-rc.d")
MARK = "PICLUSTER_STARTS_NO_DAEMON"
REFUSAL = f'#!/bin/sh\n[ -z "${MARK}" ] || exit 101\n[ ! -x "$0.own" ] || exec "$0.own" "$@"\n'
"""Refuses starts for our apt alone, so that it does no harm if a power cut leaves it behind."""


@functools.cache
def is_there(name: str) -> bool:
    if name not in PACKAGES:
        raise LookupError(f"{name} is not in the list of programs. Add it, with its Debian package, to {__file__}")
    if name == "ensurepip":
        return importlib.util.find_spec(name) is not None
    if name.startswith("/"):
        return any(Path("/").glob(name[1:]))
    path = shutil.which(name, path=PATH)
    if path and name == "parallel":  # moreutils has another program of that name; GNU's is a script
        return Path(path).read_bytes().startswith(b"#!")
    return path is not None


def missing_packages(names: Iterable[str]) -> list[str]:
    return sorted({package for name in names if not is_there(name) for package in PACKAGES[name].split()})


def has_apt() -> bool:
    return shutil.which("apt-get") is not None


def install(packages: list[str]) -> bool:
    """Whether apt has installed all of them. One that this distribution lacks does not keep the others out."""
    print(f"installing with apt what the tests need; no daemon is started or enabled: {' '.join(packages)}", flush=True)
    environment = {**os.environ, "PATH": PATH, "DEBIAN_FRONTEND": "noninteractive", "NEEDRESTART_SUSPEND": "1", MARK: "1"}
    run = functools.partial(subprocess.run, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
    run(["apt-get", "update", "-qq"])  # where one source fails, the others may still have everything
    known = run(["apt-cache", "show", "--no-all-versions", *packages]).stdout.splitlines()
    offered = [package for package in packages if f"Package: {package}" in known]
    if offered != packages:
        print(f"apt does not offer: {' '.join(sorted(set(packages) - set(offered)))}", file=sys.stderr)
    options = ["-qq", "--no-install-recommends", "--no-remove", "-o", "DPkg::Lock::Timeout=120"]
    with starts_refused(POLICY), nothing_enabled(Path("/etc")):
        done = run(["apt-get", "install", *options, *offered], stderr=subprocess.STDOUT)
    if done.returncode:
        print(*done.stdout.splitlines()[-20:], sep="\n", file=sys.stderr)
    return done.returncode == 0 and offered == packages


@contextmanager
def starts_refused(policy: Path) -> Iterator[None]:
    """Packages ask this program before they start a daemon (man 8 invoke-rc.d). The machine's own one is put back."""
    own = policy.with_name(f"{policy.name}.own")
    if os.path.lexists(policy) and not (policy.is_file() and policy.read_bytes() == REFUSAL.encode()):
        policy.rename(own)
    try:
        policy.write_text(REFUSAL)
        policy.chmod(0o755)
        yield
    finally:
        policy.unlink(missing_ok=True)
        if os.path.lexists(own):
            own.rename(policy)


@contextmanager
def nothing_enabled(etc: Path) -> Iterator[None]:
    """Disables what is enabled meanwhile, which would start at the next boot (man 1 systemctl, man 8 update-rc.d)."""

    def links() -> set[Path]:
        return {path for path in (*etc.glob("systemd/system/**/*"), *etc.glob("rc[2-5].d/S*")) if path.is_symlink()}

    before = links()
    try:
        yield
    finally:
        for link in links() - before:
            if link.parent.match("rc?.d"):
                link.rename(link.with_name(f"K{link.name[1:]}"))
            elif link.readlink() != Path(os.devnull):  # that one masks a unit
                link.unlink()


def main() -> int:
    parser = argparse.ArgumentParser(description="Install the programs that the tests need.")
    parser.add_argument("--if-root", action="store_true", help="succeed also where they cannot be installed")
    parser.add_argument("names", nargs="+", choices=["test", "all", "emulated", *PACKAGES], metavar="GROUP|PROGRAM")
    arguments = parser.parse_args()
    groups = {"test": FOR_TEST, "all": FOR_TEST | FOR_LONGER_TARGETS, "emulated": FOR_EMULATED}
    packages = missing_packages(name for word in arguments.names for name in groups.get(word, [word]))
    if not packages:
        return 0
    if os.geteuid() == 0 and has_apt():
        for number in (signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) is not signal.SIG_IGN:
                signal.signal(number, signal.default_int_handler)
        return 0 if install(packages) or arguments.if_root else 1
    if arguments.if_root:
        return 0
    fix = "Run: sudo make programs" if has_apt() else "There is no apt here: install what your system has for them"
    print(f"these Debian packages are missing: {' '.join(packages)}. {fix}", file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main())
