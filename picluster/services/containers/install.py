"""What a node needs for a service in a container: Podman, the image, directories for its data, and a systemd unit.

Debian 12 has no Quadlet, so the unit is written here, the same for all releases. All processes of the container are in the
control group of its unit (`--cgroups=disabled`): whoever ends the unit ends them, whatever has become of Podman.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from picluster.core.model.containers import IMAGES, SECRET_WORD, WORDS_FILE, Container, health_file, mount_units, unit_of
from picluster.core.model.service_notes import end_note, note_path, seed_note
from picluster.core.model.services import STOP_S, Run, Service
from picluster.provision import steps
from picluster.provision.facts import Facts, Question
from picluster.provision.node_context import NodeImage
from picluster.provision.plan import Change
from picluster.provision.resources import HEADING
from picluster.provision.restarts import Effect
from picluster.services.containers import docker_defaults
from picluster.services.containers.inventory import IMAGE_CHECK
from picluster.services.containers.limits import build_limit_settings
from picluster.services.containers.podman_command import PODMAN, build_run_command
from picluster.services.install.container_firewall import CLOSE_UNPUBLISHED, door_rules

PACKAGES = ("podman", "crun", "netavark", "iptables", "nftables")
"""Without the packages that Debian recommends: builders, and what users other than root need. Netavark calls iptables on
Debian 12, and nft on 13."""
INIT = "catatonit"
"""Podman runs it for `--init`."""
UNKNOWN = NodeImage("", "", b"", "", ())
"""Stands for an image that has not been looked up yet, in questions to the node."""
PLAIN_WORD = re.compile(r"[A-Za-z0-9_@+=:,./-]+")
STOPPED = "129 130 141 143"
"""The exit codes of a program that SIGHUP, SIGINT, SIGPIPE or SIGTERM has ended. For units without a container systemd
counts these signals as success (man 5 systemd.service, SuccessExitStatus=)."""
STOPPING_S = 2
"""Podman stops the container so long before systemd kills the unit."""
DOCKER_STOP_S = 10
"""The time of an app's container with the usual `stop_s`. The rest is for Podman and the volumes, on a busy Pi."""
SHELL = ("/bin/sh", "-c")
ONESHOT = '"$@" && systemd-notify --ready && exec sleep infinity'
"""The unit stays active after the work is done, with a process: so it is stopped or killed with its address like any other,
and runs again at the next start."""
PROCESS = "import json, sys; print(json.dumps(json.load(sys.stdin)['process'] | dict(args=sys.argv[1:], terminal=False)))"
"""From the container's config.json: a process with its user, variables and folder (OCI runtime specification)."""
PREPARE = (
    """bundle=$(tr '\\0' '\\n' <"/proc/$MAINPID/cmdline" | sed -n '/^-b$/{n;p;q}'); id=${bundle%/*}; """
    f'process=$(/usr/bin/python3 -I -S -c "{PROCESS}" "$@" <"$bundle/config.json"); '
    'inside() { printf %s "$process" | timeout -k 1 "$1" crun exec --process=/dev/stdin "${id##*/}" 2>&1; }; '
)
"""Defines `inside SECONDS`, which runs the arguments in the container. The unit's main process is conmon, whose option -b
names the container's folder. `podman exec` would take as long as a start, and write its database to the card each time."""
UNTIL_READY = (
    f"socket=$NOTIFY_SOCKET more=$1 wrote=; shift; unset NOTIFY_SOCKET; {PREPARE}"
    "until said=$(inside 60); do "
    'kill -0 "$MAINPID" 2>/dev/null || exit 1; '
    '[ "$said" = "${before-.}" ] || echo "not ready yet: $said"; before=$said; '
    'read first rest <"/proc/$MAINPID/task/$MAINPID/children"; earlier=$wrote; '
    "wrote=$(grep -hs '^write_bytes: [1-9]' \"/proc/$first/root/proc/\"[0-9]*/io); "
    '[ "$wrote" = "$earlier" ] || [ "${turn-0}" -gt 470 ] || '
    'NOTIFY_SOCKET=$socket systemd-notify "EXTEND_TIMEOUT_USEC=${more}000000"; '
    "sleep $(((turn += 1) < 120 ? 1 : 10)); "
    "done"
)
"""Whenever its processes have written to a disk (man 5 proc), it gets its `start_s` anew, for about an hour."""
WATCH_HEALTH = (
    "unset NOTIFY_SOCKET; file=$1 every=$2 most=$3 pause=1; shift 3; "
    'echo "its health check has not run yet" >"$file"; chmod 644 "$file"; '
    f"{PREPARE}while :; do "
    'if said=$(inside "$most"); '
    'then : >"$file"; pause=$every before=; '
    'else echo "its health check ends with code $?" >"$file"; '
    '[ ".$said" = "${before-}" ] || echo "not healthy: $said"; before=.$said; fi; '
    'sleep "$pause"; '
    "done </dev/null &"
)
"""The loop stays in the unit's control group, and ends with it. Every user may read the file, so the command's output
goes to the journal only."""
UNTIL_FREE = (
    "for turn in $(seq 120); do "
    'grep -q " 00000000:$(printf %04X "$0") 00000000:0000 0A " /proc/net/tcp || exit 0; '
    '[ "$turn" != 1 ] || echo "waiting for port $0, which another program has at all addresses"; sleep 1; '
    "done"
)
"""The `up` that brings a container with such a port also makes the front door leave it, but a little later."""
DOOR_PORTS = ("80", "443")
IS_MOUNTED = (
    'for path; do case $(cd "$path" && findmnt --noheadings --raw --output=FSTYPE,TARGET --target . | tail -n 1) in '
    '""|*" /"|"autofs "*|"tmpfs "*) '
    'echo "$path is missing, or not on a mounted share or disk. Mount it on this node, in /etc/fstab"; exit 1; esac; done'
)
"""Without its share, the folder would be an empty one on the card."""
BESIDE_DOCKER = (
    "exec 2>/dev/null; iptables -w 2 -C DOCKER-USER -o podman+ -j ACCEPT || { iptables -w 2 -N DOCKER-USER; "
    "for way in -i -o; do iptables -w 2 -I DOCKER-USER $way podman+ -j ACCEPT; done; }"
)
"""Docker drops all forwarded packets but its own and those that this chain accepts. Without Docker nothing uses the chain,
and a Docker that starts later keeps it."""
PLANT = '[ ! -e "$3" ] || exec /opt/picluster/bin/python3 -I -m picluster.services.system.seeds "$0" "$@"'
REMOVE = f'{PODMAN} rm --force --ignore --time=0 "$0"'
MARK = '/run/picluster-container."$0"'
AFTER_A_KILL = f"[ ! -e {MARK} ] || {REMOVE} 2>/dev/null || {REMOVE}; : >{MARK}"
"""A unit that is killed when its lease ends cannot remove its container, which Podman still takes for running. Its first
attempt to remove it, also by `--replace`, fails and corrects that."""
AFTER_A_STOP = f"{REMOVE} && rm -f {MARK}"
STOP = f'[ -z "$MAINPID" ] || echo stopped >{MARK}; exec {PODMAN} stop --ignore --time="$1" "$0" >/dev/null'
EXIT_CODE = '{{if eq .State.Status "exited" "stopped"}}{{.State.ExitCode}}{{end}}'
NOTE_END = (
    f"[ ! -e {MARK} ] || [ -s {MARK} ] || {{ code=$({PODMAN} container inspect --format='{EXIT_CODE}' \"$0\") && "
    '[ -n "$code" ] && mkdir -p "${1%/*}" && echo "$INVOCATION_ID $code" >"$1"; }'
)
"""For the executor, unless it was asked to stop. systemd misses the code of a container that ends at once, and forgets
units that have ended well."""


def unit_path(service: Service) -> str:
    return f"/etc/systemd/system/{service.unit}"


def image_marker(service: str) -> str:
    """A file that exists on a node as long as it has the image of the service; its content is the image's manifest."""
    return f"{IMAGES}/{service}/manifest"


@dataclass(frozen=True, slots=True)
class ContainerImage:
    """The image of a service, in Podman's store."""

    part: str
    service: str
    image: NodeImage

    @property
    def question(self) -> Question:
        return Question(secrets=(image_marker(self.service),))

    @property
    def mark(self) -> str:
        return f"{self.service} {self.image.digest}"

    def changes(self, facts: Facts) -> Iterator[Change]:
        file = facts.files.get(image_marker(self.service))
        if file is not None and file.digest == self.image.digest:
            return
        image = self.image
        size = sum(part.size for part in image.parts if part.digest not in facts.blobs) // 1_000_000
        reason = f"{'missing' if file is None else 'another version'}, {size} MB"
        step = steps.LoadImage(self.service, image.reference, image.number, image.manifest, image.parts)
        yield Change(self.part, image.reference, reason, (step,))


def old_images(part: str, images: Sequence[ContainerImage], facts: Facts) -> Iterator[Effect]:
    """Removes earlier versions, once no container uses them any more."""
    if any(image_marker(image.service) in facts.files for image in images):
        yield Effect(part, "old images", "are no longer needed", "images", tuple(images), (steps.RemoveImages(),))


@dataclass(frozen=True, slots=True)
class DataDirectory:
    """A directory for data. Its owner and content belong to the service, also after `reset`. A package that is installed
    before may bring it."""

    part: str
    path: str

    @property
    def question(self) -> Question:
        return Question(folders=(self.path,))

    def changes(self, facts: Facts) -> Iterator[Change]:
        if self.path not in facts.files:
            yield Change(self.part, self.path, "missing", (steps.MakeDirectory(self.path, as_it_is=True),))


def packages_of(container: Container) -> tuple[str, ...]:
    return (*PACKAGES, INIT) if container.has_init else PACKAGES


def unit_text(
    service: Service,
    container: Container,
    number: str,
    declared: Sequence[str] = (),
    health: Sequence[str] = (),
    log: str = "",
) -> str:
    """The unit that runs the container. `number` is the ID of its image, which declares volumes at the paths `declared`, and
    has the health check `health`. `log` is a file that takes its output in place of the journal."""
    run = build_run_command(service, container, number, declared, log)
    ready = health if container.ready == IMAGE_CHECK else container.ready
    everywhere = service.run is Run.EVERYWHERE
    lines = [
        "[Unit]",
        f"Description={service.name} ({container.image})",
        # Podman copies resolv.conf only at the start. Services that run once start on a node that holds an address.
        *(["Wants=network-online.target", "After=network-online.target"] if everywhere else []),
        *(f"{key}={unit_of(container.network_of)}" for key in ("BindsTo", "After") if container.network_of),
        *(f"After={unit_of(name)}" for name in service.after if service.app and name != container.network_of),
        *(["StartLimitIntervalSec=0"] if service.restart else []),
        *(f"{key}={' '.join(mount_units(container.shares))}" for key in ("Wants", "After") if container.shares),
        "",
        "[Service]",
        "Type=notify",
        "NotifyAccess=all",
        "Environment=PODMAN_SYSTEMD_UNIT=%n",
        *(f"EnvironmentFile={mount.source}" for mount in container.mounts if mount.target == WORDS_FILE),
        *([] if container.host_network else [f"ExecStartPre=-{_line(*SHELL, BESIDE_DOCKER)}"]),
        *([f"ExecStartPre={_line(*SHELL, IS_MOUNTED, service.name, *container.shares)}"] if container.shares else []),
        *([] if container.host_network else [f"ExecStartPre=-{_line(*SHELL, CLOSE_UNPUBLISHED)}"]),
        *(
            f"ExecStartPre=-{_line(*SHELL, UNTIL_FREE, str(port))}"
            for port in service.ports
            if port.at and str(port) in DOOR_PORTS
        ),
        *_door_lines(service, container),
        *_seed_lines(service),
        f"ExecStartPre=-{_line(*SHELL, AFTER_A_KILL, service.name)}",
        f"ExecStart={_line(*((*SHELL, ONESHOT, service.name) if container.oneshot else ()), *run)}",
        *([f"ExecStartPost={_line(*SHELL, UNTIL_READY, service.name, str(service.start_s), *ready)}"] if ready else []),
        *_health_lines(service, health if container.health == IMAGE_CHECK else container.health),
        *_ending_lines(service, container),
        f"TimeoutStartSec={start_limit(service)}",
        f"TimeoutStopSec={service.stop_s}",
        f"SuccessExitStatus={STOPPED}",
        *dict.fromkeys(
            (
                *build_limit_settings(container.limits),
                *(docker_defaults.unit_settings(container) if container.like_docker else ()),
            )
        ),
        *(["", "[Install]", "WantedBy=multi-user.target"] if everywhere else []),
    ]
    return HEADING + "".join(f"{line}\n" for line in lines)


def start_limit(service: Service) -> str:
    """As under Docker, nothing ends the start of an app: a database takes a folder that is half made for a finished one."""
    return "infinity" if service.container and service.container.like_docker else str(service.start_s)


def _door_lines(service: Service, container: Container) -> Iterator[str]:
    """The rules stay after a stop, while Podman may still forward."""
    if ports := [port for port in service.ports if port.number in container.door_ports]:
        yield f"ExecStartPre={_line('/usr/sbin/nft', door_rules(service.name, ports, container.door))}"


def _seed_lines(service: Service) -> Iterator[str]:
    tops, note = {volume.name: volume.path for volume in service.volumes}, note_path(seed_note(service.name))
    for seed in service.seeds:
        yield f"ExecStartPre={_line(*SHELL, PLANT, note, tops[seed.volume], seed.path, seed.archive)}"


def _ending_lines(service: Service, container: Container) -> Iterator[str]:
    stop_s = str(
        DOCKER_STOP_S if container.like_docker and service.stop_s == STOP_S else max(1, service.stop_s - STOPPING_S)
    )
    if service.restart:
        yield f"ExecStop={_line(*SHELL, STOP, service.name, stop_s)}"
        yield f"ExecStopPost=-{_line(*SHELL, NOTE_END, service.name, note_path(end_note(service.name)))}"
    else:
        yield f"ExecStop={PODMAN} stop --ignore --time={stop_s} {service.name}"
    quietly = "exec >/dev/null; " if service.restart else ""  # Podman prints the name of a container that is still there
    yield f"ExecStopPost=-{_line(*SHELL, quietly + AFTER_A_STOP, service.name)}"
    yield f"Restart={'no' if container.oneshot or service.restart else 'always'}"


def _health_lines(service: Service, command: Sequence[str]) -> Iterator[str]:
    if service.check and service.container and service.container.health:
        file, times = health_file(service.name), (str(service.check.every_s), str(service.check.timeout_s))
        watch = (*SHELL, WATCH_HEALTH, service.name, file, *times, *command) if command else ("/usr/bin/touch", file)
        yield f"ExecStartPost={_line(*watch)}"
        yield f"ExecStopPost=-{_line('/bin/rm', '-f', file)}"


def _line(*words: str) -> str:
    """A command line for systemd, which replaces percent signs and variables, and removes quotes (man 5 systemd.service)."""
    return " ".join(map(_quoted, words))


def _quoted(word: str) -> str:
    if SECRET_WORD.fullmatch(word):
        return word
    word = word.replace("%", "%%").replace("$", "$$")
    if PLAIN_WORD.fullmatch(word):
        return word
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n").replace("\t", "\\t")
    return f'"{escaped}"'
