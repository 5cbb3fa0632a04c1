"""Changes the content of a Compose file to what Docker runs, and leaves all else as it is written.

Comments and layout of its text are kept where that is possible.
"""

from __future__ import annotations

import json
import re
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

import yaml

from picluster.apps.compose.document import parse_document
from picluster.apps.compose.draft import choose_unused_name
from picluster.apps.compose.merging import convert_to_mapping
from picluster.apps.compose.section import HOME_FOLDERS
from picluster.apps.moves.projects import OldContainer
from picluster.apps.moves.settings.comparison import Setting, SettingsReader
from picluster.apps.moves.settings.docker_services import Content, escape_dollars
from picluster.apps.moves.settings.lost_variables import list_variable_names
from picluster.errors import InventoryError

TYPED_KEYS = {
    *(
        "privileged",
        "read_only",
        "init",
        "tty",
        "stdin_open",
        "external",
        "internal",
        "attachable",
        "enable_ipv6",
        "disable",
    ),
    *(
        "required",
        "restart",
        "create_host_path",
        "nocopy",
        "attach",
        "oom_kill_disable",
        "retries",
        "target",
        "soft",
        "hard",
    ),
    *("oom_score_adj", "replicas", "scale", "priority", "max_attempts", "pids", "mem_swappiness", "count"),
}
"""The reader takes all values for text, but older versions of Compose want numbers and switches for these keys."""
FREE_MAPPINGS = ("environment", "labels", "annotations", "args", "options", "driver_opts")


class _Dumper(yaml.SafeDumper):
    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:  # noqa: ARG002  lists are indented too
        """Indent the next level, also for lists, which PyYAML would leave level with their key."""
        super().increase_indent(flow, False)

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002  PyYAML's interface
        """Return True, so that repeated values are written out instead of as YAML anchors."""
        return True


def _represent_text(dumper: yaml.SafeDumper, text: str) -> yaml.Node:
    """Compose takes more texts for numbers than PyYAML does, such as `1e3` and `0o7`."""
    needs_quotes = re.match(r"[-+.]*\d", text) or not text.isprintable()
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style='"' if needs_quotes else None)


_Dumper.add_representer(str, _represent_text)


def format_compose_text(content: Mapping[str, Any], earlier_text: str = "") -> str:
    """Return the content as YAML: an edit of `earlier_text` that keeps its comments and layout if possible, else a new
    text."""
    whole_text = _dump_yaml(content)
    with suppress(InventoryError):  # there is no earlier text, or an edit has removed an anchor
        wanted_content = parse_document(whole_text, "").content
        earlier_document = parse_document(earlier_text, "")
        lines = [f"{line}\n" for line in earlier_text.removesuffix("\n").split("\n")]
        for start, end, text in reversed(
            list(_list_edits(earlier_document.root, earlier_document.content, content, lines, 2))
        ):
            lines[start:end] = [text]
        if parse_document("".join(lines), "").content == wanted_content:
            return "".join(lines)
    return whole_text


def _list_edits(
    node: yaml.Node, old_content: Mapping[Any, Any], new_content: Mapping[str, Any], lines: list[str], depth: int
) -> Iterator[tuple[int, int, str]]:
    """Yield the edits that turn a YAML mapping's old content into the new, as (start line, end line, new text) from the top.

    `depth` more levels are edited key by key. A key that `new_content` lacks is deleted, and one that only it has is
    appended.
    """
    column = node.value[0][0].start_mark.column
    end = 0
    for key_node, value_node in node.value:
        key = key_node.value
        start = key_node.start_mark.line
        if start < node.start_mark.line or key_node.start_mark.column != column:
            continue  # it was merged in from an anchor
        end = _find_value_end(lines, start, column)
        if old_content.get(key) == new_content.get(key):
            continue
        is_block = isinstance(value_node, yaml.MappingNode) and not value_node.flow_style
        if depth and is_block and new_content.get(key):
            yield from _list_edits(value_node, old_content[key], new_content[key], lines, depth - 1)
        else:
            yield (
                start,
                end,
                textwrap.indent(_dump_yaml({key: new_content[key]}), " " * column) if key in new_content else "",
            )
    if added := {key: value for key, value in new_content.items() if key not in old_content}:
        yield end, end, textwrap.indent(_dump_yaml(added), " " * column)


def _find_value_end(lines: list[str], start: int, column: int) -> int:
    """Return the number of the line after the value of a key. Comments that follow belong to the next key.

    The key stands in `lines[start]`, indented by `column` spaces. Lines count from 0.
    """
    end = start + 1
    for number in range(end, len(lines)):
        if lines[number].strip()[:1] in ("", "#"):
            continue
        if not lines[number].startswith((" " * (column + 1), " " * column + "- ")):
            break
        end = number + 1
    return end


def _dump_yaml(content: Mapping[str, Any]) -> str:
    """Return Compose content as YAML text, with its keys in their order, and numbers and booleans where Compose needs
    them."""
    return yaml.dump(_restore_types(content, ""), Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=1 << 20)


def _restore_types(value: Any, key: str) -> Any:
    """Return the value with strings turned back into numbers and booleans, recursively, under the keys in `TYPED_KEYS`."""
    if isinstance(value, dict) and key not in FREE_MAPPINGS:
        return {name: _restore_types(child, name) for name, child in value.items()}
    if isinstance(value, list):
        return [_restore_types(child, "") for child in value]
    is_typed = key in TYPED_KEYS and isinstance(value, str) and re.fullmatch(r"true|false|0|-?[1-9]\d*", value)
    return yaml.safe_load(value) if is_typed else value


RELATED_KEYS = {
    "networks": ("networks", "network_mode"),
    "entrypoint": ("entrypoint", "command"),
    "command": ("entrypoint", "command"),
}
DEPLOY_KEYS = {
    "mem_limit": ("limits", "memory"),
    "cpus": ("limits", "cpus"),
    "pids_limit": ("limits", "pids"),
    "mem_reservation": ("reservations", "memory"),
}
"""These keys have a second spelling below `deploy.resources`."""


class Correction:
    """An editable copy of a Compose file's content, into which Docker's settings are taken.

    `content` is the corrected file, and `new_variables` has the values that it expects in `.env`.
    """

    def __init__(
        self, content: Mapping[Any, Any], variables: Mapping[str, str], reader: SettingsReader, docker_content: Content
    ) -> None:
        text = json.dumps(content, default=str)  # unlike a deep copy, this separates values that anchors have shared
        self.content: Content = json.loads(text)
        self.new_variables: dict[str, str] = {}
        self._taken_names = {*variables, *list_variable_names(text)}
        self.notes: list[str] = []
        self._variables = variables
        self._reader = reader
        self._docker_content = docker_content

    def add_service(self, container: OldContainer) -> None:
        """Add a service with the container's settings to the content, and declare its volumes and networks."""
        service = dict(self._docker_content["services"][container.part])
        self.content["services"][container.part] = service
        if "environment" in service:
            service["environment"] = {name: self._format_variable(container, name) for name in service["environment"]}
        if "volumes" in service:
            service["volumes"] = [self._adopt_mount(mount) for mount in service["volumes"]]
        self._adopt_networks(service)

    def correct(self, container: OldContainer, differences: Sequence[Setting]) -> None:
        """Replace the differing settings of the container's service in the content with Docker's values."""
        service = self.content["services"][container.part]
        docker_service = self._docker_content["services"][container.part]
        for key in dict.fromkeys(setting.key for setting in differences):
            names = [setting.name for setting in differences if setting.key == key]
            if key in ("environment", "labels"):
                self._correct_variables_or_labels(container, key, names)
            elif key == "volumes":
                kept_mounts = [
                    mount for mount in service.get(key) or () if self._reader.find_mount_target(mount) not in names
                ]
                added_mounts = [
                    mount for mount in docker_service.get(key, ()) if self._reader.find_mount_target(mount) in names
                ]
                service[key] = [*kept_mounts, *map(self._adopt_mount, added_mounts)]
            else:
                _copy_key(key, docker_service, service)
            if key == "networks":
                self._adopt_networks(service)

    def _correct_variables_or_labels(self, container: OldContainer, key: str, names: Sequence[str]) -> None:
        """Set the named entries of a service's `environment` or `labels` to Docker's values, and remove those that Docker
        lacks.

        If an `env_file` gives a variable that Docker lacks, that key is replaced by all of Docker's variables, with a line
        in `notes`.
        """
        service = self.content["services"][container.part]
        values = container.labels if key == "labels" else container.variables
        written_pairs = convert_to_mapping(service.get(key))
        pairs = written_pairs if isinstance(written_pairs, dict) else {}
        has_variable_names = any("$" in name for name in pairs)  # these work only in a list
        # No key takes away a variable that an `env_file` gives.
        has_surplus = key == "environment" and any(name not in values and name not in pairs for name in names)
        if has_surplus and service.pop("env_file", None):
            self.notes.append(
                f"{container.part} lists its variables instead of using env_file, which sets some that the container lacks"
            )
        if has_surplus or has_variable_names:
            pairs = {name: value for name, value in pairs.items() if "$" not in name}
            docker_names = self._docker_content["services"][container.part].get(key, ())
            names = [*names, *(name for name in docker_names if name not in pairs)]
        for name in names:
            if name not in values:
                pairs.pop(name, None)
            else:
                pairs[name] = escape_dollars(values[name]) if key == "labels" else self._format_variable(container, name)
        service[key] = pairs

    def _format_variable(self, container: OldContainer, name: str) -> str:
        """Return the Compose text for the value of a container's variable: the escaped value, or a `${NAME}` from `.env`.

        The value may be a secret, so it goes into `new_variables`, unless other containers would get it from there.
        """
        value = container.variables[name]
        if self._variables.get(name) == value and name.isidentifier() and name not in HOME_FOLDERS:
            return f"${{{name}}}"
        environment_files = (str((service or {}).get("env_file")) for service in self.content["services"].values())
        if not value or any(re.search(r"(?<![\w-])\.env", files) for files in environment_files):
            return value.replace("$", "$$")
        variable = re.sub(r"\W|^\d", "_", name, flags=re.ASCII)
        while (
            variable.startswith("COMPOSE_")
            or variable in self._taken_names
            or self.new_variables.setdefault(variable, value) != value
        ):
            variable = f"DOCKER_{variable}"
        return f"${{{variable}}}"

    def _adopt_mount(self, mount: str | Content) -> str | Content:
        """Declare the named volume of Docker's mount in the content, and return the mount with the file's key for that
        volume.

        Any other mount is returned unchanged.
        """
        source = mount.partition(":")[0] if isinstance(mount, str) else mount.get("source", "")
        if source not in self._docker_content["volumes"]:
            return mount
        key = self._choose_key("volumes", source)
        self.content["volumes"][key] = self._docker_content["volumes"][source]
        return key + mount.removeprefix(source) if isinstance(mount, str) else mount | {"source": key}

    def _adopt_networks(self, service: Content) -> None:
        """Rename a service's networks from Docker's keys to the file's, and declare those that the content lacks."""
        networks = {}
        for docker_key, endpoint in service.pop("networks", {}).items():
            key = self._choose_key("networks", docker_key)
            self.content["networks"].setdefault(key, self._docker_content["networks"][docker_key])
            networks[key] = endpoint
        if networks:
            service["networks"] = networks

    def _choose_key(self, kind: str, docker_key: str) -> str:
        """Return the key under which the file declares one of Docker's `volumes` or `networks`, or else an unused key."""
        declaration = self._docker_content[kind][docker_key]
        self.content[kind] = self.content.get(kind) or {}
        for key, file_declaration in self.content[kind].items():
            if file_declaration == declaration or self._reader.find_docker_name(kind, key) == declaration["name"]:
                return str(key)
        return choose_unused_name(docker_key, self.content[kind])


def _copy_key(key: str, docker_service: Content, service: Content) -> None:
    """Copy a key and its related keys from `docker_service` into `service`, and remove those that Docker does not set.

    The key's second spelling below `deploy.resources` is removed too.
    """
    for related in RELATED_KEYS.get(key, (key,)):
        if related in docker_service:
            service[related] = docker_service[related]
        else:
            service.pop(related, None)
    if key in DEPLOY_KEYS:
        group, name = DEPLOY_KEYS[key]
        resources = (service.get("deploy") or {}).get("resources") or {}
        (resources.get(group) or {}).pop(name, None)
