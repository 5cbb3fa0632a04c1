"""The self-made images of the home. Each has busybox, and real programs from conda-forge or from this machine's Debian."""

import hashlib
import io
import json
import platform
import re
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path
from zlib import crc32

from picluster.lab.booted.root_system import cache_directory_of
from tests.docker_judge import images as probes
from tests.machines.support.image_server import ARCHITECTURES
from tests.programs import PATH

CONDA_PACKAGES = ("traefik>=3.7", "valkey-server", "mongodb", "caddy")
IMAGES = {
    "traefik:3": (["traefik"], {"Entrypoint": ["traefik"]}, 80),
    "caddy:2": (["caddy"], {"Cmd": ["caddy", "run", "--config", "/etc/caddy/Caddyfile"]}, 443),
    "dnsmasq:home": (["dnsmasq"], {"Cmd": ["dnsmasq", "-k", "--user=root", "--group=root", "--log-facility=-"]}, 53),
    "valkey:home": (["valkey-server"], {"Volumes": {"/data": {}}, "WorkingDir": "/data"}, 6379),
    "mongo:home": (["mongod"], {"Volumes": {"/data/db": {}}, "Cmd": ["mongod", "--bind_ip_all", "--quiet"]}, 27017),
    "prometheus:home": (["prometheus"], {"Entrypoint": ["prometheus"]}, 9090),
    "mosquitto:home": (["mosquitto"], {"Cmd": ["mosquitto", "-c", "/mosquitto/config/mosquitto.conf"]}, 1883),
    "pages:home": (["mosquitto_pub", "mosquitto_sub", "valkey-cli"], {}, 80),
}
"""By name: the programs, the image's settings, and the exposed port."""


def build_archive():
    """Return a file with all images for `docker load`. It is cached beside the lab's root systems."""
    archive = cache_directory_of().parent / f"docker-home-{platform.machine()}-{crc32(Path(__file__).read_bytes()):08x}.tar"
    if archive.exists():
        return archive
    with tempfile.TemporaryDirectory(dir=archive.parent) as scratch:
        prefix = Path(scratch, "conda")
        install = ["micromamba", "create", "--yes", "--quiet", f"--prefix={prefix}", "--channel=conda-forge"]
        subprocess.run([*install, *CONDA_PACKAGES], check=True)
        with tarfile.open(Path(scratch, "images.tar"), "w") as images:
            base = add_blob(images, probes.layer())
            listing = [add_image(images, name, base, prefix) for name in IMAGES]
            add_file(images, "manifest.json", json.dumps(listing).encode())
        return Path(scratch, "images.tar").rename(archive)


def add_image(images, name, base, prefix):
    programs, settings, port = IMAGES[name]
    layers = [base, add_blob(images, pack_programs(programs, prefix))]
    description = {
        "os": "linux",
        "architecture": ARCHITECTURES[platform.machine()],
        "config": {"Env": ["PATH=/opt/bin:/bin"], "ExposedPorts": {f"{port}/tcp": {}}, **settings},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{layer}" for layer in layers]},
    }
    return {"Config": add_blob(images, json.dumps(description).encode()), "RepoTags": [name], "Layers": layers}


def pack_programs(programs, prefix):
    """Return a layer with these programs and their libraries. What conda-forge has installed goes to /opt."""
    files = {}
    for program in programs:
        path = shutil.which(program, path=f"{prefix}/bin:{PATH}")
        files[f"opt/bin/{program}"] = path
        libraries = subprocess.run(["ldd", path], capture_output=True, text=True, check=False).stdout
        for library in re.findall(r"(/\S+) \(0x", libraries):
            files[f"opt/lib/{Path(library).name}" if library.startswith(str(prefix)) else library[1:]] = library
    buffer = io.BytesIO()
    stripped = prefix.with_name("stripped")
    with tarfile.open(fileobj=buffer, mode="w") as layer:
        for name, path in files.items():
            is_stripped = subprocess.run(["strip", "-o", stripped, path], check=False, capture_output=True).returncode == 0
            add_file(layer, name, Path(stripped if is_stripped else path).read_bytes())
    return buffer.getvalue()


def add_blob(archive, content):
    digest = hashlib.sha256(content).hexdigest()
    add_file(archive, digest, content)
    return digest


def add_file(archive, name, content):
    entry = tarfile.TarInfo(name)
    entry.size = len(content)
    entry.mode = 0o755
    archive.addfile(entry, io.BytesIO(content))
