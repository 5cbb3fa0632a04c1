"""The data of a service: volumes, directories and files that its container sees.

Nodes mount a volume of a file server at /mnt/VOLUME. If another app has another export there, the app's key `shares` names a
place of its own.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping

from picluster.apps.compose.differences import Difference
from picluster.apps.compose.draft import ServiceDraft, Stack, join_name_parts
from picluster.apps.compose.section import Section, parse_file_mode
from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.model.containers import (
    Tmpfs,
    UnmanagedMount,
    is_within,
)
from picluster.inventory.apps import AppSource, Weight
from picluster.inventory.images.known_images import find_known_image
from picluster.inventory.service_spec import MountSpec
from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.value_reader import quote_value
from picluster.services.containers.limits import parse_megabytes
from picluster.volumes.inventory import is_path

SEPARATE_PLACES = "/mnt/picluster"


@frozen_dataclass
class MountPointClash:
    """Two apps expect different exports at one place."""

    place: str
    export: str
    other_app: str
    free_place: str


def choose_mount_point(volume: str, shares: Collection[str]) -> str:
    """Return where nodes mount a volume on a file server: /mnt/VOLUME, unless `shares` names a separate place for it.

    The result does not depend on the app's name, so that a renamed app keeps its data.
    """
    separate_places = (
        share for share in shares if is_within(share, SEPARATE_PLACES) and posixpath.basename(share) == volume
    )
    return next(separate_places, f"/mnt/{volume}")


def find_mount_point_clashes(
    app: str, exports: Mapping[str, str], other_apps: Iterable[AppSource]
) -> Iterator[MountPointClash]:
    """Yield each mount point at which another app expects a different share. `exports` are this app's, by mount point."""
    exports_of_apps = [(other.name, other.exports) for other in other_apps]
    for place, export in exports.items():
        if other_app := next(
            (name for name, other_exports in exports_of_apps if other_exports.get(place, export) != export), None
        ):
            yield MountPointClash(place, export, other_app, f"{SEPARATE_PLACES}/{app}/{posixpath.basename(place)}")


SYSTEM_PATH = re.compile(
    r"""/(?:etc|etc/default|home|home/[^/]+|opt|root|srv|var|var/cache|var/lib|var/spool)?
    | (?:/(?:bin|boot|dev|lib|lib32|lib64|proc|run|sbin|sys|tmp|usr|opt/picluster|var/(?:lock|log|run|tmp))
        | /(?:root|home/[^/]+)/\.ssh
        | /var/lib/(?:apt|bluetooth|containers|dbus|docker(?!/volumes/)|dpkg|NetworkManager|picluster[^/]*|systemd)
        | /var/spool/cron
        | /etc/(?:apt|ca-certificates|containers|cron[^/]*|dbus-1|fstab|group|gshadow|hostname|hosts|localtime|machine-id
            |modprobe\.d|network|NetworkManager|os-release|pam\.d|passwd|picluster|pki|resolv\.conf|security|shadow|ssh|ssl
            |sudoers[^/]*|sysctl[^/]*|systemd|udev)
    )(?:/.*)?""",
    re.VERBOSE,
)
"""Paths that belong to each node's own system, and are never treated as data: folders that only hold others, and whole
trees. People keep data elsewhere below /etc, /home and /var/lib."""
DATA_IN_SYSTEM = re.compile(
    r"/run/media/.+|/usr/(?:share|local|local/share)/"
    r"(?!(?:s?bin|ca-certificates|etc|fonts|hwdata|include|lib\w*|share|X11|zoneinfo)(?:/|$)).+"
)
"""System paths that count as data if an app may write there. An import would make the node's own folder a volume, so it only
warns."""
NO_DATA = re.compile(
    r"/(?:dev|lib|lib64|proc|run(?!/media)|sys|var/run|var/lib/dbus|etc/(?:ssl/certs|ca-certificates))(?:/.*)?"
    r"|/etc/(?:group|hostname|hosts|localtime|machine-id|os-release|passwd|resolv\.conf)"
)
"""System paths that containers only read, or use as an interface, even if they are mounted without `ro`."""
USUAL_MOUNT_POINT = re.compile(r"/(?:mnt|media|nas|net|nfs|smb|run/media)(?:/|$)")
"""Where people mount shares and disks."""
VOLUME_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]*")
MOST_VOLUMES = 200
DOCKER_VOLUMES = "/var/lib/docker/volumes"
DOCKER_SOCKETS = ("/var/run/docker.sock", "/run/docker.sock")
PODMAN_SOCKET = "/run/podman/podman.sock"
ENABLE_SOCKET_COMMAND = "picluster run --root -- systemctl enable --now podman.socket"
FILE_NAME = re.compile(
    r".*\.(?:ya?ml|toml|json|ini|conf|config|cfg|cnf|env|txt|xml|properties|sh|sql|pem|crt|key|js|py|php|html?|lua|acl|csv"
    r"|db|sqlite3?|log|sock|cert?|pub|jar|mmdb|hcl|rules|list|ico|png|jpe?g|svg|css|htaccess|htpasswd)"
    r"|(?:.*/)?(?:[A-Z][a-z]+file|crontab|authorized_keys|known_hosts|htpasswd|id_(?:rsa|ecdsa|ed25519))"
)
"""Names that are taken for files, and not folders, if nothing of that name exists."""
SETTINGS_FILE_NAME = re.compile(r".*/(?:[^/]+\.(?:ya?ml|toml|json|ini|conf)|[A-Z][a-z]+file)")
DATA_FILE_NAME = re.compile(r".*\.(?:db|sqlite3?|log|dat|bolt|rdb|json|xml|csv)")
"""Names of files in which programs keep data."""
NEVER_WRITTEN = re.compile(r".*\.(?:sh|sql|py|js|lua|pem|crt|key|cert?|pub|html?|css|template)")
MOUNT_HELPERS = {"nfs": "nfs-common", "nfs4": "nfs-common", "cifs": "cifs-utils", "smb3": "cifs-utils"}
IGNORED_OPTIONS = ("rw", "z", "Z", "cached", "delegated", "consistent", "nocopy", "copy", "volume-nocopy")
"""Mount options for SELinux and macOS, neither of which a Pi has, and for the first content of a volume."""
SHARING_ADVICE = "If services in another Compose file also use it, give them the same volume in the inventory"
PROPAGATION = ("shared", "slave", "private", "rshared", "rslave", "rprivate")


def read_mounts(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Convert the service's `volumes` into the draft's mounts, shares and files.

    A writable file becomes data only in an app whose container has other data. Otherwise it is installed read-only.
    """
    _read_volume_entries(section, draft, stack)
    has_data = any(mount.volume and not mount.read_only for mount in draft.mounts)
    for path, source, target in draft.writable_files:
        if has_data and stack.target.is_app and source[0] not in "/~" and not NEVER_WRITTEN.fullmatch(source):
            _add_data_mount(draft, stack, path, (source, target, False))
        else:
            _add_file_mount(draft, stack, source, target)
            stack.notes.add_documented_difference(path, Difference.READ_ONLY_FILES)


def _read_volume_entries(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Add each entry of the service's `volumes` to the draft, whether it has the short or the long syntax."""
    entries = list(section.read_entries("volumes"))
    short_mounts = [_parse_short_syntax(entry)[:2] for entry in entries if isinstance(entry, str)]
    for number, entry in enumerate(entries):
        path = (*section.path_of("volumes"), str(number))
        if isinstance(entry, str):
            source, target, options = _parse_short_syntax(entry)
            if source in DOCKER_SOCKETS and (PODMAN_SOCKET, target) in short_mounts:
                continue
            if entry.startswith(":"):
                stack.notes.add_mistake(path, "there is nothing before the colon", 'Use the form "./config:/config"')
            _add_mount(draft, stack, path, (source, target, options))
        else:
            _read_long_syntax(entry, draft, stack, path)
        if len(stack.volumes) > MOST_VOLUMES:
            stack.notes.add_mistake(path, f"the file has more than {MOST_VOLUMES} volumes", "Split it into several files")
            stack.notes.raise_if_any()


def _parse_short_syntax(text: str) -> tuple[str, str, tuple[str, ...]]:
    """Split `SOURCE:TARGET:OPTIONS` into these three. A text without a colon is a target with an empty source."""
    source, colon, rest = text.partition(":")
    target, _, options = rest.partition(":")
    return (source, target, tuple(options.split(",")) if options else ()) if colon else ("", source, ())


def _read_long_syntax(entry: Section, draft: ServiceDraft, stack: Stack, path: KeyPath) -> None:
    """Add a mount that is written as a mapping with `type`, `source` and `target` to the draft."""
    kind = entry.read_text("type") or "volume"
    source = entry.read_text("source") or ""
    target = entry.read_text("target") or ""
    read_only = entry.read_flag("read_only")
    entry.skip("consistency")
    if kind == "tmpfs":
        tmpfs = entry.read_section("tmpfs")
        size = parse_megabytes(tmpfs.read_text("size") or "")
        mode = parse_file_mode(tmpfs.read_text("mode") or "")
        flags = filter(None, (f"size={size}m" if size else "", "" if mode is None else f"mode={mode:o}"))
        draft.container = replace(draft.container, tmpfs=(*draft.container.tmpfs, Tmpfs(target, tuple(flags))))
    elif kind in ("bind", "volume"):
        bind = entry.read_section("bind")
        bind.skip("create_host_path", "selinux", "recursive")
        if bind.peek().read_text("recursive") not in (None, "enabled"):
            stack.notes.add_difference(
                bind.path_of("recursive"), "its submounts are also mounted", "Mount a folder that has no submounts"
            )
        propagation = bind.read_text("propagation")
        if kind == "bind" and not source.startswith(("/", ".", "~")):
            source = f"./{source}"
        volume = entry.read_section("volume")
        volume.skip("labels")
        options = filter(None, ("ro" if read_only else "", "nocopy" if volume.read_flag("nocopy") else "", propagation))
        _add_mount(draft, stack, path, (source, target, tuple(options)), volume.read_text("subpath") or "")
    else:
        entry.skip("image", "npipe", "cluster")
        stack.notes.add_unsupported(
            path, f"picluster does not support mounts of type {kind}", "Use a volume", Weight.DOUBTFUL
        )


def _add_mount(
    draft: ServiceDraft, stack: Stack, path: KeyPath, fields: tuple[str, str, tuple[str, ...]], subpath: str = ""
) -> None:
    """Check one mount, and add it to the draft as a volume, share, file or folder of the node.

    `fields` are its source, target and options. `subpath` is a folder within a named volume. An invalid target or subpath is
    only recorded as a mistake at `path`.
    """
    source, target, options = fields
    target = posixpath.normpath(target) if target.startswith("/") else target
    if not is_path(target) or target == "/":
        stack.notes.add_mistake(
            path, f"{quote_value(target)} is not a path in the container", 'Use the form "./config:/config"'
        )
        return
    _note_lost_options(stack, path, source, options)
    read_only = "ro" in options
    if (subpath or source.startswith(("/", ".", "~"))) and not read_only:
        draft.written_paths.append((path, "" if subpath else source, target))
    if source.startswith("/"):
        _add_absolute_mount(draft, stack, path, (posixpath.normpath(f"/{source.lstrip('/')}"), target, read_only, options))
    elif source.startswith((".", "~")):
        _add_relative_mount(draft, stack, path, (posixpath.normpath(source), target, read_only))
    elif not is_path(f"/{subpath}"):
        stack.notes.add_mistake(
            path, f"{quote_value(subpath)} is not a folder in a volume", "Remove any .. and special characters"
        )
    elif _is_volume_on_share(source, stack):
        if (helper := MOUNT_HELPERS.get(stack.declared_volumes[source].share)) and helper not in draft.packages:
            draft.packages.append(helper)
        if export := stack.declared_volumes[source].export:
            stack.exports[stack.declared_volumes[source].path] = export
        _add_share_mount(
            draft, MountSpec("", posixpath.normpath(f"{stack.declared_volumes[source].path}/{subpath}"), target, read_only)
        )
    elif source in stack.declared_volumes and SYSTEM_PATH.fullmatch(stack.declared_volumes[source].path):
        _warn_of_node_folder(stack, path, stack.declared_volumes[source].path, read_only=read_only)
        draft.mounts.append(
            MountSpec("", posixpath.normpath(f"{stack.declared_volumes[source].path}/{subpath}"), target, read_only)
        )
    else:
        folder = posixpath.normpath(f"/{subpath}").lstrip("/")
        draft.mounts.append(MountSpec(_register_docker_volume(stack, source, target, path), folder, target, read_only))


def _note_lost_options(stack: Stack, path: KeyPath, source: str, options: tuple[str, ...]) -> None:
    if unknown := [option for option in options if option not in (*IGNORED_OPTIONS, *PROPAGATION, "ro", "U")]:
        stack.notes.add_unsupported(
            path, f"picluster does not recognise {quote_value(unknown[0])}", "Check whether the service works without it"
        )
    if "nocopy" in options and "ro" not in options and not _is_volume_on_share(source, stack):
        stack.notes.add_difference(path, "an empty volume gets the image's files despite nocopy", "Put a file in it first")
    if not source.startswith("/") and (propagation := sorted(set(options) & set(PROPAGATION) - {"private", "rprivate"})):
        problem = f"{propagation[0]} has no effect in a volume, so mounts inside it are not visible elsewhere"
        stack.notes.add_unsupported(path, problem, "Use an absolute path, which is not replicated", Weight.DOUBTFUL)


def _is_share(path: str, stack: Stack) -> bool:
    """Return whether the path lies in one of the network shares that each node mounts."""
    return any(is_within(path, share) for share in stack.target.shares)


def _is_volume_on_share(name: str, stack: Stack) -> bool:
    volume = stack.declared_volumes.get(name)
    return volume is not None and (bool(volume.share) or _is_share(volume.path, stack))


def _add_share_mount(draft: ServiceDraft, mount: MountSpec) -> None:
    draft.mounts.append(mount)
    if mount.path not in draft.shares:
        draft.shares.append(mount.path)


def _register_docker_volume(stack: Stack, source: str, target: str, path: KeyPath) -> str:
    """Register a volume that Docker keeps, and return its inventory name. An unnamed one is named after its directory.

    `source` is its name in the Compose file, and `target` its directory in the container.
    """
    if source and not VOLUME_NAME.fullmatch(source):
        stack.notes.add_mistake(path, f"{quote_value(source)} is neither a path nor a volume", "Use a path such as ./data")
    elif source and source not in stack.declared_volumes:
        stack.notes.add_mistake(
            path, f"the file has no volume {quote_value(source)}", f"Add it under volumes:, or use ./{source}"
        )
    declared = stack.declared_volumes.get(source)
    if declared is not None and declared.path:
        return stack.register_volume(declared.path, source, declared.path, folder=source)
    if declared is None:
        return stack.register_volume(f"{path[1]}{target}", f"{path[1]}-{posixpath.basename(target)}", known=False)
    if declared.external and not stack.target.is_app:  # `add` lets apps share a volume
        stack.notes.add_difference(("volumes", source), "it becomes a volume private to these services", SHARING_ADVICE)
    origin = f"{DOCKER_VOLUMES}/{declared.name}/_data"
    name = stack.register_volume(origin, source, folder=source)
    stack.volumes[origin] = replace(stack.volumes[origin], is_external=declared.external)
    return name


def _looks_like_file(source: str, target: str) -> bool:
    """Return whether the name of a mount's source or target suggests a file, and not a folder."""
    return any(FILE_NAME.fullmatch(name) and not name.endswith("/.config") for name in (f"/{source}", target))


def _add_relative_mount(draft: ServiceDraft, stack: Stack, path: KeyPath, fields: tuple[str, str, bool]) -> None:
    """Add a mount of a path beside the Compose file: a directory becomes a volume, and a file of settings is installed by
    `up`.

    In an app's folder, binary files and writable data files become volumes too; other binary files only get a note. Other
    writable files are left in `draft.writable_files` for `read_mounts` to decide. A missing file is noted. `fields` are the
    source, the target, and whether the mount is read-only.
    """
    source, target, read_only = fields
    is_file = stack.files.is_file(source)
    is_folder = is_file is False or (is_file is None and not _looks_like_file(source, target))
    is_binary = bool(is_file) and stack.files.read_text(source) is None
    is_in_app_folder = stack.target.is_app and source[0] not in "/~"
    if is_file is False and SETTINGS_FILE_NAME.fullmatch(target):
        fix = "If Docker created it because a file was missing, replace it with that file"
        stack.notes.add_difference(path, f"the folder {source} is mounted as {target}", fix)
    if is_folder or (is_in_app_folder and (is_binary or (DATA_FILE_NAME.fullmatch(source) and not read_only))):
        _add_data_mount(draft, stack, path, fields)
    elif is_file is None:
        draft.files[target] = stack.register_mounted_file(source)
        fix = f"Put the file at {draft.files[target]} next to the inventory. If it is a folder, create it first"
        stack.notes.add_unsupported(path, f"{source} does not exist", fix)
    elif is_binary:
        weight = Weight.DOUBTFUL if read_only else Weight.LOSES_DATA
        stack.notes.add_unsupported(
            path, f"{source} is too large or is not a text file", "Put it in a directory and mount the directory", weight
        )
    elif read_only:
        _add_file_mount(draft, stack, source, target)
    else:
        draft.writable_files.append((path, source, target))


def _add_data_mount(draft: ServiceDraft, stack: Stack, path: KeyPath, fields: tuple[str, str, bool]) -> None:
    """Make a relative path a volume, and mount it in the draft. `fields` are the source, the target and the read-only
    flag."""
    source, target, read_only = fields
    stack.data_sources.add(source)
    if source == ".." or source.endswith("/.."):
        problem = f"{target} gets a private copy of {source}, without the data of other apps on the Pis"
        stack.notes.add_difference(path, problem, "To back up that data, use picluster backup", Weight.DOUBTFUL)
    elif source.startswith(("../", "~")) and not stack.target.is_app:  # `add` lets apps share a folder
        stack.notes.add_difference(path, f"{source} becomes a volume private to these services", SHARING_ADVICE)
    bare_path = re.sub(r"^[./~]+", "", source)
    origin = source if source.startswith((".", "~")) else f"./{source}"
    if not is_path(f"/{bare_path}") and stack.target.is_app:
        stack.notes.add_mistake(
            path, f"{quote_value(source)} is not a valid path for Podman", "Use one without special characters"
        )
    draft.mounts.append(MountSpec(stack.register_volume(origin, bare_path), "", target, read_only))


def _add_file_mount(draft: ServiceDraft, stack: Stack, source: str, target: str) -> None:
    """Add a mounted file to those that `up` installs. It becomes a secret if only its owner may read it and it is no
    program."""
    if stack.files.is_private(source) and not stack.files.is_executable(source):
        draft.secrets[target] = join_name_parts(stack.target.name, source)
        stack.secret_files[draft.secrets[target]] = stack.files.read_text(source) or ""
    else:
        draft.files[target] = stack.register_mounted_file(source)


def _add_absolute_mount(
    draft: ServiceDraft, stack: Stack, path: KeyPath, fields: tuple[str, str, bool, tuple[str, ...]]
) -> None:
    """Add a mount of an absolute path as a share, a path of the node or a volume; or note why it is not carried over.

    `fields` are the source, the target, the read-only flag and the options. Data gets a volume at the same path, which ties
    the service to the node that has it. Docker's socket is dropped, and the service listed in `stack.without_socket`.
    `/etc/timezone` sets the container's time zone instead. A mount with propagation becomes an unmanaged one.
    """
    source, target, read_only, options = fields
    notes = stack.notes
    node_mount = MountSpec("", source, target, read_only)
    if source in DOCKER_SOCKETS:
        notes.add_unsupported(path, Difference.NO_SOCKET.description, _advise_on_socket(draft.image, target))
        stack.without_socket.append(draft.name)
    elif _is_share(source, stack) and is_path(source) and not set(options) & set(PROPAGATION):
        _add_share_mount(draft, node_mount)
    elif folder := _find_docker_folder(source, read_only=read_only):
        problem = f"nodes run Podman and do not have {folder}"
        notes.add_unsupported(path, problem, "Podman uses /var/lib/containers")
    elif source == "/etc/timezone":
        notes.add_difference(path, "Debian 13 has no /etc/timezone", "The container gets the Pi's time zone anyway")
        draft.container = replace(draft.container, time_zone="local")
    elif not is_path(source):
        fix = "Use a path without .. or special characters"
        notes.add_unsupported(
            path,
            f"{quote_value(source)} is not a valid path for Podman",
            fix,
            Weight.DOUBTFUL if read_only else Weight.LOSES_DATA,
        )
    elif propagation := [option for option in options if option in PROPAGATION]:
        if not read_only and not NO_DATA.fullmatch(source):
            problem = f"{source} is not replicated or backed up because it is mounted with {propagation[0]}"
            notes.add_difference(path, problem, "If it holds data, remove that option", Weight.DOUBTFUL)
        mount = UnmanagedMount(source, target, ("ro", *propagation) if read_only else tuple(propagation))
        draft.container = replace(draft.container, unmanaged_mounts=(*draft.container.unmanaged_mounts, mount))
    elif SYSTEM_PATH.fullmatch(source) and not (stack.target.is_app and not read_only and DATA_IN_SYSTEM.fullmatch(source)):
        _warn_of_node_folder(stack, path, source, read_only=read_only)
        draft.mounts.append(node_mount)
    elif stack.target.is_app and stack.files.read_text(source) is not None:
        _add_relative_mount(draft, stack, path, (source, target, read_only))
    elif (is_file := stack.files.is_file(source)) or (is_file is None and _looks_like_file(source, target)):
        _warn_of_node_file(stack, path, source, read_only=read_only)
        draft.mounts.append(node_mount)
    else:
        if USUAL_MOUNT_POINT.match(source) and not stack.target.is_app:
            fix = f'If it is a share that all Pis mount, add this path to its volumes and set shares = ["{source}"]'
            notes.add_difference(path, f"{source} becomes a volume on a single node", fix)
        draft.mounts.append(
            MountSpec(stack.register_volume(source, posixpath.basename(source), source), "", target, read_only)
        )


def _find_docker_folder(source: str, *, read_only: bool) -> str:
    """Return the directory of Docker's own state that has this path, or "". A container that writes to that of containerd
    may run its own."""
    if is_within(source, "/var/lib/docker") and not source.startswith(f"{DOCKER_VOLUMES}/"):
        return "/var/lib/docker"
    return "/var/lib/containerd" if read_only and is_within(source, "/var/lib/containerd") else ""


def _advise_on_socket(image: str, target: str) -> str:
    if instead := find_known_image(image).instead:
        return f"Use {instead} instead"
    return f'If it needs one, replace this mount with "{PODMAN_SOCKET}:{target}", and run `{ENABLE_SOCKET_COMMAND}`'


def _warn_of_node_file(stack: Stack, path: KeyPath, source: str, *, read_only: bool) -> None:
    if DATA_FILE_NAME.fullmatch(source) and not read_only:
        problem = f"{source} is a single file on the node, so it is not replicated, and must exist on every node"
        stack.notes.add_difference(path, problem, "Mount its folder instead", Weight.LOSES_DATA)
    else:
        fix = "Copy it there, or install it with `files`. If it is a folder, make it a volume"
        stack.notes.add_difference(path, f"{source} must exist on every node that may run it", fix, Weight.DOUBTFUL)


def _warn_of_node_folder(stack: Stack, path: KeyPath, source: str, *, read_only: bool) -> None:
    """Warn if a folder of the node's own system may have the service's data.

    A `read_only` mount gets one only within /home, /root, /opt and /srv, and never counts as losing data.
    """
    is_for_users = re.fullmatch(r"/(?:home|root|opt|srv)(?:/.*)?", source)
    if is_for_users or not (read_only or NO_DATA.fullmatch(source)):
        problem = f"{source} is local to whichever node runs the service, and is not replicated or backed up"
        weight = Weight.LOSES_DATA if is_for_users and not read_only else Weight.DOUBTFUL
        stack.notes.add_difference(path, problem, "If it holds data, mount only the data folder instead", weight)
