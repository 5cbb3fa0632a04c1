"""A registry of images, with one that is made here: a busybox that notes each of its starts and serves the list."""

import gzip
import hashlib
import io
import json
import platform
import subprocess
import tarfile
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from picluster.lab.booted.root_system import repository_directory_of

PORT = 5000
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
USER = 1234
MANIFEST = "application/vnd.oci.image.manifest.v1+json"
INDEX = "application/vnd.oci.image.index.v1+json"
ENDS = "trap 'kill $!; exit' TERM; {} & wait"
"""The first process of a container ignores SIGTERM unless it handles it, and a stop takes all the time that it may."""
STARTS = f"date >>/data/starts; echo a new start >/dev/stdout; {ENDS.format('/bin/busybox httpd -f -p 8080 -h /data')}"


class Images:
    """What a registry has, by digest, and its tags."""

    def __init__(self) -> None:
        self.blobs, self.tags = {}, {}
        self.asked = []

    def add(self, tag, version, line=STARTS):
        """Another content for each version. It runs this shell line."""
        self.put(tag, self._layer(version), {"User": str(USER), "Cmd": ["/bin/busybox", "sh", "-c", line]})

    def put(self, tag: str, files: bytes, settings: dict[str, object]) -> None:
        """`tag` may begin with the image's name and a colon. `files` are a tar file."""
        layer = gzip.compress(files, 1, mtime=0)
        kind = ARCHITECTURES[platform.machine()]
        configuration = {
            "architecture": kind,
            "os": "linux",
            "config": settings,
            "rootfs": {"type": "layers", "diff_ids": [digest(gzip.decompress(layer))]},
        }
        parts = [self._kept("application/vnd.oci.image.config.v1+json", json.dumps(configuration).encode())]
        parts += [self._kept("application/vnd.oci.image.layer.v1.tar+gzip", layer)]
        manifest = {"schemaVersion": 2, "mediaType": MANIFEST, "config": parts[0], "layers": parts[1:]}
        offered = self._kept(MANIFEST, json.dumps(manifest).encode())
        index = {
            "schemaVersion": 2,
            "mediaType": INDEX,
            "manifests": [{**offered, "platform": {"os": "linux", "architecture": kind}}],
        }
        self.tags[tag] = self._kept(INDEX, json.dumps(index).encode())["digest"]

    def _kept(self, kind, content):
        self.blobs[digest(content)] = content
        return {"mediaType": kind, "digest": digest(content), "size": len(content)}

    @staticmethod
    def _layer(version):
        [package] = repository_directory_of().glob("busybox-static_*.deb")
        unpacked = subprocess.run(["dpkg-deb", "--fsys-tarfile", package], capture_output=True, check=True).stdout
        with tarfile.open(fileobj=io.BytesIO(unpacked)) as archive:
            busybox = archive.extractfile(next(one for one in archive if one.name.endswith("bin/busybox"))).read()
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            for name, content, owner in (
                ("bin/busybox", busybox, 0),
                ("data/version", version.encode(), USER),
                ("etc/passwd", b"", 0),
            ):
                folder = tarfile.TarInfo(name.partition("/")[0])
                folder.type, folder.mode, folder.uid, folder.gid = tarfile.DIRTYPE, 0o755, owner, owner
                archive.addfile(folder)
                file = tarfile.TarInfo(name)
                file.size, file.mode, file.uid, file.gid = len(content), 0o755, owner, owner
                archive.addfile(file, io.BytesIO(content))
        return buffer.getvalue()


def digest(content):
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


@contextmanager
def serving(images, network):
    """Within the network of a machine, on its loopback."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            images.asked.append(self.path)
            *_, name, kind, which = ["", "", *self.path.split("/")]
            content = images.blobs.get(images.tags.get(f"{name}:{which}") or images.tags.get(which, which))
            if kind == "tags" and (tags := [tag.partition(":")[2] for tag in images.tags if tag.startswith(f"{name}:")]):
                content = json.dumps({"tags": tags}).encode()
            self.send_response(200 if content or self.path == "/v2/" else 404)
            if content and kind == "manifests":
                self.send_header("Content-Type", json.loads(content).get("mediaType", MANIFEST))
            self.send_header("Content-Length", str(len(content or b"")))
            self.end_headers()
            self.wfile.write(content or b"")

        def log_message(self, *_words):
            pass

    with network.enter():
        server = ThreadingHTTPServer(("127.0.0.1", PORT), Handler)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield images
    finally:
        server.shutdown()
        thread.join()
        server.server_close()
