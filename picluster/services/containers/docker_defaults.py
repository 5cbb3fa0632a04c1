"""What Docker gives every container unasked, as options of Podman. `picluster.apps.compose.differences` has what stays
different."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.model.containers import Container
from picluster.services.containers.container_mounts import option_values

CAPABILITIES = ("NET_RAW", "AUDIT_WRITE")
"""Docker also grants MKNOD. But nothing filters devices here, so root in a container could open the card with it."""
SYSCTLS = {"net.ipv4.ip_unprivileged_port_start": "0", "net.ipv4.ping_group_range": "0 2147483647"}
PLACE = "/usr/local/share/picluster-docker"
MARK, SETTINGS = f"{PLACE}/dockerenv", f"{PLACE}/containers.conf"
FILES = {MARK: "", SETTINGS: '[containers]\nbase_hosts_file = "none"\nhost_containers_internal_ip = "none"\n'}
"""Otherwise the node's own name would be 127.0.1.1 in each container. Podman 4.3 does not read the settings."""
OF_ANOTHER = ("--network", "--net", "--userns", "--uidmap")


def unit_settings(container: Container) -> Iterator[str]:
    yield "OOMPolicy=continue"  # the kernel ends one process, and systemd would end all others
    if not container.host_network:
        yield f"Environment=CONTAINERS_CONF_OVERRIDE={SETTINGS}"


def with_defaults(container: Container, options: Sequence[str]) -> tuple[str, ...]:
    """The app's own options come last, and win."""
    dropped = {
        name.upper().removeprefix("CAP_") for some in option_values(options, "--cap-drop") for name in some.split(",")
    }
    found = [f"--cap-add={name}" for name in CAPABILITIES if not dropped & {name, "ALL"} and "--privileged" not in options]
    if not (container.host_network or container.network_of or option_values(options, *OF_ANOTHER)):
        own = {setting.partition("=")[0] for setting in option_values(options, "--sysctl")}
        found += [f"--sysctl={name}={value}" for name, value in SYSCTLS.items() if name not in own]
    if not option_values(options, "--shm-size", "--ipc"):
        found.append("--shm-size=64m")
    if not any(mount.target == "/.dockerenv" for mount in container.mounts):
        found.append(f"--volume={MARK}:/.dockerenv:ro")
    unset = ("container", *(() if "--tty" in options else ("TERM",)))
    found += [f"--unsetenv={name}" for name in unset if name not in dict(container.environment)]
    return (*found, *map(_as_with_docker, options))


def _as_with_docker(option: str) -> str:
    """A tmpfs is empty, and runs no programs. Podman knows no owner for it but the container's user."""
    if not option.startswith("--tmpfs="):
        return option
    place, _, text = option.partition(":")
    words = [word for word in text.split(",") if word]
    kept = [word for word in words if not word.startswith(("uid=", "gid="))]
    kept += ["U"] * any(word not in (*kept, "uid=0", "gid=0") for word in words)
    kept += [f"no{word}" for word in ("exec", "tmpcopyup") if not {word, f"no{word}"} & {*words}]
    return f"{place}:{','.join(kept)}"
