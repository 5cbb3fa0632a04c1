"""Keys of a Compose file for which a container has a field of the same meaning."""

from __future__ import annotations

import re
from collections.abc import Iterator

from picluster.apps.compose.differences import Difference
from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.compose.section import Section
from picluster.core.frozen import replace
from picluster.core.model.containers import (
    Container,
    Host,
    Namespaces,
    Ulimit,
)
from picluster.inventory.apps import Weight
from picluster.inventory.images.builds import is_built_image
from picluster.runtime.places import GATEWAY, NAME_SERVER
from picluster.services.containers.inventory import expand_image_reference
from picluster.services.containers.limits import parse_megabytes
from picluster.services.containers.option_reader import parse_tmpfs

DOCKER_GATEWAY = "172.17.0.1"
ARM_PLATFORM = re.compile(r"linux/(?:arm.*|aarch64)")
OTHER_CONTAINER = re.compile(r"(?:service|container):.*")


def read_options(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Copy the Compose keys that have a direct counterpart, such as `user`, `labels`, `cap_add` and `dns`, into the draft.

    Differences from Docker, and a `platform` that a Pi cannot run, get a note.
    """
    labels = _read_pairs(section, "labels")
    annotations = _read_pairs(section, "annotations")
    bare_labels = tuple(name for name, value in (labels | annotations).items() if value is None)
    draft.spelling = replace(draft.spelling, bare_labels=bare_labels, tmpfs_volumes=len(draft.container.tmpfs))
    draft.container = replace(
        draft.container,
        user=_read_text(section, "user"),
        groups=_read_texts(section, "group_add"),
        working_directory=_read_text(section, "working_dir"),
        stop_signal=_read_text(section, "stop_signal"),
        has_init=section.read_flag("init"),
        has_terminal=section.read_flag("tty"),
        keeps_input_open=section.read_flag("stdin_open"),
        labels=_convert_to_text_pairs(labels),
        annotations=_convert_to_text_pairs(annotations),
        tmpfs=(*draft.container.tmpfs, *map(parse_tmpfs, _read_texts(section, "tmpfs"))),
        is_read_only=section.read_flag("read_only"),
        shared_memory_mb=_read_shared_memory(section),
        is_privileged=section.read_flag("privileged"),
        added_capabilities=_read_names(section, "cap_add"),
        dropped_capabilities=_read_names(section, "cap_drop"),
        security_options=tuple(_read_security_options(section)),
        sysctls=_convert_to_text_pairs(_read_pairs(section, "sysctls")),
        namespaces=Namespaces(
            ipc=_read_namespace(section, "ipc"),
            uts=_read_namespace(section, "uts"),
            user=_read_namespace(section, "userns_mode"),
        ),
        ulimits=tuple(_read_ulimits(section)),
        oom_score_adjustment=_parse_number(section, "oom_score_adj", section.read_text("oom_score_adj")),
    )
    draft.network = replace(
        draft.network,
        hostname=_read_text(section, "hostname"),
        mac_address=_read_text(section, "mac_address"),
        hosts=tuple(_read_extra_hosts(section, "127.0.0.1" if draft.host_network else GATEWAY)),
        # Docker's own name server would forward to itself here.
        dns_servers=tuple(server for server in _read_names(section, "dns") if server != NAME_SERVER),
        dns_search=_read_texts(section, "dns_search"),
        dns_options=_read_texts(section, "dns_opt"),
    )
    _note_differences(section, draft.container, stack)
    _note_platform(section, draft.image, stack)


def _note_platform(section: Section, image: str, stack: Stack) -> None:
    """The Pis get an image for their own processor. Whether there is one is known if `up` builds it, or has found it."""
    platform = section.read_text("platform")
    if not platform or ARM_PLATFORM.fullmatch(platform):
        return
    if is_built_image(image) or expand_image_reference(image) in stack.target.images:
        fix = "The Pis run an image for their own processor"
        stack.notes.add_difference(section.path_of("platform"), f"{platform} has no effect", fix)
    else:
        fix = "Use an image that is built for linux/arm64, and delete platform"
        stack.notes.add_unsupported(section.path_of("platform"), f"a Pi cannot run {platform}", fix, Weight.MAY_NOT_WORK)


def _note_differences(section: Section, container: Container, stack: Stack) -> None:
    """Record notes where `read_only` or the owner of a tmpfs works differently than with Docker."""
    if container.is_read_only and stack.target.is_app:
        stack.notes.add_documented_difference(section.path_of("read_only"), Difference.WRITABLE_TMP)
    owners = {flag for tmpfs in container.tmpfs for flag in tmpfs.flags if flag.startswith(("uid=", "gid="))}
    if owners and not stack.target.is_app:
        stack.notes.add_difference(
            section.path_of("tmpfs"), "Podman 4.3 does not support uid and gid for a tmpfs", "Use the U option instead"
        )
    elif owners - {"uid=0", "gid=0"}:
        stack.notes.add_documented_difference(section.path_of("tmpfs"), Difference.TMPFS_OWNER)


def _check_one_line(section: Section, key: str, text: str) -> bool:
    """Return whether the text is one printable line. If not, note that the key is not carried over."""
    if not text.isprintable():
        section.notes.add_unsupported(
            section.path_of(key), "its value spans multiple lines", "Check whether the service works without it"
        )
    return text.isprintable()


def _read_text(section: Section, key: str) -> str:
    """Return the key's value, or "" if it is missing or has several lines, which is noted."""
    text = section.read_text(key) or ""
    return text if _check_one_line(section, key, text) else ""


def _read_texts(section: Section, key: str) -> tuple[str, ...]:
    """Return the values of the section's list `key`, without those that have several lines, which are noted."""
    return tuple(text for text in section.read_texts(key) if _check_one_line(section, key, text))


def _read_names(section: Section, key: str) -> tuple[str, ...]:
    """Return the one-line values of the section's list `key`, each split further at its commas."""
    return tuple(name for text in _read_texts(section, key) for name in text.split(","))


def _read_pairs(section: Section, key: str) -> dict[str, str | None]:
    """Return the names and values of the section's mapping `key`, without those that have several lines, which are
    noted."""
    return {
        name: value for name, value in section.read_pairs(key).items() if _check_one_line(section, key, name + (value or ""))
    }


def _convert_to_text_pairs(pairs: dict[str, str | None]) -> tuple[tuple[str, str], ...]:
    return tuple((name, value or "") for name, value in pairs.items())


def _read_namespace(section: Section, key: str) -> str:
    """Return the mode of a namespace key such as `ipc`. If it names another container, note that and return ""."""
    mode = _read_text(section, key)
    if OTHER_CONTAINER.fullmatch(mode):
        section.notes.add_unsupported(
            section.path_of(key),
            "picluster cannot share this namespace between containers",
            "Check whether the service works without it",
        )
        return ""
    return mode


def _read_extra_hosts(section: Section, node_address: str) -> Iterator[Host]:
    """Yield the entries of `extra_hosts`, with the node's address in place of Docker's gateway.

    `node_address` is the IP address at which the container reaches its node. Entries with several lines are noted and left
    out.
    """
    for name, text in section.read_pairs("extra_hosts", "=:").items():
        address = (text or "").strip().strip("[]")
        if _check_one_line(section, "extra_hosts", name + address):
            yield Host(name, node_address if address in ("host-gateway", DOCKER_GATEWAY) else address)


def _read_security_options(section: Section) -> Iterator[str]:
    """Yield the entries of `security_opt` as Podman spells them. Podman 4.3 needs `=` where Docker takes a colon as well. A
    seccomp profile is left out with a note, and `no-new-privileges=false` without one."""
    for text in _read_texts(section, "security_opt"):
        name, value = [*re.split("[=:]", text, maxsplit=1), ""][:2]
        if name == "no-new-privileges":
            if value != "false":
                yield name
        elif name == "systempaths":
            yield "unmask=ALL"
        elif name == "seccomp" and value != "unconfined":
            fix = f"Copy it to the node, and add --security-opt={name}=FILE"
            section.notes.add_unsupported(section.path_of("security_opt"), "the profile is a file on another machine", fix)
        else:
            yield f"{name}={value}"


def _read_shared_memory(section: Section) -> int | None:
    """Return `shm_size` in megabytes, or None if it is missing or invalid. An invalid one is recorded as a mistake."""
    text = section.read_text("shm_size") or ""
    size_mb = parse_megabytes(text)
    if text and size_mb is None:
        section.notes.add_mistake(section.path_of("shm_size"), "this is not a size", 'Use a size such as "128m"')
    return size_mb


def _read_ulimits(section: Section) -> Iterator[Ulimit]:
    """Yield each entry of `ulimits` with its soft and hard limit. A single number stands for both."""
    for name, limit in section.read_named_entries("ulimits").items():
        texts = (limit,) if isinstance(limit, str) else (limit.read_text("soft"), limit.read_text("hard"))
        numbers = [number for text in texts if (number := _parse_number(section, "ulimits", text)) is not None]
        if numbers:
            yield Ulimit(name, numbers[0], numbers[-1])


def _parse_number(section: Section, key: str, text: str | None) -> int | None:
    """Return the text as an integer, or None if it is empty or no number. The latter is noted at `key`."""
    try:
        return int(text) if text else None
    except ValueError:
        section.notes.add_unsupported(section.path_of(key), "this is not a whole number", "Use a number such as 500")
        return None
