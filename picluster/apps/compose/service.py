"""Converts one service of a Compose file, key by key."""

from __future__ import annotations

import re
import stat
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Mapping, Sequence

from picluster.apps.build_keys import BUILDING_POLICIES, has_owner
from picluster.apps.compose.differences import Difference
from picluster.apps.compose.draft import DeclaredFile, ServiceDraft, Stack, join_name_parts
from picluster.apps.compose.environment import (
    FileValues,
    has_password,
    has_secret,
    is_secret,
    list_private_settings,
    read_environment,
    replace_fixed_addresses,
)
from picluster.apps.compose.health_check import read_health_check
from picluster.apps.compose.mounts import read_mounts
from picluster.apps.compose.options import read_options
from picluster.apps.compose.ports import read_ports
from picluster.apps.compose.resources import read_resources
from picluster.apps.compose.section import Reasons, Section, parse_file_mode
from picluster.apps.compose.start_order import read_lifecycle
from picluster.apps.labels import list_unread_labels
from picluster.core.frozen import replace
from picluster.core.model.containers import (
    WORDS_FILE,
    Container,
    Device,
    Host,
    Network,
    NetworkMode,
    PodmanOption,
)
from picluster.inventory.survival import is_database_without_storage
from picluster.inventory.value_reader import quote_value
from picluster.services.containers.image_facts import read_image_facts
from picluster.services.containers.inventory import IMAGE, expand_image_reference, is_argument
from picluster.services.containers.option_reader import parse_device
from picluster.services.containers.podman_command import format_podman_options

UNSUPPORTED_KEYS: Reasons = {
    "external_links": (
        "its aliases do not resolve on the Pis",
        "Put both containers in one external network, and use the container name instead of the alias",
    ),
    "gpus": ("a Pi has no GPU that a container could reserve", "Check whether the service works without it"),
    "runtime": ("nodes run containers with Podman's own runtime", "Check whether the service works without it"),
    "domainname": ("Podman has no such option", "Set hostname to the fully qualified name"),
    "post_start": ("picluster does not run hooks in containers", "Make it part of the container's command"),
    "pre_stop": ("picluster does not run hooks in containers", "Make it part of the container's command"),
    "pid": Difference.OWN_PROCESSES.value,
    "cgroup_parent": ("picluster gives each service its own control group", "Delete it"),
}
UNNEEDED_KEYS = (
    *("expose", "pull_policy"),
    *("attach", "links", "profiles", "device_cgroup_rules"),
)
"""The keys that need no setting here. `expose` is among them since services reach each other at all ports."""
PINNED_IMAGES = ("it has no effect, since images are pinned", "To get a newer image, run picluster services update")
KEYS_WITHOUT_EFFECT: Reasons = {
    "develop": ("it has no effect, since nothing watches your files", "After an edit, run picluster up"),
    "pull_refresh_after": PINNED_IMAGES,
}
REFRESHING_POLICY = re.compile(r"always|daily|weekly|refresh|every_.*")
ADD_AS_APP = "Add this Compose file with picluster services add"
LOGIN_LABEL = re.compile(r"(?:basic|digest)_?auth|auth\.basic", re.IGNORECASE)
"""Proxies take the hashes of passwords from such labels."""
NAME = re.compile(r"\w[\w.-]*")
COMMAND_TOKEN = re.compile(
    r"""(?P<blank>[ \t\r\n]+) | (?P<operator>[;&|<>]) | '(?P<literal>[^']*+)' | "(?P<quoted>(?:[^"\\]|\\.)*+)"
    | (?P<plain> `(?:[^`\\]|\\.)*+` | \$\((?:[^()\\]|\\.)*+\) | \\. | [^'"`()\\])""",
    re.VERBOSE | re.DOTALL,
)
ESCAPES = {"n": "\n", "t": "\t"}


def split_command(text: str) -> tuple[list[str], str]:
    """Split a command by Compose's rules, which differ from a shell's.

    Return the arguments, and the operator such as `&` or `>` at which Compose drops the rest, or "" if there is none. Raises
    ValueError for a quote without an end, or a parenthesis outside quotes.
    """
    arguments: list[list[str]] = [[]]
    position = 0
    operator = ""
    while position < len(text) and not operator:
        piece = COMMAND_TOKEN.match(text, position)
        if piece is None:
            raise ValueError("a quote is not closed" if text[position] not in "()" else "a parenthesis is not quoted")
        position = piece.end()
        operator = piece["operator"] or ""
        if piece["blank"]:
            arguments.append([])
        elif piece["literal"] is not None:
            arguments[-1].append(piece["literal"])
        elif not operator:
            arguments[-1].append(_unescape(piece["plain"] or piece["quoted"]))
        elif operator == ">" and "".join(arguments[-1]).isdecimal():
            arguments.pop()  # the number of a file descriptor
    return ["".join(pieces) for pieces in arguments if pieces], operator


def _unescape(text: str) -> str:
    return re.sub(r"\\(.)", lambda escape: ESCAPES.get(escape[1], escape[1]), text, flags=re.DOTALL)


def read_service(name: str, section: Section, draft: ServiceDraft, stack: Stack, built_image: str) -> None:
    """Fill the draft from all keys of one Compose service, and note those that are not carried over.

    Its secret files and configs are planned in `stack`, and invalid values are noted as mistakes. `volumes_from` is left for
    later. `built_image` is empty unless `up` builds its image.
    """
    written_image = section.read_text("image") or ""
    draft.container = Container(stack.target.part_images.get(name) or built_image or written_image)
    if not built_image:
        _note_local_image(name, section, draft, stack)
    if not IMAGE.fullmatch(draft.image):
        section.notes.add_mistake(
            section.path_of("image"), f"{quote_value(draft.image)} is not a valid image name", 'Use a name such as "redis:8"'
        )
    if section.read_text("network_mode") == "host":
        draft.network = Network(NetworkMode.HOST)
    section.mark_unneeded(*UNNEEDED_KEYS)
    _note_keys_without_effect(section)
    section.skip("container_name")
    read_command(section, draft, stack)
    read_ports(section, draft, stack)
    read_mounts(section, draft, stack)
    _read_configs_and_secrets(section, draft, stack)
    read_environment(section, draft, stack)
    read_devices(section, draft)
    read_options(section, draft, stack)
    read_resources(section, draft)
    read_lifecycle(name, section, draft, stack)
    read_health_check(name, section, draft, stack)
    draft.container = _replace_addresses(draft.container, stack.new_addresses)
    if stack.target.is_app:
        _hide_passwords(section, draft, stack)
    draft.container = replace(draft.container, private_settings=tuple(list_private_settings(section, draft, stack)))
    _note_database_without_volume(section, draft, stack)
    section.skip("volumes_from")  # it is handled after all services are read
    _note_unread_labels(section, draft)
    section.report_unread_keys(UNSUPPORTED_KEYS)


def _note_keys_without_effect(section: Section) -> None:
    """Beside `build`, a pull policy has the effect that the image is pulled and not built."""
    is_refreshed = "build" not in section and REFRESHING_POLICY.fullmatch(section.peek().read_text("pull_policy") or "")
    for key, reason in {**KEYS_WITHOUT_EFFECT, **({"pull_policy": PINNED_IMAGES} if is_refreshed else {})}.items():
        if key in section:
            section.notes.add_difference(section.path_of(key), *reason)
    section.skip(*KEYS_WITHOUT_EFFECT)


def _note_unread_labels(section: Section, draft: ServiceDraft) -> None:
    """Note each program that the labels address, once for the whole file."""
    for program, advice in list_unread_labels(name for name, _ in draft.container.labels).items():
        problem = f"nothing reads the labels for {program}"
        if all((note.wrong, note.fix) != (problem, advice) for note in section.notes.differences):
            section.notes.add_difference(section.path_of("labels"), problem, advice)


def _note_local_image(name: str, section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Note an image that is not built here, and that no registry may have, unless `up` has found it."""
    is_built = "build" in section
    section.skip("build")
    policy = section.peek().read_text("pull_policy")
    is_found = name in stack.target.part_images or expand_image_reference(draft.image) in stack.target.images
    if is_found or "@" in draft.image or (has_owner(draft.image) and policy not in (None, *BUILDING_POLICIES)):
        section.mark_unneeded("build")
    elif is_built and stack.target.is_app:
        problem = f"{draft.image} cannot be built from the files here, so it must be in a registry"
        section.notes.add_difference(section.path_of("build"), problem, "To build it instead, set pull_policy: build")
    elif is_built:
        problem = f"only the images of apps are built, so {draft.image} must be in a registry"
        section.notes.add_unsupported(section.path_of("build"), problem, ADD_AS_APP)
    elif policy == "never":
        problem = f"the Pis cannot use the images of this computer, so {draft.image} must be in a registry"
        section.notes.add_unsupported(section.path_of("pull_policy"), problem, "Push it, or add build: with its source")


def read_command(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """A string is split by Compose's rules, and an empty `entrypoint` clears that of the image. Control characters are
    recorded as a mistake, and a password in an import's command gets a note."""
    for key in ("entrypoint", "command"):
        arguments = list(section.read_texts(key))
        if key in section and not any(arguments) and len(arguments) < 2:
            arguments = []
            if key == "entrypoint":
                draft.container = replace(draft.container, entrypoint=())  # this clears the image's entry point
        if len(arguments) == 1 and not section.is_list(key):
            arguments = _split_command_with_notes(section, key, arguments[0])
        draft.plain_command += arguments
        if not all(map(is_argument, arguments)):
            section.notes.add_mistake(
                section.path_of(key), "it contains control characters", "Put the command in a script and mount the script"
            )
        elif arguments and key == "command":
            draft.container = replace(draft.container, command=tuple(arguments))
        elif arguments:
            draft.container = replace(draft.container, entrypoint=tuple(arguments))
        if not stack.target.is_app and (has_password(arguments) or FileValues(section, {}).are_in_key(key, arguments)):
            problem = "a value from .env or a password appears in the command, and therefore in the inventory"
            section.notes.add_difference(
                section.path_of(key), problem, "Have the program read it from a variable or a file, if it can"
            )


def _hide_passwords(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Move commands, entry points, labels and annotations with a password to a secret file (man 5 systemd.exec).

    The draft's container gets references to variables in their place. The file is only planned, in `stack.secret_files` and
    the draft's secrets. Without a password there is no file.
    """
    lines: list[str] = []
    variables = {**section.variables, **draft.passwords}

    def add_variable(name: str, value: str) -> None:
        escaped = re.sub(r'["\\`$]', r"\\\g<0>", value)
        lines.append(f'{name}="{escaped}"\n')

    def hide_argument(argument: str) -> str:
        """Add the argument to the secret file as a variable, and return a reference to that variable."""
        name = f"PICLUSTER_WORD_{len(lines)}"
        add_variable(name, argument)
        return f"${{{name}}}"

    def is_private_command(command: Sequence[str]) -> bool:
        """Return whether the command contains a password or the value of a secret variable."""
        return has_password(command) or has_secret(" ".join(command), variables)

    def is_private_label(name: str, value: str) -> bool:
        """Return whether the label may contain a login or another secret."""
        if LOGIN_LABEL.search(name):
            return True
        is_route = name.startswith("traefik.") and "auth" not in f"{name}={value}".lower()
        return not is_route and (is_secret(name, value) or has_secret(f"{name}={value}", variables))

    container = draft.container
    secret_settings = Container(
        container.image,
        entrypoint=container.entrypoint if is_private_command(container.entrypoint or ()) else None,
        labels=tuple(pair for pair in container.labels if is_private_label(*pair)),
        annotations=tuple(pair for pair in container.annotations if is_private_label(*pair)),
    )
    draft.container = replace(
        container,
        command=tuple(map(hide_argument, container.command)) if is_private_command(container.command) else container.command,
        entrypoint=None if secret_settings.entrypoint else container.entrypoint,
        labels=tuple(pair for pair in container.labels if pair not in secret_settings.labels),
        annotations=tuple(pair for pair in container.annotations if pair not in secret_settings.annotations),
        secret_options=tuple(map(hide_argument, format_podman_options(secret_settings))),
    )
    for name, value in draft.passwords.items():
        if "\n" in value:  # Podman takes it from its own environment
            add_variable(name, value)
            options = (*draft.container.unknown_options, PodmanOption("--env", name))
            draft.container = replace(draft.container, unknown_options=options)
    if lines:
        pairs = enumerate((*container.labels, *container.annotations))
        positions = tuple(position for position, pair in pairs if is_private_label(*pair))
        draft.spelling = replace(draft.spelling, secret_labels=positions)
        draft.secrets[WORDS_FILE] = f"{draft.name}.words"
        stack.secret_files[draft.secrets[WORDS_FILE]] = "".join(lines)


def _split_command_with_notes(section: Section, key: str, text: str) -> list[str]:
    """Return the arguments of a command string, noting any part that is dropped. After a syntax mistake, return none."""
    try:
        arguments, operator = split_command(text)
    except ValueError as error:
        section.notes.add_mistake(section.path_of(key), str(error), "Correct it, or write the command as a list")
        return []
    if operator:
        problem = f"everything from {operator} onwards is dropped, as in Compose"
        section.notes.add_difference(section.path_of(key), problem, 'To run it in a shell, use [sh, -c, "…"]')
    return arguments


def _read_configs_and_secrets(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Add the service's `configs` and `secrets`, which Compose mounts from its own folder, to the draft's files and secrets.
    A config whose inline content has a secret becomes a secret. An undeclared name is recorded as a mistake."""
    for kind, folder in (("configs", "/"), ("secrets", "/run/secrets/")):
        for entry in section.read_entries(kind):
            name = entry if isinstance(entry, str) else entry.read_text("source") or ""
            target = name if isinstance(entry, str) else entry.read_text("target") or name
            mode = None if isinstance(entry, str) else parse_file_mode(entry.read_text("mode") or "")
            if not isinstance(entry, str):
                entry.skip("uid", "gid")  # every user of the container can read the file
            path = target if target.startswith("/") else f"{folder}{target}"
            declaration = stack.declared_files[kind].get(name)
            if declaration is None:
                stack.notes.add_mistake(section.path_of(kind), f"the file has no {name} under {kind}:", "Add it there")
            elif kind == "configs" and not has_secret(declaration.content, section.variables):
                draft.files[path] = _register_config(stack, name, declaration, mode or 0)
            else:
                draft.secrets[path] = _register_secret(section, stack, name, declaration)


def _register_config(stack: Stack, name: str, declaration: DeclaredFile, mode: int) -> str:
    """Plan the file for an entry of `configs`, and return its path from the inventory's folder.

    Inline content goes into `stack.copies`, and becomes executable if the permission bits `mode` let its owner execute it. A
    config that names a file is registered as a mounted file, and `mode` is ignored.
    """
    if declaration.file:
        return stack.register_mounted_file(declaration.file)
    place = f"{stack.target.name}/{name if NAME.fullmatch(name) else join_name_parts('config', name)}"
    stack.copies[place] = declaration.content
    if mode & stat.S_IXUSR:
        stack.executables[place] = 0o755
    return place


def _register_secret(section: Section, stack: Stack, name: str, declaration: DeclaredFile) -> str:
    """Plan the file for a secret, and return its name in the secrets folder. Missing content is noted."""
    file_name = join_name_parts(stack.target.name, name)
    text = _read_secret_file(declaration.file, stack) if declaration.file else declaration.content
    if text:
        stack.secret_files[file_name] = text
        return file_name
    if not declaration.file or stack.files.is_file(declaration.file) is None:
        problem = f"{declaration.file or name} does not exist"
    elif (content := stack.files.read_bytes(declaration.file)) is None:
        problem = f"{declaration.file} is not a readable file of at most 64 kB"
    else:
        problem = f"{declaration.file} is {'not text' if content else 'empty'}"
    section.notes.add_unsupported(
        section.path_of("secrets"), problem, f"Put the secret in the file {file_name} in the cluster's secrets folder"
    )
    return file_name


def _read_secret_file(path: str, stack: Stack) -> str | None:
    """Return the content of a secret's file as text, or None if it cannot be used.

    For an app, the bytes of a binary file are kept as surrogates (PEP 383). An import copies only text.
    """
    if not _is_binary(path, stack):
        return stack.files.read_text(path)
    return (stack.files.read_bytes(path) or b"").decode(errors="surrogateescape") if stack.target.is_app else None


def _is_binary(path: str, stack: Stack) -> bool:
    """Return whether the file can be read, but is not text.

    A random key may begin like UTF-16, so only a byte order mark makes a file with zero bytes text.
    """
    content = stack.files.read_bytes(path)
    if content is None:
        return False
    return stack.files.read_text(path) is None or (b"\0" in content and not content.startswith((BOM_UTF16_LE, BOM_UTF16_BE)))


def read_devices(section: Section, draft: ServiceDraft) -> None:
    """Add the service's `devices` to the draft, and note those that are not below /dev. Those are left out."""
    for entry in section.read_entries("devices"):
        if isinstance(entry, str):
            device = parse_device(entry)
        else:
            device = Device(
                entry.read_text("source") or "", entry.read_text("target") or "", entry.read_text("permissions") or ""
            )
        if device.permissions == "rwm":
            device = replace(device, permissions="")
        if not device.source.startswith("/dev/") or ".." in device.source:
            section.notes.add_unsupported(
                section.path_of("devices"), f"{device.source} is not a device path", "Use a path under /dev"
            )
            continue
        draft.devices.append(device.source)
        if device.permissions or device.target not in ("", device.source):
            draft.container = replace(draft.container, devices=(*draft.container.devices, device))


def _note_database_without_volume(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Record a note if an imported database has no volume. That of an app has its layer and its image's VOLUME."""
    if (
        not stack.target.is_app
        and not draft.mounts
        and is_database_without_storage(draft.container)
        and not read_image_facts(stack.target.images, draft.image).volumes
    ):
        problem = (
            "this database has no volume, so its data is not replicated or backed up, and it starts empty after a failover"
        )
        section.notes.add_difference(section.path, problem, "Add a volume for its data to the Compose file")


def _replace_addresses(container: Container, new_addresses: Mapping[str, str]) -> Container:
    """Return the container with the present addresses of other containers, wherever it names their fixed ones."""

    def replace_in_texts(texts: Sequence[str]) -> tuple[str, ...]:
        return tuple(replace_fixed_addresses(text, new_addresses) for text in texts)

    def replace_in_values(pairs: Sequence[tuple[str, str]]) -> tuple[tuple[str, str], ...]:
        return tuple((name, replace_fixed_addresses(value, new_addresses)) for name, value in pairs)

    hosts = tuple(Host(host.name, new_addresses.get(host.address, host.address)) for host in container.network.hosts)
    return replace(
        container,
        command=replace_in_texts(container.command),
        entrypoint=container.entrypoint and replace_in_texts(container.entrypoint),
        ready=replace_in_texts(container.ready),
        health=replace_in_texts(container.health),
        labels=replace_in_values(container.labels),
        annotations=replace_in_values(container.annotations),
        network=replace(container.network, hosts=hosts, dns_servers=replace_in_texts(container.network.dns_servers)),
    )
