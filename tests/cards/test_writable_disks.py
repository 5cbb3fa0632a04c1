"""Machines, as lsblk shows them, and which of their disks may be written."""

from __future__ import annotations

import json
from typing import Any

import pytest

from picluster.cards.writable_disks import Disk, parse_disks, require_writable_disk
from picluster.errors import ImageError

GB = 1_000_000_000
Entry = dict[str, Any]

NVME: Entry = {
    "subsystems": "block:nvme:pci",
    "tran": "nvme",
    "model": "SAMSUNG MZVLB512HBJQ-000L7",
    "serial": "S4ENNX0R123456",
}
SATA: Entry = {"subsystems": "block:scsi:pci", "tran": "sata", "vendor": "ATA     ", "model": "WDC WD40EFRX-68N32N0"}
USB: Entry = {"subsystems": "block:scsi:usb:pci", "tran": "usb"}
READER: Entry = {**USB, "rm": True, "vendor": "Generic ", "model": "STORAGE DEVICE", "serial": "000000001532"}
SLOT: Entry = {"subsystems": "block:mmc:mmc_host:pci", "tran": "mmc", "model": "SD32G", "serial": "0x2bd0a1f7"}


def entry(name: str, size: int, *children: Entry, mounts: tuple[str | None, ...] = (None,), **more: object) -> Entry:
    """As lsblk of util-linux 2.38 prints it."""
    blank = dict.fromkeys(("subsystems", "tran", "fstype", "label", "uuid", "vendor", "model", "serial"))
    found = {"name": name, "path": name, "kname": name, "maj:min": "8:0", "type": "disk", "ro": False, "rm": False}
    return {
        **blank,
        **found,
        "size": size,
        "mountpoints": list(mounts),
        **more,
        **({"children": [*children]} if children else {}),
    }


def part(name: str, size: int, *children: Entry, mounts: tuple[str | None, ...] = (None,), **more: object) -> Entry:
    return entry(name, size, *children, mounts=mounts, **{"type": "part", **more})


def judged(*machine: Entry, swaps: str = "", loops: bool = False) -> dict[str, Disk]:
    return {disk.name: disk for disk in parse_disks(json.dumps({"blockdevices": machine}), swaps, loops=loops)}


def old_card(name: str, **more: Any) -> Entry:
    """A card that was a Pi's."""
    stem = f"{name}p" if name[-1].isdigit() else name
    boot = part(f"{stem}1", 536_870_912, fstype="vfat", label="bootfs", uuid="91FE-7499")
    root = part(f"{stem}2", 31 * GB, fstype="ext4", label="rootfs", uuid="56f80fa2")
    return entry(name, 31_914_983_424, boot, root, **more)


LAPTOP = entry(
    "/dev/nvme0n1",
    512_110_190_592,
    part("/dev/nvme0n1p1", 536_870_912, fstype="vfat", mounts=("/boot/efi",)),
    part("/dev/nvme0n1p2", 511 * GB, fstype="ext4", mounts=("/",)),
    **NVME,
)


def test_a_laptop_with_a_card_in_its_slot() -> None:
    found = judged(LAPTOP, old_card("/dev/mmcblk0", **SLOT))
    assert found["nvme0n1"].refusal == "this system runs from it (mounted at /boot/efi)"
    card = found["mmcblk0"]
    assert card.refusal == ""
    assert (card.model, card.serial, card.size) == ("SD32G", "0x2bd0a1f7", 31_914_983_424)
    assert card.content == "vfat “bootfs”, 537 MB, ext4 “rootfs”, 31.0 GB"


def test_a_card_in_a_usb_reader_beside_its_empty_slot() -> None:
    found = judged(old_card("/dev/sdb", **READER), entry("/dev/sdc", 0, **READER))
    assert found["sdb"].refusal == ""
    assert found["sdc"].refusal == "no card is inserted"


def test_a_fresh_card_without_anything() -> None:
    assert judged(entry("/dev/sdb", 31_914_983_424, **READER))["sdb"].content == "no known content"


def test_a_card_that_was_formatted_without_partitions() -> None:
    card = judged(entry("/dev/sdb", 31 * GB, fstype="vfat", label="CANON", mounts=("/media/me/CANON",), **READER))["sdb"]
    assert [part.path for part in card.parts] == ["/dev/sdb"]
    assert "run: umount /dev/sdb" in card.refusal


def test_a_card_that_the_desktop_has_mounted() -> None:
    card = old_card("/dev/sdb", **READER)
    for child in card["children"]:
        child["mountpoints"] = [f"/media/me/{child['label']}"]
    refusal = judged(card)["sdb"].refusal
    assert refusal.startswith("it is mounted at /media/me/bootfs, /media/me/rootfs")
    assert refusal.endswith("run: umount /dev/sdb1 /dev/sdb2")


def test_a_pi_does_not_flash_the_card_that_it_runs_from() -> None:
    card = old_card("/dev/mmcblk0", **{**SLOT, "subsystems": "block:mmc:mmc_host:platform"})
    card["children"][0]["mountpoints"] = ["/boot/firmware"]
    card["children"][1]["mountpoints"] = ["/"]
    assert judged(card)["mmcblk0"].refusal == "this system runs from it (mounted at /boot/firmware)"


def test_a_stick_that_a_live_system_runs_from() -> None:
    stick = entry("/dev/sdb", 31 * GB, part("/dev/sdb1", 3 * GB, fstype="iso9660", mounts=("/run/live/medium",)), **READER)
    assert judged(stick)["sdb"].refusal == "this system runs from it (mounted at /run/live/medium)"


@pytest.mark.parametrize("mount", [None, "/media/me/backups", "/srv/backups"])
def test_a_usb_disk_with_backups(mount: str | None) -> None:
    """Mounted or not: USB alone makes no card."""
    backups = part("/dev/sdb1", 999 * GB, fstype="ext4", label="backups", mounts=(mount,))
    disk = judged(entry("/dev/sdb", 1_000_204_886_016, backups, model="Elements 25A2", serial="575834", **USB))["sdb"]
    assert "mounted at" in disk.refusal if mount else "ext4 “backups”" in disk.refusal
    assert mount or disk.refusal.endswith("wipefs --all /dev/sdb1 /dev/sdb")


@pytest.mark.parametrize(("size_gb", "is_refused"), [(299, False), (300, True), (500, True)])
def test_from_300_gb_on_a_disk_with_data_is_no_card(size_gb, is_refused):
    """Not all disks with backups are so large that their size alone says it."""
    backups = part("/dev/sdb1", (size_gb - 1) * GB, fstype="ext4", label="backups")
    refusal = judged(entry("/dev/sdb", size_gb * GB, backups, **USB))["sdb"].refusal
    assert ("it is large and has content that is unusual for a Pi's card" in refusal) is is_refused
    assert bool(refusal) is is_refused


def test_a_large_card_from_the_shop_and_one_that_was_a_pis() -> None:
    fresh = entry("/dev/sdb", 512 * GB, part("/dev/sdb1", 511 * GB, fstype="exfat"), **READER)
    used = {**old_card("/dev/sdc", **READER), "size": 512 * GB}
    assert {name: disk.refusal for name, disk in judged(fresh, used).items()} == {"sdb": "", "sdc": ""}


@pytest.mark.parametrize(
    ("kind", "what"),
    [
        ("linux_raid_member", "a RAID"),
        ("zfs_member", "a ZFS pool"),
        ("LVM2_member", "an LVM volume group"),
        ("isw_raid_member", "a volume (isw_raid_member)"),
        ("ceph_bluestore", "a Ceph cluster"),
    ],
)
@pytest.mark.parametrize("whole", [True, False])
def test_members_of_something_larger(kind: str, what: str, whole: bool) -> None:
    """Even on USB sticks, and though nothing is assembled or mounted at the moment."""
    name = "/dev/sdb" if whole else "/dev/sdb1"
    inner = () if whole else (part("/dev/sdb1", 31 * GB, fstype=kind),)
    disk = entry("/dev/sdb", 32 * GB, *inner, **{**READER, "fstype": kind if whole else None})
    assert judged(disk)["sdb"].refusal == f"{name} is a member of {what}"


def test_a_raid_that_carries_the_system() -> None:
    def half(name: str) -> Entry:
        raid = entry("/dev/md0", 4000 * GB, type="raid1", fstype="ext4", mounts=("/",))
        return entry(name, 4000 * GB, part(f"{name}1", 4000 * GB, raid, fstype="linux_raid_member"), **SATA)

    found = judged(half("/dev/sda"), half("/dev/sdb"))
    assert [disk.refusal for disk in found.values()] == ["this system runs from it (mounted at /)"] * 2


def test_btrfs_over_several_sticks_of_which_one_shows_the_mount() -> None:
    first = entry("/dev/sdb", 64 * GB, fstype="btrfs", uuid="aa-bb", mounts=("/media/pool",), **READER)
    second = entry("/dev/sdc", 64 * GB, fstype="btrfs", uuid="aa-bb", **READER)
    alone = entry("/dev/sdd", 64 * GB, fstype="btrfs", uuid="cc-dd", **READER)
    found = judged(first, second, alone)
    assert found["sdc"].refusal == "/dev/sdc is part of a multi-disk btrfs file system"
    assert found["sdd"].refusal == ""


def test_an_encrypted_stick_open_and_closed() -> None:
    volume = entry("/dev/mapper/private", 31 * GB, type="crypt", fstype="ext4")
    opened = entry("/dev/sdb", 32 * GB, part("/dev/sdb1", 31 * GB, volume, fstype="crypto_LUKS"), **READER)
    closed = entry("/dev/sdc", 32 * GB, part("/dev/sdc1", 31 * GB, fstype="crypto_LUKS"), **READER)
    found = judged(opened, closed)
    assert found["sdb"].refusal == "/dev/sdb1 is in use by /dev/mapper/private (crypt)"
    assert found["sdc"].refusal.startswith("/dev/sdc1 is encrypted")


def test_swap_as_lsblk_and_as_the_kernel_tells() -> None:
    shown = entry("/dev/sdb", 32 * GB, part("/dev/sdb1", 31 * GB, fstype="swap", mounts=("[SWAP]",)), **READER)
    hidden = entry("/dev/sdc", 32 * GB, part("/dev/sdc1", 31 * GB, fstype="swap"), **READER)
    swaps = "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n/dev/sdc1  partition\t31457276\t0\t-2\n"
    found = judged(shown, hidden, swaps=swaps)
    assert [disk.refusal for disk in found.values()] == [f"this system uses /dev/sd{letter}1 for swap" for letter in "bc"]


def test_what_is_built_in_is_no_card_also_where_its_bay_opens() -> None:
    empty = entry("/dev/nvme1n1", 256 * GB, **NVME)
    bay = entry("/dev/sdc", 256 * GB, rm=True, hotplug=True, **SATA)
    cloud = entry("/dev/vda", 64 * GB, subsystems="block:virtio:pci")
    found = judged(empty, bay, cloud)
    assert {disk.refusal for disk in found.values()} == {"it is an internal disk, not a card or a USB disk"}


def test_a_chip_on_the_board_is_told_from_a_card_by_its_boot_parts() -> None:
    chip = entry("/dev/mmcblk0", 31 * GB, **SLOT)
    parts = [entry(f"/dev/mmcblk0{end}", 4_194_304, ro=True, **SLOT) for end in ("boot0", "boot1")]
    found = judged(chip, *parts, entry("/dev/mmcblk1", 31 * GB, **SLOT))
    assert set(found) == {"mmcblk0", "mmcblk1"}
    assert "chip on this board" in found["mmcblk0"].refusal
    assert found["mmcblk1"].refusal == ""


def test_another_kind_of_thing_on_usb() -> None:
    path = entry("/dev/sdb", 32 * GB, **{**READER, "type": "mpath"})
    assert judged(path)["sdb"].refusal == "its type is mpath, expected disk"


def test_what_nobody_can_take_out() -> None:
    loop = entry("/dev/loop0", 8 * GB, type="loop", subsystems="block")
    others = [entry(f"/dev/{name}", 8 * GB, subsystems="block") for name in ("nbd0", "zd0", "dm-3")]
    hidden = [entry("/dev/zram0", 8 * GB), entry("/dev/ram0", 8 * GB), entry("/dev/sr0", GB, type="rom", rm=True, **USB)]
    unused = entry("/dev/loop1", 0, type="loop")
    found = judged(loop, *others, *hidden, unused)
    assert set(found) == {"loop0", "nbd0", "zd0", "dm-3"}
    assert all("not a card" in disk.refusal for disk in found.values())


def test_loop_devices_may_be_asked_for_and_only_the_sound_ones_are_given() -> None:
    free = entry("/dev/loop0", 8 * GB, type="loop", subsystems="block")
    mounted = entry("/dev/loop1", 8 * GB, type="loop", subsystems="block", mounts=("/snap/core",))
    small = entry("/dev/loop2", 64_000_000, type="loop", subsystems="block")
    found = judged(free, mounted, small, loops=True)
    assert found["loop0"].refusal == ""
    assert "mounted" in found["loop1"].refusal
    assert "too small" in found["loop2"].refusal


@pytest.mark.parametrize(
    ("size", "words"), [(2 * GB, "too small"), (3_965_190_144, ""), (1_000_204_886_016, ""), (2000 * GB, "must be a disk")]
)
def test_sizes_that_cards_have(size: int, words: str) -> None:
    refusal = judged(entry("/dev/sdb", size, **READER))["sdb"].refusal
    assert words in refusal
    assert bool(refusal) is bool(words)


def test_a_slide_that_protects_a_card() -> None:
    assert "write-protected" in judged(entry("/dev/sdb", 32 * GB, **{**READER, "ro": True}))["sdb"].refusal


def test_values_of_older_versions_mean_the_same() -> None:
    """Before util-linux 2.33 all of them were strings."""
    strings = {"ro": "0", "size": "31914983424", "subsystems": None, "tran": None}
    card = {**entry("/dev/sdb", 0, **READER), **strings, "rm": "1"}
    fixed = {**entry("/dev/sdc", 0, **READER), **strings, "rm": "0"}
    found = judged(card, fixed)
    assert (found["sdb"].refusal, found["sdb"].size) == ("", 31_914_983_424)
    assert "internal disk" in found["sdc"].refusal


def test_what_devices_say_cannot_move_the_cursor() -> None:
    disk = judged(entry("/dev/sdb", 32 * GB, **{**READER, "model": "\x1b[2JCard", "serial": "a\nb"}))["sdb"]
    assert (disk.model, disk.serial) == ("Generic [2JCard", "ab")


@pytest.mark.parametrize("report", ["", "[]", "{}", '{"blockdevices": [{"size": "8G"}]}', '{"blockdevices": [7]}'])
def test_another_program_of_that_name(report: str) -> None:
    with pytest.raises(ImageError, match="util-linux"):
        parse_disks(report)


def test_choosing_one() -> None:
    found = judged(LAPTOP, old_card("/dev/sdb", **READER)).values()
    assert require_writable_disk(found, "/dev/sdb").name == "sdb"
    for path, words in {
        "/dev/nvme0n1": "cannot be written: this system runs from it",
        "/dev/sdb1": "is part of /dev/sdb. Specify the whole card",
        "/dev/sdc": "no disk /dev/sdc found. Writable disks: /dev/sdb",
    }.items():
        with pytest.raises(ImageError, match=words):
            require_writable_disk(found, path)


def test_a_disk_is_the_same_only_while_it_stays_in() -> None:
    """The kernel counts what is put in; everything else can be alike."""
    first, second = (judged(entry("/dev/sdb", 32 * GB, diskseq=number, **READER))["sdb"] for number in ("17", 18))
    assert first.identity != second.identity
    assert first.sequence == 17
