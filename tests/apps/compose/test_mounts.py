"""Where each kind of mount of an app has its data, and what the owner is told of it ("Data" in docs/guides/compose.md)."""

import pytest

from picluster.apps.compose.draft import ConversionTarget
from picluster.errors import InventoryError
from tests.apps.compose.folder import converted, written_keys
from tests.support.tables import cases

FILES = {"site.conf": "listen 80;", "logo.png": None, "old.conf/": "", "/opt/big": None, "/opt/old.conf/": ""}
DOCKER = "/var/lib/docker/volumes"


def mounted(mount, declared="", is_app=True):
    text = f"services: {{web: {{image: a, volumes: [{mount}]}}}}\nvolumes: {{data: {{{declared}}}}}"
    return converted(text, FILES, ConversionTarget("app", "pi1", "old", is_app=is_app, shares=["/mnt/nas"]))


def assert_told(imported, note):
    assert [note in str(found) for found in (*imported.left, *imported.changed)] == ([True] if note else [])


@cases(
    "mount, volumes, note",
    {
        "a named volume": ("'data:/d'", ["app-data:/d"], ""),
        "a folder of it": ("{source: data, target: /d, volume: {subpath: a, labels: [b]}}", ["app-data/a:/d"], ""),
        "nocopy": ("{source: data, target: /d, volume: {nocopy: true}}", ["app-data:/d"], "despite nocopy"),
        "nocopy, read-only": ("'data:/d:ro,nocopy'", ["app-data:/d:ro"], ""),
        "an unknown option": ("'data:/d:fast'", ["app-data:/d"], 'does not recognise "fast"'),
        "an unknown type": ("{type: image, target: /d, image: {subpath: a}}", [], "not support mounts of type image"),
        "a bare folder": ("{type: bind, source: a, target: /d, consistency: cached, bind: {selinux: z}}", ["app-a:/d"], ""),
        "a folder with the name of a file": ("'./old.conf:/d'", ["app-old-conf:/d"], ""),
        "the same by its whole path": ("'/opt/old.conf:/d'", ["app-old-conf:/d"], ""),
        "a file that it may write": ("'./site.conf:/d'", [], "is read-only unless the container also has a data mount"),
        "the same beside data": ("'./site.conf:/d', 'data:/e'", ["app-data:/e", "app-site-conf:/d"], ""),
        "a database in a file": ("'./app.db:/d'", ["app-db:/d"], ""),
        "a picture": ("'./logo.png:/d:ro'", ["app-logo-png:/d:ro"], ""),
        "a large file of the machine": ("'/opt/big:/d'", ["/opt/big:/d"], "must exist on every node"),
        "a share": ("'/mnt/nas/films:/d'", ["/mnt/nas/films:/d"], ""),
        "beside the share": ("'/mnt/nas2:/d'", ["app-nas2:/d"], ""),
        "all homes": ("'/home:/d:ro'", ["/home:/d:ro"], "is not replicated or backed up"),
        "Docker's own files": ("'/var/lib/docker/containers:/d'", [], "run Podman and do not have"),
        "those of its runtime": ("'/var/lib/containerd/:/d:ro'", [], "do not have /var/lib/containerd"),
        "the data of a container's own runtime": ("'/var/lib/containerd:/d'", ["app-containerd:/d"], ""),
        "a volume of Docker by its path": (f"'{DOCKER}/a:/d'", ["app-a:/d"], ""),
        "special characters": ("'/opt/a\"b:/d'", [], "is not a valid path for Podman"),
    },
)
def test_a_mount(mount, volumes, note):
    imported = mounted(mount)
    assert written_keys(imported.services[0]).get("volumes", []) == volumes
    assert_told(imported, note)


def test_an_import_warns_that_a_share_would_become_a_volume():
    assert_told(mounted("'/media/films:/d'", is_app=False), 'shares = ["/media/films"]')


@cases(
    "declared, origin, note",
    {
        "by its project": ("driver: local, labels: [a]", f"{DOCKER}/old_data/_data", ""),
        "by its own name": ("name: mine", f"{DOCKER}/mine/_data", ""),
        "external": ("external: true", f"{DOCKER}/data/_data", ""),
        "external, in the old form": ("external: {name: mine}", f"{DOCKER}/mine/_data", ""),
        "in a directory": ("driver_opts: {o: bind, device: /opt/a/}", "/opt/a", ""),
        "in a relative one": ("driver_opts: {device: ./a}", f"{DOCKER}/old_data/_data", "does not recognise the device"),
        "on a disk": ("driver_opts: {type: ext4, device: /dev/sda1}", f"{DOCKER}/old_data/_data", "on the disk /dev/sda1"),
        "in memory": ("driver_opts: {type: tmpfs, device: tmpfs}", f"{DOCKER}/old_data/_data", "was in memory"),
        "another driver": ("driver: rclone", f"{DOCKER}/old_data/_data", "not support the driver rclone"),
    },
)
def test_from_where_the_data_of_a_named_volume_is_brought(declared, origin, note):
    imported = mounted("'data:/d'", declared)
    assert [volume.origin for volume in imported.volumes] == [origin]
    assert_told(imported, note)


@cases(
    "options, path, note",
    {
        "NFS": ("type: nfs, o: 'rw,addr=nas', device: ':/films'", "/mnt/data", "Mount nas:/films at /mnt/data"),
        "CIFS": ("type: cifs, o: addr=nas, device: //nas/films", "/mnt/data", "Mount //nas/films at /mnt/data"),
        "within a share": ("device: /mnt/nas/a", "/mnt/nas/a", ""),
        "a folder of the system": ("device: /var/log", "/var/log", "is not replicated or backed up"),
    },
)
def test_a_named_volume_that_is_never_copied(options, path, note):
    imported = mounted("'data:/d'", f"driver_opts: {{{options}}}")
    assert (imported.volumes, written_keys(imported.services[0])["volumes"]) == ((), [f"{path}:/d"])
    assert_told(imported, note)


@pytest.mark.parametrize(
    ("mount", "said"),
    [
        ("':/d'", "nothing before the colon"),
        ("'data:/'", "not a path in the container"),
        ("'./a\"b:/d'", "not a valid path for Podman"),
        ("{source: data, target: /d, volume: {subpath: ../a}}", "not a folder in a volume"),
    ],
)
def test_a_mount_is_refused(mount, said):
    with pytest.raises(InventoryError, match=said):
        mounted(mount)


def test_a_share_gets_no_files_of_the_image_so_nocopy_needs_no_note():
    assert_told(mounted("'data:/d:nocopy'", "driver_opts: {type: none, o: bind, device: /mnt/nas/a}"), "")
