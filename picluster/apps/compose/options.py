"""Keys of a compose file for which `podman run` has an option of the same meaning (docs.podman.io, podman-run)."""

from __future__ import annotations

import re

from picluster.apps.compose.differences import Difference
from picluster.apps.compose.draft import Keys, Stack
from picluster.apps.compose.section import Section
from picluster.inventory.apps import Weight
from picluster.services.containers.limits import megabytes
from picluster.services.containers.name_server import ADDRESS, GATEWAY

TEXTS = {
    "hostname": "hostname",
    "user": "user",
    "working_dir": "workdir",
    "ipc": "ipc",
    "uts": "uts",
    "userns_mode": "userns",
    "stop_signal": "stop-signal",
    "mac_address": "mac-address",
    "oom_score_adj": "oom-score-adj",
}
LISTS = {
    "cap_add": "cap-add",
    "cap_drop": "cap-drop",
    "dns": "dns",
    "dns_search": "dns-search",
    "dns_opt": "dns-option",
    "group_add": "group-add",
    "tmpfs": "tmpfs",
}
PAIRS = {"sysctls": "sysctl", "labels": "label", "annotations": "annotation"}
FLAGS = {"privileged": "privileged", "init": "init", "read_only": "read-only", "tty": "tty", "stdin_open": "interactive"}
DOCKER_GATEWAY = "172.17.0.1"
PI = re.compile(r"linux/(?:arm.*|aarch64)")
OTHER_CONTAINER = re.compile(r"(?:service|container):.*")


def read_options(section: Section, keys: Keys, stack: Stack) -> None:
    for key, option in TEXTS.items():
        if value := section.text(key):
            if OTHER_CONTAINER.fullmatch(value):
                stack.notes.leave(section.at(key), "containers do not share this here", "Look whether it works without")
            else:
                _add(section, key, keys, f"{option}={value}")
    for key, option in LISTS.items():
        for value in section.texts(key):
            if (key, value) != ("dns", ADDRESS):  # Docker's own, which would forward to itself here
                _add(section, key, keys, f"{option}={value}")
    for key, option in PAIRS.items():
        for name, named in section.pairs(key).items():
            _add(section, key, keys, f"{option}={name}" if named is None else f"{option}={name}={named}")
    for key, option in FLAGS.items():
        if section.flag(key):
            keys.options.append(f"--{option}")
    _note_differences(section, stack)
    _read_hosts(section, keys)
    _read_security(section, keys, stack)
    _read_limits(section, keys)
    platform = section.text("platform")
    if platform and not PI.fullmatch(platform):
        stack.notes.leave(
            section.at("platform"), f"a Pi cannot run {platform}", "Use an image for linux/arm64", Weight.DOUBTFUL
        )


def _note_differences(section: Section, stack: Stack) -> None:
    if section.flag("read_only") and stack.target.is_app:
        stack.notes.differ(section.at("read_only"), Difference.WRITABLE_TMP)
    if any(re.search(r"[:,][ug]id=[1-9]", text) for text in section.texts("tmpfs")) and stack.target.is_app:
        stack.notes.differ(section.at("tmpfs"), Difference.TMPFS_OWNER)
    elif any(re.search(r"[:,][ug]id=", text) for text in section.texts("tmpfs")) and not stack.target.is_app:
        stack.notes.change(
            section.at("tmpfs"), "Podman 4.3 knows no uid and gid for a tmpfs", "Write U instead in its options"
        )


def _add(section: Section, key: str, keys: Keys, option: str) -> None:
    if option.isprintable():
        keys.options.append(f"--{option}")
    else:
        section.notes.leave(section.at(key), "its value has several lines", "Look whether the service works without")


def _read_hosts(section: Section, keys: Keys) -> None:
    for name, address in section.pairs("extra_hosts", "=:").items():
        plain = (address or "").strip().strip("[]")
        if plain in ("host-gateway", DOCKER_GATEWAY):
            plain = "127.0.0.1" if keys.host_network else GATEWAY
        _add(section, "extra_hosts", keys, f"add-host={name}:{plain}")


def _read_security(section: Section, keys: Keys, stack: Stack) -> None:
    """Podman 4.3 wants an equals sign where Docker takes a colon as well."""
    for text in section.texts("security_opt"):
        name, value = [*re.split("[=:]", text, maxsplit=1), ""][:2]
        if name == "no-new-privileges":
            if value != "false":
                keys.options.append("--security-opt=no-new-privileges")
        elif name == "systempaths":
            keys.options.append("--security-opt=unmask=ALL")
        elif name == "seccomp" and value != "unconfined":
            problem = "the profile is a file of another machine"
            stack.notes.leave(
                section.at("security_opt"), problem, f"Copy it to the node, and add --security-opt={name}=FILE"
            )
        else:
            _add(section, "security_opt", keys, f"security-opt={name}={value}")


def _read_limits(section: Section, keys: Keys) -> None:
    if size := section.text("shm_size"):
        if (found := megabytes(size)) is None:
            section.notes.mistake(section.at("shm_size"), "this is not a size", 'Write "128m"')
        else:
            keys.options.append(f"--shm-size={found}m")
    for name, limit in section.named("ulimits").items():
        soft, hard = (limit, limit) if isinstance(limit, str) else (limit.text("soft"), limit.text("hard"))
        keys.options.append(f"--ulimit={name}={soft or hard}:{hard or soft}")
