"""The scripts of a first boot, run for real: as root, over this machine's own system, with an overlay that keeps all that
they write. What they would switch on (systemctl, raspi-config) is played by programs that write down how they were called.
"""

from __future__ import annotations

import os
import stat
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest
import yaml

from picluster.cards.builtin_recipes import read_image_template
from picluster.cards.first_boot_kind import Mechanism
from picluster.cards.flashing.boot_partition import build_boot_files
from picluster.cards.network_manager import render_wifi_profile, render_wired_profile
from tests.cards.cards import BOOKWORM, BOOKWORM_LINE, FULL, TRIXIE
from tests.no_reboot import without_permission

pytestmark = pytest.mark.slow

PRETEND = '#!/bin/sh\necho "${0##*/} $*" >>/called\n'
PLAYED = ("systemctl", "raspi-config", "nmcli", "netplan", "reboot", "poweroff", "shutdown", "halt")
BOOT = "boot/firmware"
MODEL, SERIAL = "Raspberry Pi 4 Model B Rev 1.4", "10000000abcdef01"

root_only = pytest.mark.needs("root")


class System:
    """A root file system like this machine's own, to which everything may happen."""

    def __init__(self, place: Path) -> None:
        self.written, self.work, self.root = place / "written", place / "work", place / "root"
        for directory in (self.written, self.work, self.root):
            directory.mkdir(parents=True)
        for path in (BOOT, "usr/local/bin", "etc/ssh/sshd_config.d", "etc/sudoers.d", "run"):
            (self.written / path).mkdir(parents=True)
        for name in PLAYED:
            program = self.written / "usr/local/bin" / name
            program.write_text(PRETEND, encoding="ascii")
            program.chmod(0o755)
        (self.written / "etc/hosts").write_text("127.0.0.1\tlocalhost\n127.0.1.1\traspberrypi\n", encoding="ascii")
        (self.written / "etc/hostname").write_text("raspberrypi\n", encoding="ascii")

    def command(self, *words: str) -> list[str]:
        """That runs there, as one process: in a namespace of mounts, so nothing stays mounted, and in a network of its own.
        There is a device tree, which a container may not be shown."""
        setup = (
            'mount -t overlay overlay -o "lowerdir=/,upperdir=$1,workdir=$2" "$3" && cd "$3" && mount -t tmpfs tmpfs proc '
            f"&& mkdir -p proc/device-tree && printf '{MODEL}\\0' >proc/device-tree/model "
            f"&& printf '{SERIAL}\\0' >proc/device-tree/serial-number "
            '&& ip link set lo up && shift 3 && exec chroot . "$@"'
        )
        places = [str(path) for path in (self.written, self.work, self.root)]
        path = "PATH=/usr/local/bin:/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
        isolated = ["unshare", "--mount", "--net", "sh", "-c", setup, "setup", *places, *words]
        return ["env", "-i", path, *without_permission(*isolated)]

    def run(self, *words: str) -> None:
        run = subprocess.run(self.command(*words), capture_output=True, text=True, check=False, timeout=60)
        assert run.returncode == 0, run.stderr

    def text(self, path: str) -> str:
        return (self.written / path).read_text(encoding="utf-8")

    def has(self, path: str) -> bool:
        """Where it has only been covered, because this machine has one, there is a device in its place."""
        return (self.written / path).is_file()

    def put(self, path: str, content: bytes) -> None:
        target = self.written / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(content)

    def mode(self, path: str) -> int:
        return stat.S_IMODE((self.written / path).stat().st_mode)

    @property
    def called(self) -> list[str]:
        return self.text("called").splitlines()


@pytest.fixture
def system(tmp_path: Path) -> Iterator[System]:
    probe = subprocess.run(["unshare", "--mount", "--net", "true"], capture_output=True, check=False, timeout=30)
    if probe.returncode != 0:
        pytest.skip(f"no namespaces of mounts and networks here: {probe.stderr.decode().strip()}")
    place = tmp_path
    filesystem = subprocess.run(["stat", "-f", "-c", "%T", place], capture_output=True, text=True, check=True, timeout=30)
    if filesystem.stdout.strip() == "overlayfs":
        place = Path("/dev/shm") / f"picluster-first-boot-{os.getpid()}"  # noqa: S108  an overlay does not lie upon another
    try:
        yield System(place)
    finally:
        if place != tmp_path:
            subprocess.run(["rm", "-rf", str(place)], check=True, timeout=30)


def announced(text: str) -> dict[str, str]:
    group = ElementTree.fromstring(text)  # noqa: S314  we have just written it
    service = group.find("service")
    assert group.tag == "service-group"
    assert service is not None
    assert service.findtext("type") == "_picluster-fresh._tcp"
    assert service.findtext("port") == "22"
    pairs = [record.text or "" for record in service.findall("txt-record")]
    return dict(pair.split("=", 1) for pair in pairs)


WHO = {"txtvers": "1", "cluster": "home", "node": "pi1", "model": MODEL, "serial": SERIAL}


@root_only
def test_bookworms_script(system: System) -> None:
    for file in build_boot_files(Mechanism.SYSTEMD, FULL, BOOKWORM):
        system.put(f"{BOOT}/{file.path}", file.content)
    system.put("etc/ssh/ssh_host_rsa_key", b"the image's own")
    system.put("var/lib/NetworkManager/NetworkManager.state", b"[main]\nWirelessEnabled=false\n")
    system.put("var/lib/systemd/rfkill/platform-soc:wlan", b"1\n")
    system.run("sh", f"/{BOOT}/firstrun.sh")
    assert system.text("etc/hostname") == "pi1\n"
    assert system.text("etc/hosts") == "127.0.0.1\tlocalhost\n127.0.1.1\tpi1\n"
    assert system.text("home/pi/.ssh/authorized_keys") == f"{FULL.authorized_key}\n"
    assert (system.mode("home/pi/.ssh"), system.mode("home/pi/.ssh/authorized_keys")) == (0o700, 0o600)
    assert system.text("etc/sudoers.d/010_picluster") == "pi ALL=(ALL) NOPASSWD: ALL\n"
    assert system.mode("etc/sudoers.d/010_picluster") == 0o440
    host_key = "etc/ssh/ssh_host_ed25519_key"
    assert (system.text(host_key), system.mode(host_key)) == (FULL.host_key.private, 0o600)
    assert (system.text(f"{host_key}.pub"), system.mode(f"{host_key}.pub")) == (f"{FULL.host_key.public}\n", 0o644)
    assert not system.has("etc/ssh/ssh_host_rsa_key")
    assert FULL.wifi is not None
    assert FULL.address is not None
    profiles = "etc/NetworkManager/system-connections"
    for name, text in (("wifi", render_wifi_profile(FULL, FULL.wifi)), ("wired", render_wired_profile(FULL, FULL.address))):
        assert system.text(f"{profiles}/picluster-{name}.nmconnection") == text
        assert system.mode(f"{profiles}/picluster-{name}.nmconnection") == 0o600
    assert system.text("var/lib/NetworkManager/NetworkManager.state") == "[main]\nWirelessEnabled=true\n"
    assert system.text("var/lib/systemd/rfkill/platform-soc:wlan") == "0\n"
    assert announced(system.text("etc/avahi/services/picluster-fresh.service")) == WHO
    assert "systemctl enable ssh.service" in system.called


@root_only
def test_bookworms_script_leaves_nothing_to_be_read(system: System) -> None:
    for file in build_boot_files(Mechanism.SYSTEMD, FULL, BOOKWORM):
        system.put(f"{BOOT}/{file.path}", file.content)
    system.run("sh", f"/{BOOT}/firstrun.sh")
    assert not system.has(f"{BOOT}/firstrun.sh")
    assert system.text(f"{BOOT}/cmdline.txt").split() == [
        *BOOKWORM_LINE.decode().split(),
        *("cgroup_enable=memory", "cgroup_memory=1", "cfg80211.ieee80211_regdom=DE"),
    ]
    log = system.text("var/log/picluster-firstrun.log")
    assert "+ systemctl enable ssh.service" in log
    assert "correct horse" not in log
    assert FULL.host_key.private.splitlines()[1] not in log


@root_only
def test_bookworms_script_may_be_cut_off_and_run_again(system: System) -> None:
    files = build_boot_files(Mechanism.SYSTEMD, FULL, BOOKWORM)
    for _ in range(2):
        for file in files:
            system.put(f"{BOOT}/{file.path}", file.content)
        system.run("sh", f"/{BOOT}/firstrun.sh")
    assert system.text("etc/hosts").count("127.0.1.1") == 1
    assert system.text("home/pi/.ssh/authorized_keys").count("\n") == 1


@root_only
def test_the_end_of_a_first_boot_by_cloud_init(system: System) -> None:
    files = {file.path: file.content for file in build_boot_files(Mechanism.CLOUD_INIT, FULL, TRIXIE)}
    document = yaml.safe_load(files["user-data"])
    system.put(f"{BOOT}/user-data", files["user-data"])
    for file in document["write_files"]:
        system.put(file["path"].lstrip("/"), file["content"].encode())
    # What Raspberry Pi OS has made meanwhile, in place of what cloud-init had put there.
    system.put("etc/ssh/ssh_host_ed25519_key", b"another")
    system.put("etc/ssh/ssh_host_rsa_key", b"another")
    system.put("etc/netplan/90-NM-1.yaml", b"network: {ethernets: {eth0: {}}}")
    system.put("etc/netplan/90-NM-2.yaml", b"network: {ethernets: {eth01: {}}}")
    for command in document["runcmd"]:
        system.run(*command)
    assert system.text("etc/ssh/ssh_host_ed25519_key") == FULL.host_key.private
    assert system.mode("etc/ssh/ssh_host_ed25519_key") == 0o600
    assert system.text("etc/ssh/ssh_host_ed25519_key.pub") == f"{FULL.host_key.public}\n"
    assert not system.has("etc/ssh/ssh_host_rsa_key")
    assert not system.has("run/picluster/host_key")
    assert [system.has(f"etc/netplan/90-NM-{number}.yaml") for number in (1, 2)] == [False, True]
    assert system.called[-9:] == [
        "systemctl enable ssh.service",
        "systemctl restart ssh.service",
        "raspi-config nonint do_wifi_country DE",
        "nmcli radio wifi on",
        "nmcli connection reload",
        "nmcli connection load /etc/NetworkManager/system-connections/picluster-wired.nmconnection",
        "netplan generate",
        "nmcli connection reload",
        "nmcli --wait 10 connection up picluster-wired",
    ]
    left = system.text(f"{BOOT}/user-data")
    assert left.startswith("#cloud-config\n")
    assert yaml.safe_load(left) == {"hostname": "pi1"}
    assert announced(system.text("etc/avahi/services/picluster-fresh.service")) == WHO


@root_only
def test_what_a_board_says_of_itself_cannot_break_the_announcement(system: System) -> None:
    hostile = read_image_template("announce.sh").replace("/proc/device-tree/model", "/model")
    system.put("model", b"</txt-record><evil a=\"&'\x00\n" + b"x" * 500)
    system.run("sh", "-c", hostile, "announce", "home", "pi1")
    found = announced(system.text("etc/avahi/services/picluster-fresh.service"))
    assert found["model"].startswith("txt-recordevil a")
    assert len(found["model"]) == 64


@root_only
@pytest.mark.needs("avahi-daemon")
def test_avahi_takes_the_announcement(system: System) -> None:
    """The real one, in a network of its own: it reads the file, and has nobody contradict it."""
    system.run("sh", "-c", read_image_template("announce.sh"), "announce", "home", "pi1")
    system.put("etc/avahi/test.conf", b"[server]\nhost-name=pi1\nenable-dbus=no\nuse-ipv6=no\n")
    system.put("run/avahi-daemon/.here", b"")
    words = (
        "avahi-daemon",
        "--no-drop-root",
        "--no-chroot",
        "--no-rlimits",
        "--no-proc-title",
        "-f",
        "/etc/avahi/test.conf",
    )
    with subprocess.Popen(system.command(*words), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as avahi:
        assert avahi.stderr is not None
        end = threading.Timer(30, avahi.kill)
        end.start()
        said = []
        for line in avahi.stderr:
            said.append(line)
            if "successfully established" in line:
                break
        end.cancel()
        avahi.kill()
    announcement = 'Service "pi1" (/etc/avahi/services/picluster-fresh.service) successfully established.\n'
    assert said[-1:] == [announcement], "".join(said)
