"""A freshly flashed card: Raspberry Pi OS Lite without picluster.

As on a real one: the user `pi` with UID 1000, in the groups for pins and peripherals; a password, which sudo asks for
(images since April 2026) or does not; the host name `raspberrypi`; no machine ID; SSH host keys that the first boot
generates; and avahi, which announces the name. Different from a real one: apt only finds the lab's own packages; the boot
files can be read and changed, but no firmware reads them; and addresses are fixed, since there is no DHCP server.

There are two other kinds. A card that picluster has written has a host key generated before, and accepts a key of the
controller. A card for a witness is an ordinary Debian.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Collection
from dataclasses import field
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.errors import LabError
from picluster.lab.booted.disk import enable_network_manager, write_readable_file, write_settings

PASSWORD = "sesame-and-raspberries"  # noqa: S105  printed for everybody to read: it opens virtual Pis only
REPOSITORY = ("10.77.0.1", 8000)
"""The address and port of the apt repository, at the switch."""
WITNESS_MAC = "52:54:00:00:00:"
"""A prefix that no Raspberry Pi has; the last byte is the machine's number."""
HOST_KEY = Path("etc/ssh/ssh_host_ed25519_key")
SSHD_WITH_PENALTIES = "usr/lib/openssh/sshd-session"
"""A program of OpenSSH 9.8 and later, which lock out an address that keeps connecting without logging in (man 5 sshd_config,
PerSourcePenalties). The switch does so to see whether a Pi has booted; the controller is treated as on a real Pi."""
PI_GROUPS = "adm dialout cdrom audio users sudo video games plugdev input render netdev gpio i2c spi"
OTHER_GROUPS = "sudo"
ADD_USER_SCRIPT = """
for group in $2; do getent group "$group" >/dev/null || groupadd --system "$group"; done
useradd --create-home --shell /bin/bash --uid 1000 --groups "$(echo $2 | tr ' ' ,)" "$1"
chpasswd --crypt-method SHA512
"""
"""A script for `sh -ec` that creates a user. It reads `name:password` from its standard input."""
SUDO_RULE = "{user} ALL=(ALL) NOPASSWD: ALL\n"
MAKE_HOST_KEYS = """[Unit]
Description=Regenerate SSH host keys
Before=ssh.service
ConditionPathExists=!/etc/ssh/ssh_host_ed25519_key
[Service]
Type=oneshot
ExecStart=/usr/bin/ssh-keygen -q -t ed25519 -N "" -f /etc/ssh/ssh_host_ed25519_key
ExecStart=/usr/bin/sync --file-system /etc/ssh
[Install]
WantedBy=multi-user.target
"""
"""Debian generates host keys when the package is installed; on an image they would be the same for all. Raspberry Pi OS
makes an RSA key as well, which takes longer than anything else at its first boot. The sync stands for the reboot
that follows there."""
RESPONDER_UNIT = """[Unit]
Description=the service behind the floating address
[Service]
ExecStart=/usr/bin/python3 /usr/local/lib/responder.py {name} {port} {addresses}
DynamicUser=yes
[Install]
WantedBy=multi-user.target
"""
"""A service of the user, which exists independently of picluster."""
BOOT_FILES = {
    "cmdline.txt": "console=serial0,115200 console=tty1 root=PARTUUID=4f1d7a2c-02 rootfstype=ext4 rootwait\n",
    "config.txt": "# For more options and information see\n# http://rptl.io/configtxt\ndtparam=audio=on\n\n[all]\n",
}
ISSUE = "Raspberry Pi reference 2026-06-18\n"
RASPBERRY_PACKAGE_STATUS = """
Package: raspberrypi-sys-mods
Status: install ok installed
Maintainer: picluster <picluster@lab.invalid>
Architecture: all
Version: 1:20260612
Description: what tells Raspberry Pi OS from Debian
"""
"""The entry in dpkg's status file for the package that marks Raspberry Pi OS."""
RESOLVER = "nameserver 10.77.0.1\n"
"""No name server listens there, so look-ups of unknown names fail at once and not after a timeout."""


@frozen_dataclass
class Card:
    """The properties in which cards differ."""

    user: str = "pi"
    password: str = field(default=PASSWORD, repr=False)
    sudo_asks: bool = True
    """Whether sudo asks for the password."""
    host_key: Path | None = None
    """A private host key in OpenSSH's format, generated before; its public key may be beside it, with the suffix `.pub`."""
    lets_in: str = ""
    """The line of a public key that can log in."""
    network_manager: bool = False
    """Whether NetworkManager configures the network, and not the lab."""
    raspberry: bool = True
    """Whether it is Raspberry Pi OS; an ordinary Debian otherwise."""

    @property
    def host_name(self) -> str:
        return "raspberrypi" if self.raspberry else "debian"


def read_card_from_secrets(secrets: Path, name: str) -> Card:
    """Return a card as picluster would write it, with the Pi's host key and the controller's public key.

    `secrets` is the directory of secrets beside an inventory. Raises LabError if a key is missing.
    """
    host_key = secrets / "hosts" / name
    controller_key = secrets / "controller.pub"
    for file in (host_key, controller_key):
        if not file.is_file():
            raise LabError(f"{file} does not exist. Specify the secrets folder next to the inventory")
    return Card(host_key=host_key, lets_in=controller_key.read_text(encoding="utf-8"))


def write_shared_layer(layer: Path) -> None:
    write_settings(layer)
    write_readable_file(layer / "etc/resolv.conf", RESOLVER)
    shutil.copy(Path(__file__).parents[1] / "responder.py", _ensure_parent(layer / "usr/local/lib/responder.py"))
    _write_enabled_unit(layer, "regenerate_ssh_host_keys.service", MAKE_HOST_KEYS)


def write_card(
    root: Path, card: Card, *, name: str, port: int, floating: Collection[str], addresses: Collection[str]
) -> None:
    """Write the card's own files below `root`, over the shared layer: host name, apt source, login user and responder, and,
    if the card has them, host key, NetworkManager and the files of Raspberry Pi OS.

    `name` is the name in its service's answers; `port` and `floating` are the service's port and addresses; `addresses` are
    the board's. Raises LabError if the user cannot be created.
    """
    write_readable_file(root / "etc/hostname", f"{card.host_name}\n")
    write_readable_file(root / "etc/hosts", f"127.0.0.1\tlocalhost\n::1\t\tlocalhost\n\n127.0.1.1\t{card.host_name}\n")
    release = (root / "usr/lib/os-release").read_text(encoding="utf-8").partition("VERSION_CODENAME=")[2].split()[0]
    write_readable_file(
        root / "etc/apt/sources.list", f"deb [trusted=yes] http://{REPOSITORY[0]}:{REPOSITORY[1]}/{release}/ ./\n"
    )
    if (root / SSHD_WITH_PENALTIES).exists():
        write_readable_file(root / "etc/ssh/sshd_config.d/lab.conf", f"PerSourcePenaltyExemptList {REPOSITORY[0]}\n")
    _create_login_user(root, card)
    if card.raspberry:
        write_readable_file(root / "etc/rpi-issue", ISSUE)
        for file, text in BOOT_FILES.items():
            write_readable_file(root / "boot/firmware" / file, text)
        dpkg_dir = root / "var/lib/dpkg"
        write_readable_file(dpkg_dir / "info/raspberrypi-sys-mods.list", "/.\n")
        write_readable_file(dpkg_dir / "info/raspberrypi-sys-mods.md5sums", "")
        with (dpkg_dir / "status").open("a", encoding="utf-8") as status:
            status.write(RASPBERRY_PACKAGE_STATUS)
    if card.host_key is not None:
        _copy_key_pair(card.host_key, root / HOST_KEY)
    if card.network_manager:
        enable_network_manager(root, addresses)
    _write_enabled_unit(root, "responder.service", RESPONDER_UNIT.format(name=name, port=port, addresses=" ".join(floating)))


def _create_login_user(root: Path, card: Card) -> None:
    """Create the card's user below `root`, with password, groups, sudo rule and authorized key. Raises LabError."""
    groups = PI_GROUPS if card.raspberry else OTHER_GROUPS
    command = ["chroot", str(root), "sh", "-ec", ADD_USER_SCRIPT, "add", card.user, groups]
    password_line = f"{card.user}:{card.password}\n"
    process = subprocess.run(command, input=password_line, capture_output=True, text=True, check=False)
    if process.returncode != 0:
        raise LabError(f"cannot create the user {card.user} on a card: {process.stderr.strip()}")
    if not card.sudo_asks:
        rule = root / "etc/sudoers.d/010_pi-nopasswd"
        write_readable_file(rule, SUDO_RULE.format(user=card.user))
        rule.chmod(0o440)
    if card.lets_in:
        file = root / "home" / card.user / ".ssh/authorized_keys"
        write_readable_file(file, f"{card.lets_in.strip()}\n")
        for path, mode in ((file, 0o600), (file.parent, 0o700)):
            path.chmod(mode)
            shutil.chown(path, 1000, 1000)


def _copy_key_pair(private_key: Path, target: Path) -> None:
    """Copy a private SSH key to `target`, readable only by its owner, and its public key if there is one."""
    shutil.copyfile(private_key, _ensure_parent(target))
    target.chmod(0o600)
    public_key = private_key.with_name(f"{private_key.name}.pub")
    if public_key.exists():
        shutil.copyfile(public_key, target.with_name(f"{target.name}.pub"))


def _write_enabled_unit(root: Path, unit: str, text: str) -> None:
    units = root / "etc/systemd/system"
    write_readable_file(units / unit, text)
    _ensure_parent(units / "multi-user.target.wants" / unit).symlink_to(f"/etc/systemd/system/{unit}")


def _ensure_parent(path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    return path
