"""Which devices another Pi would need for a privileged container."""

import shutil

from picluster.services.system import used_devices
from picluster.services.system.used_devices import UsedDevices

STICK = "/dev/serial/by-id/usb-Zigbee_0123-if00"


def test_open_devices_count_until_the_container_ends(tmp_path, monkeypatch):
    monkeypatch.setattr(used_devices, "LOOK_S", 0)
    for folder in ("etc/systemd/system", "dev/serial/by-id", "proc/7/fd"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "etc/systemd/system/container-home.service").write_text("podman run --privileged image")
    (tmp_path / "etc/systemd/system/container-wiki.service").write_text("podman run image")
    (tmp_path / STICK[1:]).symlink_to("../../ttyUSB0")
    for number, target in enumerate(("/dev/null", "/dev/pts/0", "socket:[1]", "/config/db", "/dev/gpiomem", "/dev/ttyUSB0")):
        (tmp_path / f"proc/7/fd/{number}").symlink_to(target)
    pids = [7]
    devices = UsedDevices(lambda _service: pids, tmp_path)
    assert (devices.list_devices("home"), devices.list_devices("wiki")) == ((STICK, "/dev/gpiomem"), ())
    shutil.rmtree(tmp_path / "proc/7")
    assert devices.list_devices("home") == (STICK, "/dev/gpiomem")
    pids[:] = [8]
    assert devices.list_devices("home") == ()
