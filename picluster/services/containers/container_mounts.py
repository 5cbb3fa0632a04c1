"""The folders and devices that a container sees, and the program that prepares its folders at each start.

Every folder is a plain bind mount, whose owner and mode Podman never changes. Podman's own volumes are not used for data:
before version 5.2 the first container on each node gives their top folder to the image's owner, whatever it contains.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from picluster.core.model.containers import LOCAL_DATA, Container, Mount, image_folder, is_within
from picluster.core.model.services import Service

STARTER = "/usr/local/libexec/picluster-start-container"
STARTER_TEXT = r"""#!/bin/sh
# Written by picluster. Usage: picluster-start-container NAME IMAGE USER [FOLDER PATH]... -- COMMAND...
#
# A FOLDER that is empty and belongs to root gets what a new volume at PATH would get from the image: files, owner and
# mode. Every other folder stays as it is, and so does one with an empty PATH. With the PATH from:EARLIER, an empty
# FOLDER gets that folder, in which the container had this data so far. Then COMMAND runs.
#
# If the image has nothing to give, that is noted, since finding it out takes as long as a start.
#
# Containers can change the part of a path after /./, even at this moment, so no symbolic link in it is followed. Podman
# would follow one. Its --volume therefore gets a mount point that only root can reach, until COMMAND has ended.
set -eu
container=$1 helper=$1.first image=$2 user=$3 pins=/run/picluster-mounts/$1
shift 3

enter() { # FOLDER, which is created if it is missing
    top=${1%%/./*}
    [ -e "$top" ] || mkdir -p "$top"
    [ -d "$top" ] && cd -P "$top" || return
    rest=${1#"$top"}/ && rest=${rest#/./}
    while part=${rest%%/*} && rest=${rest#*/} && [ -n "$part" ]; do
        [ ! -L "./$part" ] && { [ -e "./$part" ] || mkdir -p "./$part"; } || return
        expected=${PWD%/}/$part
        [ -d "./$part" ] && cd -P "./$part" && [ "$PWD" = "$expected" ] || return
    done
}

fill() { # PATH; the helper never runs: `init` fills its volume, and only needs an entry point that exists.
    podman rm --force --ignore --volumes "$helper"
    podman create --name="$helper" --pull=never --network=none --cgroups=disabled --sdnotify=ignore \
        --image-volume=ignore ${user:+"--user=$user"} --volume="$1" \
        --volume=/usr/bin/true:/.true:ro --entrypoint=/.true "$image"
    podman init "$helper"
    filled=$(podman inspect --format='{{range .Mounts}}{{if .Name}}{{.Source}}{{end}}{{end}}' "$helper")
    (umask 077 && mkdir -p "$pins")
    unshare --mount sh -ec 'mount --no-canonicalize --bind . "$1"; mount -o remount,bind,nosymfollow "$1"
        cp --archive "$0/." "$1/"' "${filled:?}" "$pins"
    podman rm --force --volumes "$helper"
}

adopt() { # FOLDER EARLIER; from another file system by way of a copy, which counts only when it is whole
    [ -d "$2" ] && enter "$2" && [ -z "$(find . -maxdepth 0 -empty)" ] && earlier=$PWD || return 0
    enter "$1" && [ -n "$(find . -maxdepth 0 -empty)" ] && name=${PWD##*/} && cd .. || return 0
    if [ "$(stat -c %d "$earlier")" = "$(stat -c %d .)" ]; then
        mv --no-target-directory "$earlier" "./$name"
    else
        rm -rf "./.$name.new"
        cp --archive --no-target-directory "$earlier" "./.$name.new"
        sync --file-system .
        mv --no-target-directory "./.$name.new" "./$name"
        mv --no-target-directory --backup=numbered "$earlier" "$earlier.copied"
    fi
    echo "$earlier is ${PWD%/}/$name from now on"
}

pin() { # SOURCE MOUNT-POINT; stat follows no link, so it shows whether mount has followed one.
    name=./${1##*/}
    enter "${1%/*}/" && [ ! -L "$name" ] && [ -e "$name" ] || return
    if [ -d "$name" ]; then mkdir "$2"; else : >"$2"; fi
    mount --no-canonicalize --rbind "$name" "$2" && [ "$(stat -c %d:%i "$name")" = "$(stat -c %d:%i "$2")" ]
}

unpin() { # Private, or the disks that are mounted inside the folder would be unmounted there too.
    for point in "$pins"/*; do
        [ -e "$point" ] || continue
        ! mountpoint -q "$point" || { mount --make-rprivate "$point" && umount --lazy "$point"; }
        rm --dir "$point"
    done
}

while [ "$1" != -- ]; do
    if [ "$2" != "${2#from:}" ]; then
        adopt "$1" "${2#from:}"
    elif enter "$1" && [ -n "$2" ] && [ -n "$(find . -maxdepth 0 -empty -uid 0)" ]; then
        empty=/var/lib/picluster/empty-folders/$(printf %s "$image $user $2 $(stat -c %a:%g .)" | sha256sum | cut -c 1-32)
        if [ ! -e "$empty" ]; then
            before=$(stat -c %a:%u:%g .)
            fill "$2" >/dev/null
            [ -z "$(find . -maxdepth 0 -empty)" ] || [ "$before" != "$(stat -c %a:%u:%g .)" ] ||
                { mkdir -p "${empty%/*}" && touch "$empty"; } || :
        fi
    fi
    shift 2
done
shift
count=0 is_option=yes
for word; do
    shift
    [ "$word" != "$image" ] || is_option=no
    source=${word%%:*}
    case $is_option$source in yes--volume=/*/./*)
        if [ $((count += 1)) = 1 ]; then
            (umask 077 && mkdir -p "$pins")
            unpin # after a kill
            trap 'cd /; unpin' EXIT
            trap 'exit 143' TERM
        fi
        source=${source#*=}
        pin "$source" "$pins/$count" || {
            echo "${source%%/./*}/${source#*/./} is not mounted, since its path has a symbolic link or cannot be created." \
                "Replace the link by a folder, or write its target into the service's volumes" >&2
            exit 1
        }
        word=--volume=$pins/$count:${word#*:}
    esac
    [ "$is_option$word" != yes--sdnotify=conmon ] || set -- "$@" "--conmon-pidfile=/run/picluster-conmon.$container"
    set -- "$@" "$word"
done
cd /
[ "$count" != 0 ] || exec "$@"
"$@"
# systemd drops a message whose sender has gone when it reads it, as Podman has if systemd is busy for a moment. So it is
# sent again, in the name of conmon, which stays. A container that has ended by now has none.
case " $* " in *" --sdnotify=conmon "*)
    conmon=$(cat "/run/picluster-conmon.$container" 2>/dev/null) && grep -qs "$container" "/proc/$conmon/cmdline" || exit 0
    systemd-notify --no-block --ready --pid="$conmon" || :
esac
"""
INSIDE = "/./"
"""For the starter, it separates a volume from a path in it."""


@dataclass(frozen=True, slots=True)
class Mounts:
    """Sources within a volume are written with `INSIDE`."""

    bound: tuple[Mount, ...]
    """All that the container sees."""
    filled: tuple[Mount, ...]
    """The folders that get the image's files while they are empty; outer ones first."""
    local: tuple[Mount, ...]
    """Where the image keeps data and the inventory names no volume. Each node has its own folder for it."""
    parts: tuple[Mount, ...]
    """Read-only folders within volumes, which are created if they are missing."""


def mounts_of(service: Service, container: Container, declared: Sequence[str]) -> Mounts:
    """`declared` are the paths that the image names as VOLUME. Podman would hide each behind an unnamed volume, also inside
    the owner's volume, and delete that at every stop."""
    filled = [mount for mount in container.mounts if not mount.read_only and _is_data(mount.source, service)]
    local: list[Mount] = []
    for path in () if container.image_volume_mode else sorted(set(declared) - container.mount_targets):
        around = [mount for mount in (*container.mounts, *local) if is_within(path, mount.target)]
        outer = max(around, key=lambda mount: len(mount.target), default=None)
        if outer is None or outer.read_only:
            local.append(Mount(f"{LOCAL_DATA}/{service.name}{path}", path))
            filled.append(local[-1])
        elif outer in filled:
            filled.append(Mount(f"{outer.source}/{posixpath.relpath(path, outer.target)}", path))
    whole = {volume.path for volume in service.volumes}
    read = [mount for mount in container.mounts if mount.read_only and mount.source not in whole]
    parts = [mount for mount in read if _is_data(mount.source, service)]
    tops = sorted((*whole, *(mount.source for mount in local)), key=len)
    groups = ((*container.mounts, *local), sorted(filled, key=lambda mount: mount.source), local, parts)
    return Mounts(*(tuple(_marked(mount, tops) for mount in group) for group in groups))


def earlier_places(service: Service, mount: Mount) -> Iterator[str]:
    """Where the container of an app may have the data of a VOLUME that this one of `Mounts.filled` has now: in the same
    volume while the Compose file did not mount it, or on the node, as with picluster 0.4.0."""
    top, inside, path = mount.source.partition(INSIDE)
    if inside and not top.startswith(LOCAL_DATA):
        folder = image_folder(service.app, service.name, mount.target)
        yield from [f"{top}{INSIDE}{folder}"] if path != folder else []
        yield f"{LOCAL_DATA}/{service.name}{INSIDE}{mount.target[1:]}"


def paths_without_volume(service: str, unit: str) -> list[str]:
    """The targets of `Mounts.local`, from the text of the service's unit: a node does not keep what the image declares."""
    return re.findall(rf"--volume={re.escape(f'{LOCAL_DATA}/{service}')}(/[^:]*):", unit.replace(INSIDE, "/"))


def option_values(options: Sequence[str], *names: str) -> list[str]:
    """The values of an option of Podman, written as one word or as two."""
    joined = (f"{word}={after}" if word in names else word for word, after in zip(options, (*options[1:], ""), strict=False))
    return [word.partition("=")[2] for word in joined if word.partition("=")[0] in names]


def _marked(mount: Mount, tops: Sequence[str]) -> Mount:
    """`tops` are the folders in which containers write, outer ones first."""
    source = posixpath.normpath(mount.source)
    top = next((top for top in tops if is_within(source, top)), source)
    inner = posixpath.relpath(source, top)
    return mount if inner == "." else replace(mount, source=f"{top.rstrip('/')}{INSIDE}{inner}")


def _is_data(path: str, service: Service) -> bool:
    return any(is_within(path, volume.path) for volume in service.volumes)
