"""Words of a container's `options` and commands that Podman would refuse or misread."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from picluster.core.model.containers import Container
from picluster.inventory.value_reader import nearest, quoted
from picluster.services.containers.container_mounts import option_values
from picluster.services.containers.limits import limits_of

KNOWN = """
    add-host annotation arch attach authfile blkio-weight blkio-weight-device cap-add cap-drop cgroup-conf cgroup-manager
    cgroup-parent cgroupns cgroups chrootdirs cidfile config conmon conmon-pidfile connection cpu-period cpu-quota
    cpu-rt-period cpu-rt-runtime cpu-shares cpus cpuset-cpus cpuset-mems decryption-key detach detach-keys device
    device-cgroup-rule device-read-bps device-read-iops device-write-bps device-write-iops disable-content-trust dns dns-opt
    dns-option dns-search entrypoint env env-file env-host env-merge events-backend expose gidmap gpus group-add group-entry
    health-cmd health-interval health-log-destination health-max-log-count health-max-log-size health-on-failure
    health-retries health-start-period health-startup-cmd health-startup-interval health-startup-retries
    health-startup-success health-startup-timeout health-timeout healthcheck-command healthcheck-interval
    healthcheck-retries healthcheck-start-period healthcheck-timeout hooks-dir hostname hosts-file hostuser http-proxy
    identity image-volume imagestore init init-path interactive ip ip6 ipc label label-file link-local-ip log-driver
    log-level log-opt mac-address memory memory-reservation memory-swap memory-swappiness module mount name namespace net
    network network-alias network-cmd-path network-config-dir no-healthcheck no-hostname no-hosts noout oom-kill-disable
    oom-score-adj os out passwd passwd-entry personality pid pidfile pids-limit platform pod pod-id-file preserve-fd
    preserve-fds privileged publish publish-all pull quiet rdt-class read-only read-only-tmpfs remote replace requires
    restart retry retry-delay rm rmi root rootfs runroot runtime runtime-flag sdnotify seccomp-policy secret security-opt
    shm-size shm-size-systemd sig-proxy ssh stop-signal stop-timeout storage-driver storage-opt subgidname subuidname sysctl
    syslog systemd timeout tls-verify tmpdir tmpfs transient-store tty tz uidmap ulimit umask unsetenv unsetenv-all url user
    userns uts variant volume volumepath volumes-from workdir
""".split()  # noqa: SIM905
"""Of Podman 4.3 or 5.4 (man 1 podman, man 1 podman-run)."""
FLAGS = (
    "--detach",
    "--init",
    "--interactive",
    "--no-hosts",
    "--privileged",
    "--read-only",
    "--rm",
    "--tty",
    "-d",
    "-i",
    "-t",
)
"""Common options without a value."""
CONFLICTS = {
    "--restart": ("picluster restarts the container itself", "Delete it"),
    "--name": ("the container has the name of its service", "Delete it"),
    "--pod": ("picluster makes no pods", 'Write network = "container:SERVICE"'),
    "--link": ("Podman has no links", "Use --ip and --add-host"),
}

Doubt = tuple[str, str, str]
"""The key, what is wrong, and what to do."""


def doubts_of(container: Container) -> Iterator[Doubt]:
    yield from (("options", *doubt) for doubt in (*_of_names(container.options), *_of_values(container.options)))
    has_line = len(container.command) == 1 and re.match(r"[\w/.-]+ +-", container.command[0])
    is_misread = has_line and not option_values(container.options, "--entrypoint")
    commands = (
        ("command", container.command if is_misread else ()),
        ("ready", container.ready),
        ("check", container.health),
    )
    for key, words in commands:
        if len(words) == 1 and " " in words[0]:
            yield key, f"no program has the name {quoted(words[0])}", "Write each word in its own quotes"


def _of_names(options: Sequence[str]) -> Iterator[tuple[str, str]]:
    for before, word in zip(("--rm", *options), options, strict=False):
        name = word.partition("=")[0]
        if before.startswith("-") and before not in FLAGS and not re.search("[= ]", before) and not word.startswith("--"):
            continue  # the value of the option before it
        if match := re.fullmatch(r"(--?[a-z-]+) +(.*)", word):
            yield f"Podman gets {quoted(word)} as one word", f"Write {quoted(f'{match[1]}={match[2]}')}"
        elif name in CONFLICTS:
            wrong, fix = CONFLICTS[name]
            yield f"{name} does not work, since {wrong}", fix
        elif name.startswith("--") and name[2:] not in KNOWN:
            near = nearest(name[2:], KNOWN)
            yield f"Podman has no option {quoted(name)}", f"Perhaps you mean --{near}" if near else "See man podman-run"
        elif not word.startswith("-") and not word.startswith("${PICLUSTER_WORD_"):
            yield f"Podman would take {quoted(word)} for the image", "Move it to command, or write --OPTION=VALUE"


def _of_values(options: Sequence[str]) -> Iterator[tuple[str, str]]:
    for name in limits_of(options).ignored:
        fix = "Limits that work look like --memory=512m, --cpus=1.5 and --pids-limit=200"
        yield f"{quoted(name)} has no effect, or its value is not valid", fix
    for value in option_values(options, "--memory", "-m"):
        if value.isdecimal() and 0 < len(value.lstrip("0")) < 7:
            yield f"a memory limit without a unit means {value} bytes", f"Write --memory={value}m"
    if "host" in option_values(options, "--pid"):
        yield "Podman refuses --pid=host for a container in the control group of its unit", "Delete it"
