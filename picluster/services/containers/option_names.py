"""The names of the options of `podman run`."""

KNOWN_OPTIONS = """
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
"""The options that Podman 4.3 or 5.4 has (man 1 podman, man 1 podman-run)."""
SWITCHES = """
    --detach --disable-content-trust --env-host --http-proxy --init --interactive --no-healthcheck --no-hostname --no-hosts
    --noout --oom-kill-disable --passwd --privileged --publish-all --quiet --read-only --read-only-tmpfs --remote --replace
    --rm --rmi --rootfs --sig-proxy --syslog --tls-verify --transient-store --tty --unsetenv-all
""".split()  # noqa: SIM905
"""These options do not take the next word as their value."""
ALIASES = {
    "-a": "--attach",
    "-c": "--cpu-shares",
    "-d": "--detach",
    "-e": "--env",
    "-h": "--hostname",
    "-i": "--interactive",
    "-l": "--label",
    "-m": "--memory",
    "-p": "--publish",
    "-P": "--publish-all",
    "-q": "--quiet",
    "-t": "--tty",
    "-u": "--user",
    "-v": "--volume",
    "-w": "--workdir",
    "--net": "--network",
    "--dns-opt": "--dns-option",
}
