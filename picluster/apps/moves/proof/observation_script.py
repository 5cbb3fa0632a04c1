"""Writes the script that looks into containers, and reads its output. Docker's machine and the nodes run the same script.

It runs as root with the machine's own programs, so an image needs none. Files are seen through /proc/PID/root, which has
the container's mounts (man 5 proc). Links are tried in the container's network, with its hosts and name servers.
"""

from __future__ import annotations

import base64
import ipaddress
import shlex
import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import field

from picluster.apps.moves.listings import EXPORT_PREFIX
from picluster.apps.moves.proof.observation import Endpoint, FileView, InsideView, MountView, Unknown
from picluster.core.frozen import frozen_dataclass
from picluster.provision.nodes.requests import Reply, UploadRequest

RUN_INPUT = """exec bash -c 'eval "$(cat)"'"""
"""The script comes as input, since it can be longer than a command line."""
OUTPUT_PREFIX = "observed "
SAMPLE_FILES = 100
"""The number of files that are sampled from the top two levels of a mount, and again from the levels below."""
SHELL_FUNCTIONS = r"""
export LC_ALL=C
export FILE='file %s %Y %.3W %n\0'
say() { printf '%s\0' "$*"; }

# PATH: Sets $place. The kernel would follow an absolute link, such as /var/run, from the machine's root.
locate() {
    local rest=$1/ path='' name link links=0
    while [ -n "$rest" ]; do
        name=${rest%%/*} rest=${rest#*/}
        case $name in '' | .) continue ;; ..) path=${path%/*}; continue ;; esac
        [ -L "$root$path/$name" ] || { path=$path/$name; continue; }
        ((++links < 40)) && link=$(readlink "$root$path/$name") || return
        [[ $link != /* ]] || path=
        rest=$link/$rest
    done
    place=$root$path
}

# ENGINE CONTAINER
enter() {
    local state id program
    say container "$2"
    state=$("$1" container inspect --format '{{.State.Pid}} {{.Id}}' "$2" 2>&1) || {
        [[ ${state,,} == *'no such container'* ]] && say ended || say unknown "$state"; return 1; }
    read -r pid id <<<"${state##*$'\n'}"
    [ "$pid" != 0 ] || { say ended; return 1; }
    for program in find getent mount nsenter stat timeout unshare xargs; do
        command -v $program >/dev/null || { say unknown "the machine has no $program"; return 1; }
    done
    grep -qF "${id:-none}" "/proc/$pid/cgroup" "/proc/$pid/mountinfo" || { say unknown its process is not found; return 1; }
    root=/proc/$pid/root
    [ -d "$root/" ] || { say unknown only root may look into it; return 1; }
    while [ -d "$root/.." ] && ! [ "$root" -ef "$root/.." ]; do root=$root/..; done # after its own chroot
    state=$(<"/proc/$pid/stat")
    say clock "$(</proc/uptime)" "$(date +%s.%N)" "${state##*) }"
}

list_sockets() {
    local process folders=() table
    for process in /proc/[0-9]*; do [ "$process/ns/mnt" -ef "/proc/$pid/ns/mnt" ] && folders+=("$process/fd"); done
    find "/proc/$pid/fd" "${folders[@]}" -lname 'socket:*' -printf 'owns %l\0'
    for table in tcp tcp6 udp udp6; do
        sed -n "/:[0-9A-F]* 0[17A] /s/^/socket ${table%6} /p" "/proc/$pid/net/$table" | tr '\n' '\0'
    done
}

# FOLDER DEEPEST DEPTHS: `-mindepth` would keep `-prune` from working above that depth.
sample_levels() {
    timeout 5 find "$1/" -xdev -maxdepth "$2" -name "$SET_ASIDE*" -prune -o -type f -printf '%d %p\0' |
        grep -z -a -E -m "$SAMPLE_FILES" "^($3) " | sed -z 's/^[0-9]* //' | xargs -0 -r stat --printf "$FILE"
    [ "${PIPESTATUS[0]}" = 0 ] || say partial
}

# PLACE FILE...
sample_files() {
    [ -e "$1" ] || { say kind missing; return; }
    [ -d "$1" ] || [ -f "$1" ] || { say kind special file; return; }
    say system "$(stat -f -c %T "$1")"
    # This asks access(2), which writes nothing. A share may refuse root for other reasons.
    [ -w "$1" ] || say read-only
    [ -d "$1" ] || { say kind file; stat --printf "${FILE/'%n'/}" "$1"; return; }
    say kind folder
    sample_levels "$1" 2 '1|2'
    sample_levels "$1" 99 '[3-9]|[1-9][0-9]'
    [ $# = 1 ] || for name in "${@:2}"; do printf '%s\0' "$1/$name"; done | xargs -0 stat --printf "$FILE"
    return 0
}

# PATH FILE...: A share can hang.
list_mount() {
    say mount "$1"
    locate "$1" && say place "$place/" || return
    timeout -s KILL 30 bash -c "$(declare -f say sample_levels sample_files); sample_files \"\$@\"" - "$place" "${@:2}" &&
        say listed
}

# PATH: Only small files near the top are read, which is where settings are.
list_digests() (
    locate "$1" && cd "$root" || return
    timeout 10 find ".${place#"$root"}" -xdev -maxdepth 4 -type f -size -257k -print0 | sort -z | head -z -n 500 |
        timeout 20 xargs -0 -r md5sum -z | sed -z 's/^/digest /'
)

# HOST PORT: docker-proxy accepts a connection and closes it if no program listens.
# `ahosts` resolves as programs do (man 1 getent). `hosts` would first try each search domain for an IPv6 address.
try_link() {
    [ "$2" != 0 ] || { timeout 8 getent -s 'files dns' ahosts -- "$1" >/dev/null; return; }
    timeout 8 bash -c 'exec 3<>"/dev/tcp/$0/$1" && { read -r -n 1 -t 0.5 -u 3; [ $? != 1 ]; }' "$1" "$2"
}

# HOSTS RESOLV.CONF HOST:PORT...: Runs in a mount namespace of its own.
try_links_here() {
    local link count=0
    mount -n -t tmpfs tmpfs /etc && printf '%s\n' "$1" >/etc/hosts && printf '%s\n' "$2" >/etc/resolv.conf || return
    echo 'hosts: files dns' >/etc/nsswitch.conf
    [ ! -d /var/run/nscd ] || mount -n -t tmpfs tmpfs /var/run/nscd || return
    for link in "${@:3}"; do
        { try_link "${link%:*}" "${link##*:}" && say link yes "$link" || say link no "$link"; } &
        ((++count % 16)) || wait
    done
    wait
}

try_links() (
    # In the node's own network, an old address is translated only for the sockets of the container's unit.
    group=$(sed -n 's/^0:://p' "/proc/$pid/cgroup")
    if [[ $group == */container-*.service && /proc/$pid/ns/net -ef /proc/self/ns/net ]]; then
        echo $BASHPID >"/sys/fs/cgroup$group/cgroup.procs" || return
    fi
    locate /etc/hosts && hosts=$(timeout 5 head -c 100000 "$place")
    locate /etc/resolv.conf && servers=$(timeout 5 head -c 10000 "$place")
    nsenter --target "$pid" --net unshare --mount --propagation private \
        bash -c "$(declare -f say try_link try_links_here); try_links_here \"\$@\"" - "$hosts" "$servers" "$@"
)

leave() { [ -d "$root/" ] && say complete || say unknown it has ended meanwhile; }
"""
TICKS_PER_S = 100
START_FIELD = 19
"""This is the place of `starttime` among the fields of /proc/PID/stat that follow the program's name."""
Records = Mapping[str, Sequence[str]]


@frozen_dataclass
class Search:
    """Says what to look for in one container."""

    mounts: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The files to look up in each mount besides the sample, since each file system lists in its own order."""
    links: tuple[Endpoint, ...] = ()
    digested: tuple[str, ...] = ()
    """The mounts in which the content of files is compared."""


class LookInside(UploadRequest[dict[str, InsideView | Unknown | None]]):
    """Look into the containers of a node."""

    searches: Mapping[str, Search]

    def command(self) -> str:
        return RUN_INPUT

    def pieces(self) -> Iterable[bytes]:
        return [build_observation_script("podman", self.searches)]

    def read(self, reply: Reply) -> dict[str, InsideView | Unknown | None]:
        """Parse the reply into what each container sees; None stands for a container without a process."""
        reply.check()
        return parse_inside_views(reply.lines, self.searches)


def build_observation_script(engine: str, searches: Mapping[str, Search]) -> bytes:
    """Return the Bash script that reports the sockets, mounts and links of containers, as input for `RUN_INPUT`.

    `engine` is `docker` or `podman`, and the keys of `searches` are names or IDs that it knows.
    """
    lines = [SHELL_FUNCTIONS, f"export SAMPLE_FILES={SAMPLE_FILES} SET_ASIDE={EXPORT_PREFIX}", "{ :"]
    for container, search in searches.items():
        lines += [f"if {shlex.join(['enter', engine, container])}; then", "list_sockets"]
        lines += [shlex.join(["list_mount", path, *files]) for path, files in search.mounts.items()]
        lines += [shlex.join(["list_digests", path]) for path in search.digested]
        if search.links:
            lines.append(shlex.join(["try_links", *(f"{link.host}:{link.port}" for link in search.links)]))
        lines.append("leave; fi")
    lines.append(f"}} 2>/dev/null | gzip -1 | base64 -w 4000 | sed 's/^/{OUTPUT_PREFIX}/'")
    return "\n".join(lines).encode(errors="surrogateescape")


def parse_inside_views(lines: Sequence[str], searches: Mapping[str, Search]) -> dict[str, InsideView | Unknown | None]:
    """Parse the observation script's output into what each container sees.

    A container without a process has None. If the output is damaged, all are `Unknown`.
    """
    try:
        packed = base64.b64decode(
            "".join(line.removeprefix(OUTPUT_PREFIX) for line in lines if line.startswith(OUTPUT_PREFIX))
        )
        records = zlib.decompress(packed, zlib.MAX_WBITS | 16).decode(errors="surrogateescape").split("\0")
        sections = _split_sections(records, "container")
        return {container: _read_container(sections[container], search) for container, search in searches.items()}
    except (ValueError, LookupError, zlib.error):
        return dict.fromkeys(searches, Unknown("the machine's response could not be parsed"))


def _split_sections(records: Iterable[str], heading: str) -> dict[str, list[str]]:
    """Split the records at each `HEADING NAME` record, and return those that follow it by NAME."""
    sections: dict[str, list[str]] = {}
    section: list[str] = []
    for record in records:
        kind, _, name = record.partition(" ")
        if kind == heading:
            section = sections.setdefault(name, [])
        else:
            section.append(record)
    return sections


def _group_by_kind(records: Iterable[str]) -> Records:
    """Group the records by their first word, which is removed. A kind that does not occur gives an empty list."""
    groups = defaultdict(list)
    for record in records:
        kind, _, text = record.partition(" ")
        groups[kind].append(text)
    return groups


def _read_container(section: Sequence[str], search: Search) -> InsideView | Unknown | None:
    """Parse one container's records into its age, mounts, listening ports, links and connections.

    Returns None if it has no process, and `Unknown` if the script could not look into it.
    """
    records = _group_by_kind(section)
    if records["ended"]:
        return None
    if not records["complete"]:
        return Unknown(" ".join(records["unknown"][0].split()))
    uptime_s, _idle_s, now_s, *process = records["clock"][0].split()
    age_s = float(uptime_s) - int(process[START_FIELD]) / TICKS_PER_S
    mounts = _split_sections(section, "mount")
    link_states = {text.partition(" ")[2]: text.startswith("yes ") for text in records["link"]}
    sockets = list(_read_sockets(records))
    listening = {(port, protocol) for protocol, port, remote in sockets if not remote.port}
    return InsideView(
        age_s,
        {path: _read_mount(_group_by_kind(mounts[path]), float(now_s) - age_s) for path in search.mounts},
        frozenset(listening),
        {
            link: link_states.get(f"{link.host}:{link.port}", Unknown("its network cannot be entered"))
            for link in search.links
        },
        frozenset(remote for protocol, port, remote in sockets if protocol == "tcp" and (port, protocol) not in listening),
        {path: digest for digest, _, path in (text.partition("  .") for text in records["digest"])},
    )


def _read_mount(records: Records, started_s: float) -> MountView | Unknown:
    """Parse one mount's records into its kind and its sampled files, or return `Unknown` if it could not be listed.

    Files from before `started_s`, the container's start, are marked as inherited.
    """
    if not records["listed"] or (records["partial"] and not records["file"]):
        return Unknown("root cannot list it, or the listing timed out")
    files = {}
    for text in records["file"]:
        size, modified_s, born_s, path = text.split(" ", 3)
        known_since_s = min(float(born_s) or started_s, int(modified_s) + 1)  # not every file system notes a birth
        files[path.removeprefix(records["place"][0])] = FileView(int(size), int(modified_s), known_since_s < started_s)
    return MountView(records["kind"][0], bool(records["read-only"]), "tmpfs" in records["system"], files)


def _read_sockets(records: Records) -> Iterator[tuple[str, int, Endpoint]]:
    """Yield (protocol, local port, remote end) for each socket of the container that is not on the loopback.

    A network may be shared, so only the container's own sockets count.
    """
    owned_sockets = set(records["owns"])
    for protocol, _slot, local, remote, *fields in map(str.split, records["socket"]):
        endpoint = _read_endpoint(local)
        if f"socket:[{fields[6]}]" in owned_sockets and not ipaddress.ip_address(endpoint.host).is_loopback:
            yield protocol, endpoint.port, _read_endpoint(remote)


def _read_endpoint(text: str) -> Endpoint:
    """Parse a hexadecimal `ADDRESS:PORT` as in /proc/net/tcp, whose address consists of little-endian 32-bit words."""
    digits, _, port = text.partition(":")
    groups = (bytes.fromhex(digits[start : start + 8])[::-1] for start in range(0, len(digits), 8))
    address = ipaddress.ip_address(b"".join(groups))
    return Endpoint(str(getattr(address, "ipv4_mapped", None) or address), int(port, 16))
