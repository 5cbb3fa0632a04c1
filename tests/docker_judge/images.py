"""The images of the story: one layer with busybox and this machine's dnsmasq, and three configurations."""

import io
import re
import subprocess
import tarfile
from pathlib import Path

from picluster.lab.booted.root_system import repository_directory_of

SECOND = 10**9
DNSMASQ = "/usr/sbin/dnsmasq"
SETTINGS = {
    "plain": {},
    "declares": {
        "Volumes": {"/data": {}, "/cache": {}},
        "Healthcheck": {"Test": ["CMD-SHELL", "date +%s >>/log/checks"], "Interval": 6 * SECOND, "Retries": 2},
    },
    "user": {"User": "1000:1000", "Env": ["PATH=/bin", "FROM_IMAGE=yes", "REPLACED=image"], "StopSignal": "SIGUSR1"},
}
PROGRAMS = {
    "say": 'name=$1; shift; echo "= $name $*"',
    "try": 'name=$1; shift; "$@" >/dev/null 2>&1 && say "$name" yes || say "$name" no',
    "reaches": 'try "$1" timeout 3 wget -O /dev/null "$2/say"',
    "serve": 'httpd -p "$1" -h /bin',
    "count": 'say "$1" "$(cat "/log/$2" 2>/dev/null | wc -l)"',
    "names": f'{DNSMASQ} --user=root --group=root --pid-file --no-resolv --local=/lan/ --host-record="nas.lan,$1"',
    "idle": "trap 'exit 0' TERM USR1; while :; do sleep 9999 & wait; done",
}
FOLDERS = {"bin": 0, "etc": 0, "log": 0, "tmp": 0, "run": 0, "data": 1000, "scratch": 1000}
"""With their owners."""


def configuration(name: str) -> dict[str, object]:
    return {"Env": ["PATH=/bin"], "Cmd": ["idle"], **SETTINGS[name]}


def layer(scratch_file: str = "of-image") -> bytes:
    [package] = repository_directory_of().glob("busybox-static_*.deb")
    unpacked = subprocess.run(["dpkg-deb", "--fsys-tarfile", package], capture_output=True, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(unpacked)) as archive:
        busybox = archive.extractfile(next(one for one in archive if one.name.endswith("bin/busybox"))).read()
    files = {
        "bin/busybox": busybox,
        "etc/passwd": b"root:x:0:0::/root:/bin/sh\n",
        "etc/group": b"root:x:0:\n",
        "data/of-image": b"",
        f"scratch/{scratch_file}": b"",
    }
    files |= {f"bin/{name}": f"#!/bin/sh\n{text}\n".encode() for name, text in PROGRAMS.items()}
    libraries = re.findall(r"/\S+", subprocess.run(["ldd", DNSMASQ], capture_output=True, text=True, check=True).stdout)
    files |= {path[1:]: Path(path).read_bytes() for path in (DNSMASQ, *libraries)}
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:

        def add(name, content=b"", **about):
            entry = tarfile.TarInfo(name)
            for key, value in {"mode": 0o755, "size": len(content), **about}.items():
                setattr(entry, key, value)
            archive.addfile(entry, io.BytesIO(content))

        for name, owner in FOLDERS.items():
            add(name, type=tarfile.DIRTYPE, uid=owner, gid=owner, mode=0o1777 if name in ("tmp", "log") else 0o755)
        for name, content in files.items():
            add(name, content)
        for name in APPLETS.split():
            add(f"bin/{name}", type=tarfile.SYMTYPE, linkname="busybox")
    return buffer.getvalue()


APPLETS = (
    "sh awk cat cp cut date df env grep head hostname httpd id ip kill ls md5sum mkdir mknod nslookup ping readlink rm "
    "sed sleep sort stat sync tail test timeout touch tr wc wget"
)
