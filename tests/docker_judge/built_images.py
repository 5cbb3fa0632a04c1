"""Builds a project with Docker and as a Pi does, and describes the images so that they can be compared."""

import hashlib
import io
import json
import posixpath
import shutil
import subprocess
import tarfile

from picluster.core.model.containers import is_within
from picluster.errors import InventoryError
from picluster.inventory.apps import builds_of
from picluster.inventory.files import read_inventory
from picluster.services.build_source.source import is_same_input
from picluster.services.build_source.system.context import read_secrets, read_source
from picluster.services.builds.commands.review import require_features
from picluster.services.builds.protocol import BuildError, Trouble
from picluster.services.builds.system.node_build import BuildJob, build_on_node, survey_workshop
from tests.apps.compose.test_apps import APP, HOME
from tests.docker_judge.dockerfile_parts import BASES
from tests.services.builds.local_node import ARCHITECTURE, make_base

SETTINGS = (
    *("Env", "Cmd", "Entrypoint", "User", "WorkingDir", "ExposedPorts", "Volumes", "Healthcheck", "StopSignal", "Shell"),
    *("Labels", "OnBuild"),
)
MOUNT_POINTS = ("/dev", "/etc", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/run", "/run/secrets", "/proc", "/sys")
"""Podman leaves these empty files and folders in the layer of a `RUN`."""
FAILED = {"the build": "fails"}
REFUSED = "refused"


def describe_image(configuration, layers):
    """Return the settings and the files, in one dict."""
    files = {}
    for layer in layers:
        added = {}
        with tarfile.open(fileobj=io.BytesIO(layer)) as archive:
            for member in archive:
                path = posixpath.normpath(f"/{member.name}".replace("//", "/"))
                folder, name = posixpath.split(path)
                if name.startswith(".wh."):
                    removed = folder if name == ".wh..wh..opq" else posixpath.join(folder, name.removeprefix(".wh."))
                    files = {other: facts for other, facts in files.items() if not is_within(other, removed)}
                elif name:
                    added[path] = _describe_member(archive, member)
        files |= added
    settings = json.loads(configuration)["config"]
    labels = (settings.get("Labels") or {}).items()
    settings["Labels"] = {key: value for key, value in labels if not key.startswith("com.docker.compose")}
    settings |= {"Env": sorted(settings["Env"]), "WorkingDir": settings.get("WorkingDir") or "/"}
    files = {path: facts for path, facts in files.items() if facts[-1] or path not in MOUNT_POINTS}
    return files | {key: settings.get(key) or None for key in SETTINGS}


def _describe_member(archive, member):
    """A hard link counts as a file."""
    is_file = member.isfile() or member.islnk()
    content = archive.extractfile(member).read() if is_file else b""
    content = content if len(content) < 100 else hashlib.sha256(content).hexdigest()
    kind = "file" if is_file else f"link to {member.linkname}" if member.issym() else "folder"
    return kind, f"{member.mode & 0o7777:o}", member.uid, member.gid, content


def list_differences(ours, dockers):
    if FAILED in (ours, dockers):
        return [] if ours == dockers else [f"it fails only with {'picluster' if ours == FAILED else 'Docker'}"]
    keys = sorted(key for key in {*ours, *dockers} if ours.get(key) != dockers.get(key))
    return [f"{key}: {ours.get(key)}, but with Docker {dockers.get(key)}" for key in keys]


def describe_docker_image(docker, name):
    docker.run(f"docker save --output /home/image.tar {name}")
    with tarfile.open(docker.home / "image.tar") as archive:
        [manifest] = json.load(archive.extractfile("manifest.json"))
        configuration, *layers = (archive.extractfile(one).read() for one in (manifest["Config"], *manifest["Layers"]))
    return describe_image(configuration, layers)


def describe_built_image(node, built):
    layers = [node.read_blob(layer["digest"]) for layer in json.loads(node.read_blob(built.digest))["layers"]]
    return describe_image(built.configuration, layers)


def make_layer():
    """Return a tar file with busybox, all its programs, and the user `app`."""
    applets = subprocess.check_output(["busybox", "--list"], text=True).split()
    accounts = {
        "etc/passwd": b"root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n",
        "etc/group": b"root:x:0:\napp:x:1000:\nstaff:x:50:app\n",
    }
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:

        def add(name, content=b"", **about):
            entry = tarfile.TarInfo(name)
            for key, value in {"size": len(content), **about}.items():
                setattr(entry, key, value)
            archive.addfile(entry, io.BytesIO(content))

        for name in ("bin", "etc", "root", "srv", "srv/html", "tmp", "out"):
            add(name, type=tarfile.DIRTYPE, mode=0o1777 if name in ("tmp", "out") else 0o755)
        archive.add(shutil.which("busybox"), "bin/busybox")
        for name, content in accounts.items():
            add(name, content)
        for name in sorted({*applets} - {"busybox"}):
            add(f"bin/{name}", type=tarfile.SYMTYPE, linkname="busybox", mode=0o777)
    return buffer.getvalue()


class DockerBuilder:
    def __init__(self, docker):
        self._docker = docker
        self.output = ""
        for name, settings in BASES.items():
            docker.load(name, settings, make_layer())

    def build(self, project):
        project.write(self._docker.home / "news")
        self.output = self._docker.run("(cd /home/news && docker compose build) || echo the build has failed")
        return FAILED if self.has_failed else describe_docker_image(self._docker, "news-web")

    @property
    def has_failed(self):
        return self.output.endswith("the build has failed")


class PiBuilder:
    """Takes the steps of `up`, from the Compose file to the image."""

    def __init__(self, node):
        self._node = node
        for name in ("nice", "ionice"):  # on a busy machine, hundreds of builds would starve
            (node.programs / name).write_text('#!/bin/sh\nshift\nexec "$@"\n')
            (node.programs / name).chmod(0o755)
        self._inventory = node.place / "home.toml"
        self._inventory.write_text(HOME + APP)
        references = {f"docker.io/library/{name}": settings for name, settings in BASES.items()}
        self._bases = {name: make_base(name, make_layer(), **settings) for name, settings in references.items()}
        self._pinned = ("", {})
        self.output = ""

    def build(self, project):
        """Return the image's description, `FAILED`, or `REFUSED` if the refusal names a line."""
        node = self._node
        project.write(node.place / "news")
        [build] = builds_of(read_inventory(self._inventory)).values()
        platform = f"linux/{ARCHITECTURE}"
        lines = []
        try:
            source = read_source(build, self._inventory)
            if not is_same_input(self._pinned[0], source.digest):
                require_features(source, platform, [node.podman_version])
                bases = [self._bases[one.reference] for one in source.dockerfile.list_base_images(platform)]
                job = BuildJob(source, platform, bases, read_secrets(build), {}, 0)
                built = build_on_node(node, job, survey_workshop(node, build.image), node.cache, lines.append, lines.append)
                self._pinned = (source.digest, describe_built_image(node, built))
        except InventoryError as error:
            lines.append(str(error))
            if not all(mistake.line for mistake in error.mistakes):
                raise
            return REFUSED
        except BuildError as error:
            if error.trouble is not Trouble.PODMAN:
                raise
            return FAILED
        finally:
            self.output = "\n".join(lines)
        return self._pinned[1]
