"""A node for builds on this machine: the real program and Podman, in a folder and with namespaces of their own."""

import hashlib
import io
import json
import os
import platform
import shutil
import subprocess
import sys
import tarfile
import tempfile
from contextlib import contextmanager
from pathlib import Path

from picluster.inventory.images.builds import Build
from picluster.lab.booted.root_system import System, ensure_root_system
from picluster.provision.node_context import NodeImage
from picluster.provision.steps import Blob
from picluster.services.build_source.system.context import read_secrets, read_source
from picluster.services.builds.pins import map_layers
from picluster.services.builds.protocol import WORKSHOP
from picluster.services.builds.system.node_build import BuildJob, build_on_node, survey_workshop
from picluster.services.containers.install import PACKAGES
from tests.machines.support.image_server import ARCHITECTURES
from tests.own_network import outside

NEEDS = ("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list")
IMAGE = "localhost/shop-web:built"
BASE = "docker.io/library/busybox:1"
ARCHITECTURE = ARCHITECTURES.get(platform.machine(), "")
APART = 'mount -t tmpfs tmpfs /run; umount --quiet /sys/fs/cgroup/unified; ip link set lo up; eval "exec $0"'
"""crun refuses machines with both versions of control groups."""
OTHER_SYSTEM = """
mount -t overlay -o lowerdir={system},upperdir={place}/upper,workdir={place}/work overlay {place}/system
cd {place}/system
mkdir -p .{place} old
for folder in /dev /proc /sys {place}; do mount --rbind $folder .$folder; done
pivot_root . old
umount --lazy /old
"""
SYSTEMD_RUN = '#!/bin/sh\necho "$@" >>"$0.log"\nwhile [ "$1" != -- ]; do shift; done\nshift\nexec "$@"\n'
"""This machine may have no systemd. Booted Pis test the control group."""
SETTINGS = '[containers]\ndefault_ulimits = []\nkeyring = false\n[engine]\nlock_type = "file"\n'


def make_root_system(system):
    with outside():
        return ensure_root_system(print, system)


def _make_layer():
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        archive.add(shutil.which("busybox"), "bin/busybox")
        for name in ("sh", "cat", "dd", "sleep", "ls", "rm", "mkdir", "ln", "hostname"):
            link = tarfile.TarInfo(f"bin/{name}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            archive.addfile(link)
    return buffer.getvalue()


def make_base(reference=BASE, content=None, **settings):
    """`content` is a tar file."""
    layer = Blob(content or _make_layer())
    files = {"type": "layers", "diff_ids": [f"sha256:{layer.digest}"]}
    whole = {"os": "linux", "architecture": ARCHITECTURE, "config": settings, "rootfs": files}
    configuration = Blob(json.dumps(whole).encode())

    def describe(kind, blob):
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{blob.digest}", "size": blob.size}

    parts = {"config": describe("config.v1+json", configuration), "layers": [describe("layer.v1.tar", layer)]}
    manifest = json.dumps({"schemaVersion": 2, **parts}).encode()
    digest = hashlib.sha256(manifest).hexdigest()
    return NodeImage(reference, configuration.digest, manifest, digest, (configuration, layer), release=f"sha256:{digest}")


class LocalNode:
    """It is the node's shell too. `system` is a root folder whose programs it runs in place of this machine's."""

    def __init__(self, place: Path, system: Path | None = None):
        self.place = place
        self.root = place / "node"
        self.workshop = self.root / WORKSHOP[1:]
        self.context = place / "shop"
        self.cache = place / "cache"
        self.programs = place / "bin"
        for folder in (self.root / "proc", self.context, self.cache, self.programs):
            folder.mkdir(parents=True)
        (self.programs / "systemd-run").write_text(SYSTEMD_RUN)
        (self.programs / "systemd-run").chmod(0o755)
        self._entry = OTHER_SYSTEM.format(system=system, place=place) if system else ""
        if system:
            for name in ("upper", "work", "system"):
                (place / name).mkdir()
        else:
            (self.programs / "python3").symlink_to(sys.executable)
        words = [*(["chroot", system] if system else []), "dpkg-query", "--show", "--showformat=${Version}", "podman"]
        self.podman_version = subprocess.run(words, capture_output=True, text=True, check=False).stdout
        (place / "containers.conf").write_text(SETTINGS)
        self.set_free_memory(2_000)
        self.known_layers = {}
        self.output = []
        self.sent = b""
        """The last order's data, without the program."""
        self.answers = []
        self.process = None

    def set_free_memory(self, megabytes):
        (self.root / "proc/new").write_text(f"MemAvailable: {megabytes * 1_000} kB\n")
        (self.root / "proc/new").rename(self.root / "proc/meminfo")

    def feed(self, command, pieces, emit):
        environment = {
            "PATH": f"{self.programs}:{os.environ['PATH']}",
            "CONTAINERS_CONF": str(self.place / "containers.conf"),
        }
        words = ["unshare", "--mount", "--net", "sh", "-c", self._entry + APART, f"{command.removesuffix('/')}{self.root}"]
        self.answers = []
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with subprocess.Popen(words, env=environment, **pipes) as self.process:
            first, *data = pieces
            self.sent = b"".join(data)
            self.process.stdin.write(first + self.sent)
            self.process.stdin.close()
            for line in self.process.stdout:
                self.answers.append(line)
                emit(line.decode().removesuffix("\n"))
        return self.process.returncode

    def close(self):
        pass

    def build(self, dockerfile, *, bases=None, spare_bytes=0, uses_cache=True, on_line=lambda _line: None, **settings):
        """Build the folder `context`, and store the image in `cache`. `settings` are fields of `Build`."""
        build = Build(IMAGE, "shop", ("shop-web",), str(self.context), "", dockerfile, **settings)
        bases = [make_base()] if bases is None else bases
        for base in bases:
            self.known_layers |= map_layers(base.manifest, base.parts[0].data)
            (self.cache / base.parts[1].digest).write_bytes(base.parts[1].data)
        source = read_source(build, self.place / "home.toml")
        job = BuildJob(
            source, f"linux/{ARCHITECTURE}", bases, read_secrets(build), self.known_layers, spare_bytes, uses_cache
        )
        self.output = []

        def say(line):
            print(line)
            self.output.append(line)
            on_line(line)

        built = build_on_node(self, job, survey_workshop(self, IMAGE), self.cache, say, print)
        self.known_layers |= map_layers(self.read_blob(built.digest), built.configuration)
        return built

    def read_blob(self, digest):
        return (self.cache / digest.removeprefix("sha256:")).read_bytes()

    def read_files(self, built):
        """Return the header and the content of each member of the layers above the base, by name."""
        files = {}
        for layer in json.loads(self.read_blob(built.digest))["layers"][1:]:
            with tarfile.open(fileobj=io.BytesIO(self.read_blob(layer["digest"]))) as archive:
                files |= {one.name: (one, archive.extractfile(one).read() if one.isfile() else None) for one in archive}
        return files


@contextmanager
def local_node(debian=None):
    """With `debian`, it has that release's Podman."""
    system = make_root_system(System((*PACKAGES, "python3"), debian=debian)) if debian else None
    with tempfile.TemporaryDirectory(dir="/tmp") as place:  # Podman refuses long paths
        yield LocalNode(Path(place), system)
        assert place not in Path("/proc/self/mountinfo").read_text()
