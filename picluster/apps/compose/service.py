"""One service of a compose file, key by key."""

from __future__ import annotations

import json
import re
import stat

from picluster.apps.compose.amounts import file_mode
from picluster.apps.compose.differences import Difference
from picluster.apps.compose.draft import Keys, Shared, Stack, joined
from picluster.apps.compose.environment import has_password, has_secret, is_secret, read_environment, with_new_addresses
from picluster.apps.compose.health_check import read_health_check
from picluster.apps.compose.mounts import read_mounts
from picluster.apps.compose.options import read_options
from picluster.apps.compose.order import read_order
from picluster.apps.compose.ports import read_ports
from picluster.apps.compose.resources import read_resources
from picluster.apps.compose.section import Reasons, Section
from picluster.core.model.containers import WORDS_FILE, Container
from picluster.inventory.survival import keeps_no_data
from picluster.inventory.value_reader import quoted
from picluster.services.containers import option_reader
from picluster.services.containers.image_facts import facts_in
from picluster.services.containers.inventory import IMAGE, is_argument

LEFT: Reasons = {
    "build": (
        "picluster builds no images",
        "Build it for the Pis' processor, and push it to a registry from which they fetch it",
    ),
    "external_links": (
        "containers of other compose files have no names here",
        "Write the floating address and a port instead",
    ),
    "gpus": ("a Pi has no such processor", "Look whether the service works without"),
    "runtime": ("nodes run containers with Podman's own runtime", "Look whether the service works without"),
    "domainname": ("Podman has no such option", "Write the whole name as hostname"),
    "post_start": ("picluster runs nothing in containers", "Make it a part of the container's command"),
    "pre_stop": ("picluster runs nothing in containers", "Make it a part of the container's command"),
    "pid": Difference.OWN_PROCESSES.value,
    "cgroup_parent": ("picluster has a control group for each service", "Delete it"),
}
WITHOUT_NEED = (
    *("container_name", "expose", "logging", "log_driver", "log_opt", "pull_policy", "pull_refresh_after"),
    *("attach", "develop", "links", "profiles", "device_cgroup_rules"),
)
"""The journal has the logs, and services reach each other at all ports."""
NAME = re.compile(r"\w[\w.-]*")
PIECE = re.compile(
    r"""(?P<blank>[ \t\r\n]+) | (?P<operator>[;&|<>]) | '(?P<literal>[^']*+)' | "(?P<quoted>(?:[^"\\]|\\.)*+)"
    | (?P<plain> `(?:[^`\\]|\\.)*+` | \$\((?:[^()\\]|\\.)*+\) | \\. | [^'"`()\\])""",
    re.VERBOSE | re.DOTALL,
)
ESCAPES = {"n": "\n", "t": "\t"}


def split_command(text: str) -> tuple[list[str], str]:
    """The words, and the operator such as `&` or `>` at which Compose drops the rest, if there is one. Raises ValueError
    for a quote without an end, or a parenthesis outside quotes. Compose's rules differ from a shell's."""
    words: list[list[str]] = [[]]
    at, operator = 0, ""
    while at < len(text) and not operator:
        piece = PIECE.match(text, at)
        if piece is None:
            raise ValueError("a quote has no end" if text[at] not in "()" else "a parenthesis stands outside quotes")
        at, operator = piece.end(), piece["operator"] or ""
        if piece["blank"]:
            words.append([])
        elif piece["literal"] is not None:
            words[-1].append(piece["literal"])
        elif not operator:
            words[-1].append(_unescaped(piece["plain"] or piece["quoted"]))
        elif operator == ">" and "".join(words[-1]).isdecimal():
            words.pop()  # the number of a file descriptor
    return ["".join(word) for word in words if word], operator


def _unescaped(text: str) -> str:
    return re.sub(r"\\(.)", lambda escape: ESCAPES.get(escape[1], escape[1]), text, flags=re.DOTALL)


def read_service(name: str, section: Section, keys: Keys, stack: Stack) -> None:
    keys.image = section.text("image") or ""
    keys.image = stack.target.part_images.get(name, keys.image)
    if name in stack.target.part_images:
        section.own("build")
    if not IMAGE.fullmatch(keys.image):
        section.notes.mistake(section.at("image"), f"{quoted(keys.image)} is not an image", 'Write one such as "redis:8"')
    if section.text("network_mode") == "host":
        keys.host_network = True
    section.own(*WITHOUT_NEED)
    _read_command(section, keys, stack)
    read_ports(section, keys, stack)
    read_mounts(section, keys, stack)
    _read_files(section, keys, stack)
    read_environment(section, keys, stack)
    _read_devices(section, keys)
    read_options(section, keys, stack)
    read_resources(section, keys)
    read_order(name, section, keys, stack)
    read_health_check(name, section, keys, stack)
    _replace_addresses(keys, stack)
    if stack.target.is_app:
        _hide_passwords(keys, stack)
    _note_lost_data(section, keys, stack)
    if "DOCKER_MODS" in keys.environment:  # images of linuxserver.io install these at the start
        section.notes.differ(section.at("environment"), Difference.OWN_FILES, "So its mods are fetched at each start")
    section.skip("volumes_from")  # when all services are read
    section.finish(LEFT)


def _read_command(section: Section, keys: Keys, stack: Stack) -> None:
    for key in ("entrypoint", "command"):
        words = list(section.texts(key))
        if key in section and not any(words) and len(words) < 2:
            words = []
            if key == "entrypoint":
                keys.options.append("--entrypoint=")  # not that of the image
        if len(words) == 1 and not section.is_list(key):
            words = _split(section, key, words[0])
        keys.plain_command += words
        if not all(map(is_argument, words)):
            section.notes.mistake(section.at(key), "it has control characters", "Write a script, and mount that")
        elif words and key == "command":
            keys.others["command"] = words
        elif words:
            keys.options.append(f"--entrypoint={json.dumps(words, ensure_ascii=False)}")
        if has_password(words) and not stack.target.is_app:
            problem = "a password stands in the command, and so in the inventory"
            section.notes.change(section.at(key), problem, "Let the program read it from a variable or a file, if it can")


def _hide_passwords(keys: Keys, stack: Stack) -> None:
    """Words of the command and options with a password move to a file among the secrets (man 5 systemd.exec)."""
    lines: list[str] = []
    known = {**stack.notes.variables, **keys.passwords}

    def hidden(word: str) -> str:
        name, escaped = f"PICLUSTER_WORD_{len(lines)}", re.sub(r'["\\`$]', r"\\\g<0>", word)
        lines.append(f'{name}="{escaped}"\n')
        return f"${{{name}}}"

    def is_private(option: str) -> bool:
        kind, _, value = option.partition("=")
        if kind == "--entrypoint":
            return bool(value) and (has_password(json.loads(value)) or has_secret(value, known))
        if value.startswith("traefik.") and "auth" not in value:
            return False  # they are read later
        return kind in ("--label", "--annotation") and (is_secret(*value.partition("=")[::2]) or has_secret(value, known))

    command = keys.others.get("command")
    if isinstance(command, list) and (has_password(command) or has_secret(" ".join(command), known)):
        keys.others["command"] = [hidden(word) for word in command]
    keys.options = [hidden(option) if is_private(option) else option for option in keys.options]
    if lines:
        keys.secrets[WORDS_FILE] = f"{keys.name}.words"
        stack.private[keys.secrets[WORDS_FILE]] = "".join(lines)


def _split(section: Section, key: str, text: str) -> list[str]:
    try:
        words, operator = split_command(text)
    except ValueError as error:
        section.notes.mistake(section.at(key), str(error), "Correct it, or write the command as a list")
        return []
    if operator:
        problem = f"all from {operator} on is dropped, as Compose drops it"
        section.notes.change(section.at(key), problem, 'If a shell should read it, write [sh, -c, "…"]')
    return words


def _read_files(section: Section, keys: Keys, stack: Stack) -> None:
    """The file's `configs` and `secrets`, which Compose mounts from its own folder."""
    for kind, folder in (("configs", "/"), ("secrets", "/run/secrets/")):
        for item in section.items(kind):
            name = item if isinstance(item, str) else item.text("source") or ""
            target = name if isinstance(item, str) else item.text("target") or name
            mode = None if isinstance(item, str) else file_mode(item.text("mode") or "")
            if not isinstance(item, str):
                item.skip("uid", "gid")  # every user of the container can read the file
            path = target if target.startswith("/") else f"{folder}{target}"
            shared = stack.shared[kind].get(name)
            if shared is None:
                stack.notes.mistake(section.at(kind), f"the file has no {name} below {kind}:", "Add it there")
            elif kind == "configs" and not has_secret(shared.content, stack.notes.variables):
                keys.files[path] = _config(stack, name, shared, mode or 0)
            else:
                keys.secrets[path] = _secret(section, stack, name, shared)


def _config(stack: Stack, name: str, shared: Shared, mode: int) -> str:
    """Its place beside the inventory."""
    if shared.file:
        return stack.beside_inventory(shared.file)
    place = f"{stack.target.name}/{name if NAME.fullmatch(name) else joined('config', name)}"
    stack.copies[place] = shared.content
    if mode & stat.S_IXUSR:
        stack.executables[place] = 0o755
    return place


def _secret(section: Section, stack: Stack, name: str, shared: Shared) -> str:
    """Its name in the directory of secrets."""
    place = joined(stack.target.name, name)
    text = stack.files.text(shared.file) if shared.file else shared.content
    if text:
        stack.private[place] = text
    else:
        problem = f"there is no {shared.file or name}"
        section.notes.leave(
            section.at("secrets"), problem, f"Write the secret into the file {place}, with the cluster's secrets"
        )
    return place


def _read_devices(section: Section, keys: Keys) -> None:
    for item in section.items("devices"):
        if isinstance(item, str):
            source, _, inside = item.partition(":")
        else:
            source, inside = item.text("source") or "", item.text("target") or ""
            inside += f":{item.text('permissions')}" if "permissions" in item else ""
        inside = inside.removesuffix(":rwm")
        if not source.startswith("/dev/") or ".." in source:
            section.notes.leave(section.at("devices"), f"{source} is not a path of a device", "Write one below /dev")
            continue
        keys.devices.append(source)
        if inside not in ("", source):
            keys.options.append(f"--device={source}:{inside}")
    keys.devices = list(dict.fromkeys(keys.devices))


def _note_lost_data(section: Section, keys: Keys, stack: Stack) -> None:
    if (
        not keys.volumes
        and keeps_no_data(option_reader.read_options(Container(keys.image), keys.options))
        and not facts_in(stack.target.images, keys.image).volumes
    ):
        problem = "this database has no volume, so its data is not copied or backed up, and a failover finds it empty"
        section.notes.change(section.path, problem, "Add a volume for its data to the compose file")


def _replace_addresses(keys: Keys, stack: Stack) -> None:
    """Fixed addresses of containers, where options and commands name them."""
    keys.options = [with_new_addresses(option, stack.replaced) for option in keys.options]
    for key in ("command", "ready"):
        if isinstance(words := keys.others.get(key), list):
            keys.others[key] = [with_new_addresses(word, stack.replaced) for word in words]
