"""Which devices another Pi would need for a privileged container."""

import shutil
from dataclasses import replace

from picluster.services.containers.install import format_container_unit
from picluster.services.system import used_devices
from picluster.services.system.used_devices import UsedDevices
from tests.runtime.test_one_off import IMAGE, SERVICE

STICK = "/dev/serial/by-id/usb-Zigbee_0123-if00"


def format_unit(*, is_privileged):
    return format_container_unit(SERVICE, replace(SERVICE.container, is_privileged=is_privileged), IMAGE)


def test_open_devices_count_until_the_container_ends(tmp_path, monkeypatch):
    monkeypatch.setattr(used_devices, "LOOK_S", 0)
    for folder in ("etc/systemd/system", "dev/serial/by-id", "proc/7/fd"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "etc/systemd/system/container-home.service").write_text(format_unit(is_privileged=True))
    (tmp_path / "etc/systemd/system/container-wiki.service").write_text(format_unit(is_privileged=False))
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
