"""The real Podman with a store of its own, an image made of busybox, and the command lines of picluster's units."""

import io
import json
import os
import re
import shutil
import subprocess
import tarfile
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.core.private_values import format_values
from picluster.inventory import load
from picluster.runtime.migrations import parse_settings
from picluster.runtime.rules.podman_arguments import build_arguments
from picluster.runtime.system.private_values import reveal_settings
from picluster.runtime.unit_settings import SETTING
from picluster.services.containers.install import format_container_unit
from picluster.services.containers.private_values import collect_values, values_path
from tests.patience import until
from tests.provision.example_nodes import INVENTORY
from tests.support.step_script import StepScript

OWNER = 1234
"""Of /data and all in it, in the image."""
WORD = re.compile(r'"((?:[^"\\]|\\.)*)"|(\S+)')
SETTINGS = """
[network]
network_config_dir = "{place}/networks"
[engine]
tmp_dir = "{place}/tmp"
cgroup_manager = "cgroupfs"
runtime = "crun"
events_logger = "none"
lock_type = "file"
[containers]
default_ulimits = []
"""
STORAGE = '[storage]\ndriver = "vfs"\ngraphroot = "{place}/store"\nrunroot = "{place}/run"\n'
ONE_HIERARCHY = ("unshare", "--mount", "sh", "-c", 'umount --quiet /sys/fs/cgroup/unified; exec "$@"', "-")
"""crun refuses machines with both versions of control groups, so it sees only one."""


def words(text, key):
    """The words of a command line as systemd reads them (man 7 systemd.syntax, "Quoting")."""
    [line] = [line.partition("=")[2] for line in text.split("\n") if line.startswith(f"{key}=")]
    found = (plain or re.sub(r"\\(.)", _unescaped, quoted) for quoted, plain in WORD.findall(line))
    return [word.replace("%%", "%").replace("$$", "$") for word in found]


def _unescaped(escape):
    return {"n": "\n", "r": "\r", "t": "\t"}.get(escape[1], escape[1])


def input_of(unit):
    """What systemd gives to the unit's commands (man 5 systemd.exec, StandardInputText=)."""
    lines = (line.removeprefix(SETTING) for line in unit.split("\n") if line.startswith(SETTING))
    return "".join(re.sub(r"\\(.)", _unescaped, line).replace("%%", "%") + "\n" for line in lines)


def settings_of(unit):
    return parse_settings(input_of(unit))[0]


def arguments_of(unit):
    """Those of `podman run`, before the runtime adds its hook and takes the private values out."""
    return build_arguments(settings_of(unit))


def list_preparations(settings):
    """As the units of 0.9.0 have them."""
    return [
        *([["layer", *settings.layer]] if settings.layer else []),
        *(["adopt", *adoption] for adoption in settings.adoptions),
        *(["renew" if is_renewed else "fill", source, target] for source, target, is_renewed in settings.filled_folders),
        *(["create", source] for source in settings.created_folders),
        *(["pin", source, str(number)] for number, source in enumerate(settings.pinned, 1)),
    ]


def format_settings_of_0_9(unit):
    settings = reveal_settings(settings_of(unit))
    command = [settings.podman, "run", *build_arguments(settings)]
    return json.dumps({"image": settings.image, "podman": command, "preparations": list_preparations(settings)})


def unit_of(text, *image):
    """Of the last service in this part of an inventory."""
    service = load(INVENTORY + text, "home.toml").services[-1]
    return format_container_unit(service, service.container, *image)


class Podman:
    def __init__(self, place):
        self.place = place
        (place / "containers.conf").write_text(SETTINGS.format(place=place))
        (place / "storage.conf").write_text(STORAGE.format(place=place))
        self.environment = {
            **os.environ,
            "CONTAINERS_CONF": str(place / "containers.conf"),
            "CONTAINERS_STORAGE_CONF": str(place / "storage.conf"),
        }
        self.script = StepScript(place / "node")
        self.has_released_units = False

    def run(self, *command, content=None):
        command = (*ONE_HIERARCHY, *command)
        done = subprocess.run(command, input=content, env=self.environment, capture_output=True, timeout=120, check=False)
        assert done.returncode == 0, done.stderr.decode()
        return done.stdout.decode()

    def image(self, *changes):
        """Its ID. `changes` are lines of a Dockerfile."""
        options = [f"--change={change}" for change in (f"ENTRYPOINT={json.dumps(['/busybox'])}", *changes)]
        return self.run("podman", "import", "--quiet", *options, "-", content=layer()).strip().removeprefix("sha256:")

    def start(self, text, number, declared=(), before_podman=""):
        """Runs the unit's command for the last service of this part of an inventory, in the foreground, and without the
        network. Returns its output. `before_podman` is a shell line that runs just before Podman."""
        unit = self.script.redirect(unit_of(text, number, declared))
        service = load(INVENTORY + text, "home.toml").services[-1]
        values = self.script.write(values_path(service.name)[1:], format_values(collect_values(service.container)).decode())
        unit = unit.replace(values_path(service.name), str(values))
        self.script.stand_in("late-podman", f'{before_podman}\nexec podman "$@"')
        here = {"/usr/bin/podman": "late-podman", "--detach": "--network=none", "--sdnotify=conmon": "--sdnotify=ignore"}
        for word, replacement in here.items():
            unit = unit.replace(f'"{word}"', f'"{replacement}"')
        settings = format_settings_of_0_9(unit) if self.has_released_units else input_of(unit)
        return self.run(*words(unit, "ExecStart"), content=settings.encode())


@contextmanager
def own_podman(place):
    podman = Podman(place)
    try:
        yield podman
    finally:
        podman.run("podman", "rm", "--all", "--force", "--time=0")
        # conmon starts another Podman when a container has ended, which makes its folders again.
        until(lambda: not _is_used(place), f"no process uses {place}")


def _is_used(place):
    for words in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            if f"{place}/".encode() in words.read_bytes():
                return True
    return False


def layer():
    buffer = io.BytesIO()
    entries = (
        ("busybox", Path(shutil.which("busybox")).read_bytes(), 0),
        ("media", None, 0),
        ("data", None, OWNER),
        ("data/db", None, OWNER),
        ("data/db/version", b"1", OWNER),
    )
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, content, owner in entries:
            entry = tarfile.TarInfo(name)
            entry.type, entry.size = (tarfile.DIRTYPE, 0) if content is None else (tarfile.REGTYPE, len(content))
            entry.mode, entry.uid, entry.gid = 0o750 if owner else 0o755, owner, owner
            archive.addfile(entry, io.BytesIO(content or b""))
    return buffer.getvalue()
