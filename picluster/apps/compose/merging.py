"""Several compose files as one: override files, `extends` and `include` (docs.docker.com/reference/compose-file/merge)."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from typing import Any, Protocol

from picluster.apps.build_keys import REMOTE_CONTEXT
from picluster.apps.compose.document import PROJECT_VARIABLE, Document, Replacement
from picluster.apps.compose.draft import normalize_project_name
from picluster.apps.compose.variables import interpolate_variables
from picluster.core.frozen import replace
from picluster.errors import InventoryError, Mistake
from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.value_reader import format_key_path, quote_value

REPLACED_KEYS = ("command", "entrypoint", "test")
"""The keys whose later value replaces the earlier one."""
MERGED_BY_NAME = ("environment", "labels", "sysctls", "annotations", "depends_on", "networks")
"""The keys whose entries are merged by name. They are written as a mapping or as a list."""
MERGED_BY_TARGET = ("volumes", "devices", "configs", "secrets")
CONCATENATED_KEYS = ("env_file", "dns", "dns_search", "tmpfs", "label_file")
"""The keys whose lists are concatenated, and for which a single value stands for a list."""
RESOURCES = ("services", "volumes", "networks", "configs", "secrets")
VARIABLE = re.compile(r"\$\{[^{}]*\}")
DEEPEST = 20
LONGEST_CHAIN = 100
MOST_FILES = 200
MOST_VALUES = 100_000

Content = dict[Any, Any]


class _Named(Protocol):
    @property
    def name(self) -> str: ...


class ProjectReader(Protocol):
    """Reads a project's files by paths relative to the first Compose file's folder. Both methods raise PiclusterError."""

    @property
    def folder(self) -> _Named:
        """The folder of the first Compose file."""

    def read_document(self, path: str) -> Document:
        """Read and parse the Compose file at this path."""

    def read_variables(self, paths: Sequence[str], *, required: bool) -> dict[str, str]:
        """Return the variables of these files, such as `.env`. A missing file is an error only if `required` is true."""


def merge_compose_files(paths: Sequence[str], reader: ProjectReader, variables: Mapping[str, str]) -> Document:
    """Read the Compose files and merge them into one document, in which later files win. Raises PiclusterError.

    `variables` fill in each `${NAME}` where `extends` and `include` need it. The rest of the files in `paths` is not
    interpolated yet.
    """
    merger = _Merger(reader)
    documents = [merger.read_document(path) for path in paths]
    name = _find_project_name(documents, variables, reader.folder.name)
    content = merger.merge_documents(documents, ".", {**variables, PROJECT_VARIABLE: name}, 0)
    first, *others = merger.documents
    if not isinstance(content.get("services"), dict) or not content["services"]:
        raise _make_error(first, ("services",), "it has no services", "Specify the file that `docker compose` reads")
    return replace(
        first, content=content, others=tuple(others), included_variables=merger.included_variables, project_name=name
    )


def _find_project_name(documents: Sequence[Document], variables: Mapping[str, str], folder: str) -> str:
    written_names = [str(document.content["name"]) for document in documents if document.content.get("name")]
    with suppress(ValueError):  # the conversion reports it
        if name := variables.get(PROJECT_VARIABLE) or interpolate_variables("".join(written_names[-1:]), variables, []):
            return name
    return normalize_project_name(folder)


class _Merger:
    """Merges Compose files, and limits how many files and values that may take."""

    def __init__(self, reader: ProjectReader) -> None:
        self._reader = reader
        self._value_count = 0
        self.documents: list[Document] = []
        self.included_variables: dict[KeyPath, Mapping[str, str]] = {}

    def merge_documents(
        self, documents: Sequence[Document], folder: str, variables: Mapping[str, str], depth: int
    ) -> Content:
        """Return the merged content of the files, with `extends` and `include` resolved. Their relative paths start at
        `folder`.

        `depth` counts the includes that led here, to detect circles. At 0, `variables` are filled in only for `extends` and
        `include`; deeper, in the whole files.
        """
        content: Content = {}
        for document in documents:
            file_content: Content = dict(document.content)
            if isinstance(services := file_content.get("services"), dict):
                file_content["services"] = {
                    name: self._resolve_extends(document, folder, name, variables) for name in services
                }
            if depth:
                file_content = _rebase_paths(self._interpolate(file_content, document, variables), folder)
            self._resolve_includes(file_content, document, folder, variables, depth)
            content = _merge_values(
                content, self._copy_within_limits(file_content, document) if content else file_content, ()
            )
        for document in self.documents:
            if document.has_tags:
                return self._map_strings(content, document, lambda text: text)  # type: ignore[no-any-return]
        return content

    def read_document(self, path: str) -> Document:
        """Read one Compose file and add it to the list of files read. Raises InventoryError if there are too many."""
        self.documents.append(self._reader.read_document(posixpath.normpath(path)))
        if len(self.documents) > MOST_FILES:
            raise _make_error(
                self.documents[0], (), f"it includes more than {MOST_FILES} other files", "Split it into several apps"
            )
        return self.documents[-1]

    def _resolve_extends(
        self, document: Document, folder: str, name: object, variables: Mapping[str, str], chain: Sequence[object] = ()
    ) -> Any:
        """Return a service merged over the one that it extends. Its paths are relative to `folder`, like those of the
        document.

        `variables` are filled into the reference, and into a base from another folder. `chain` has the services that
        led here. Raises InventoryError for a loop, a very long chain, or a missing base.
        """
        services: Any = document.content["services"]
        service = services[name]
        place = ("services", str(name), "extends")
        if not isinstance(service, dict) or service.get("extends") is None:
            return service
        link = (posixpath.normpath(document.source), name)
        if link in chain:
            raise _make_error(document, place, "the services extend each other in a loop", "Remove one extends")
        if len(chain) >= LONGEST_CHAIN:
            raise _make_error(
                document, place, f"more than {LONGEST_CHAIN} services extend each other", "Remove some extends"
            )
        reference = self._interpolate(service["extends"], document, variables)
        reference = reference if isinstance(reference, dict) else {"service": reference}
        base_name = str(reference.get("service"))
        file = str(reference.get("file") or "")
        source = self.read_document(posixpath.join(folder, file)) if file else document
        if not isinstance(base_services := source.content.get("services"), dict) or base_name not in base_services:
            raise _make_error(
                document, place, f"{source.source} has no service {quote_value(base_name)}", "Specify one of its services"
            )
        base_folder = posixpath.dirname(file)
        base = self._resolve_extends(source, posixpath.join(folder, base_folder), base_name, variables, (*chain, link))
        if base_folder:
            base = _rebase_service_paths(self._interpolate(base, source, variables), base_folder)
        overrides = {key: value for key, value in service.items() if key != "extends"}
        return _merge_values(base, self._copy_within_limits(overrides, document), place[:2])

    def _resolve_includes(
        self, content: Content, document: Document, folder: str, variables: Mapping[str, str], depth: int
    ) -> None:
        """Replace the key `include` of `content` by the services and other resources of the included files, in place.

        `variables` override those of the included projects' own files, and both are recorded in `included_variables`.
        `depth` counts the nested includes. Raises InventoryError beyond `DEEPEST`, or for an entry without a path.
        """
        for written_entry in _convert_to_list(self._interpolate(content.pop("include", None), document, variables)):
            entry = written_entry if isinstance(written_entry, dict) else {"path": written_entry}
            paths = [posixpath.join(folder, str(path)) for path in _convert_to_list(entry.get("path"))]
            if not paths or depth > DEEPEST:
                problem = f"the files include each other in a loop, or more than {DEEPEST} deep"
                raise _make_error(document, ("include",), problem if paths else "an entry has no path", "Correct it")
            project_folder = (
                posixpath.join(folder, str(entry.get("project_directory"))) if entry.get("project_directory") else ""
            )
            project_folder = project_folder or posixpath.dirname(paths[0]) or "."
            env_files = [posixpath.join(folder, str(path)) for path in _convert_to_list(entry.get("env_file"))]
            file_variables = self._reader.read_variables(env_files or [f"{project_folder}/.env"], required=bool(env_files))
            documents = [self.read_document(path) for path in paths]
            included = self.merge_documents(documents, project_folder, {**file_variables, **variables}, depth + 1)
            for kind in RESOURCES:
                if isinstance(included_resources := included.get(kind), dict):
                    local_resources = content[kind] if isinstance(content.get(kind), dict) else {}
                    content[kind] = _merge_values(
                        included_resources, self._copy_within_limits(local_resources, document), (kind,)
                    )
                    for name in included_resources:
                        self.included_variables.setdefault((kind, str(name)), {**file_variables, **variables})

    def _copy_within_limits(self, value: object, document: Document) -> Any:
        """Return a copy of a value, counting its parts towards the size limit, since anchors can multiply what is
        merged."""
        return self._map_strings(value, document, str, keeps_tags=True)

    def _interpolate(self, value: object, document: Document, variables: Mapping[str, str]) -> Any:
        """Return a nested value with its variables filled in, and escaped so that they are not filled in twice.

        A mistake is left for the reader of its key.
        """

        def interpolate_text(text: str) -> str:
            """Return the text with its variables filled in and each `$` escaped; or unchanged if it has a mistake."""
            unset_names: list[str] = []
            try:
                interpolated = interpolate_variables(text, variables, unset_names)
            except ValueError:
                return text
            # A variable without a value adds nothing at the end, where the reader finds it and warns.
            return interpolated.replace("$", "$$") + "".join(f"${{{name}}}" for name in unset_names)

        return self._map_strings(value, document, interpolate_text, keeps_tags=True)

    def _map_strings(
        self, value: object, document: Document, change: Callable[[str], str], *, keeps_tags: bool = False
    ) -> Any:
        """Return a copy of a nested value with `change` applied to each string. Raises InventoryError at the size limit.

        The tags `!reset` and `!override` are dropped, unless `keeps_tags` is true.
        """

        def map_node(node: object, depth: int) -> Any:
            """Copy one value recursively, changing its strings and counting it towards the size limit."""
            self._value_count += 1
            if self._value_count > MOST_VALUES or depth > DEEPEST:
                raise _make_error(document, (), "when expanded, the file is too large", "Split it into several apps")
            if isinstance(node, Replacement):
                return Replacement(map_node(node.value, depth)) if keeps_tags else map_node(node.value, depth)
            if isinstance(node, dict):
                return {key: map_node(child, depth + 1) for key, child in node.items()}
            if isinstance(node, list):
                return [map_node(child, depth + 1) for child in node]
            return change(node) if isinstance(node, str) else node

        return map_node(value, 0)


def _merge_values(base: Any, override: Any, path: KeyPath) -> Any:
    """Return `override` merged over `base`, by Compose's rules for the key at `path`."""
    key = path[-1] if len(path) > 2 and path[0] == "services" else ""
    if isinstance(override, Replacement) or base is None or key in REPLACED_KEYS or len(path) > DEEPEST:
        return override
    base = base.value if isinstance(base, Replacement) else base
    if override is None:
        return base
    if path[2:] == ("build",) and key:
        base = _spell_out_build(base)
        override = _spell_out_build(override)
    if (key in MERGED_BY_NAME and len(path) == 3) or (key in ("args", "labels") and path[2:-1] == ("build",)):
        base = convert_to_mapping(base)
        override = convert_to_mapping(override)
    if isinstance(base, dict) and isinstance(override, dict):
        merged = dict(base)
        for name, value in override.items():
            if isinstance(value, Replacement) and value.value is None and name in base:
                del merged[name]
            else:
                merged[name] = _merge_values(base.get(name), value, (*path, str(name)))
        return merged
    if not isinstance(base, list) and not isinstance(override, list) and (key not in CONCATENATED_KEYS or len(path) > 3):
        return override
    entries = [*_convert_to_list(base), *_convert_to_list(override)]
    return list({_compute_merge_key(entry, by_target=key in MERGED_BY_TARGET): entry for entry in entries}.values())


def _spell_out_build(value: Any) -> Any:
    return {"context": value} if isinstance(value, str) else value


def remove_services(document: Document, names: Collection[str]) -> Document:
    """Return the document without these services. The others no longer wait for them."""
    services: Any = document.content["services"]
    remaining_services = {name: service for name, service in services.items() if name not in names}
    for name, service in remaining_services.items():
        if isinstance(service, dict) and isinstance(dependencies := convert_to_mapping(service.get("depends_on")), dict):
            remaining_services[name] = service | {
                "depends_on": {other: condition for other, condition in dependencies.items() if other not in names}
            }
    return replace(document, content={**document.content, "services": remaining_services})


def convert_to_mapping(value: object) -> object:
    """Convert a list of `NAME=VALUE` or `NAME` into a dict. Any other value is returned as it is."""
    if not isinstance(value, list) or not all(isinstance(entry, str) for entry in value):
        return value
    return {name: text if equals else None for name, equals, text in (entry.partition("=") for entry in value)}


def _compute_merge_key(entry: object, *, by_target: bool) -> object:
    """Return the key by which a list entry replaces an earlier one in a merge: its text, or its target in the container.

    `by_target` selects the target, as for mounts. An entry that is no string and gives no target is keyed by its identity.
    """
    if not isinstance(entry, str):
        target = (entry.get("target") or entry.get("source")) if by_target and isinstance(entry, dict) else None
        return target.rstrip("/") if isinstance(target, str) else id(entry)
    if not by_target:
        return entry
    masked = VARIABLE.sub(lambda match: match[0].replace(":", "\0"), entry)
    return masked.split(":")[:2][-1].replace("\0", ":").rstrip("/")


def _convert_to_list(value: object) -> list[Any]:
    if value is None:
        return []
    return value if isinstance(value, list) else [value]


def _rebase_paths(content: Content, folder: str) -> Content:
    """Return the content with its relative paths starting at the first Compose file instead of at `folder`."""
    changes: dict[str, Callable[[Any], Any]] = {
        "services": lambda service: _rebase_service_paths(service, folder),
        **dict.fromkeys(("configs", "secrets"), lambda declaration: _rebase_key(declaration, "file", folder)),
    }
    resources_by_kind = {kind: resources for kind in changes if isinstance(resources := content.get(kind), dict)}
    return content | {
        kind: {name: changes[kind](resource) for name, resource in resources.items()}
        for kind, resources in resources_by_kind.items()
    }


def _rebase_service_paths(service: Any, folder: str) -> Any:
    """Return the service with `folder` put before the relative paths of its `volumes`, `env_file` and `build`."""

    def rebase_mount(entry: Any) -> Any:
        if isinstance(entry, str) and entry.startswith("."):
            source, colon, rest = entry.partition(":")
            return f"{_rebase_path(folder, source)}{colon}{rest}"
        return _rebase_key(entry, "source", folder) if isinstance(entry, dict) and entry.get("type") == "bind" else entry

    def rebase_env_file(entry: Any) -> Any:
        return _rebase_path(folder, entry) if isinstance(entry, str) else _rebase_key(entry, "path", folder)

    if not isinstance(service, dict):
        return service
    rebased_service = dict(service)
    for key, change in (("volumes", rebase_mount), ("env_file", rebase_env_file)):
        if isinstance(value := service.get(key), Replacement):
            rebased_service[key] = Replacement([change(entry) for entry in _convert_to_list(value.value)])
        elif value is not None:
            rebased_service[key] = [change(entry) for entry in _convert_to_list(value)]
    build = service.get("build")
    if isinstance(build, Replacement):
        rebased_service["build"] = Replacement(_rebase_build(build.value, folder))
    elif build is not None:
        rebased_service["build"] = _rebase_build(build, folder)
    return rebased_service


def _rebase_build(build: Any, folder: str) -> Any:
    if not isinstance(build := _spell_out_build(build), dict) or REMOTE_CONTEXT.match(str(build.get("context"))):
        return build
    return _rebase_key({"context": "."} | build, "context", folder)


def _rebase_key(entry: Any, key: str, folder: str) -> Any:
    """Return the mapping with `folder` put before the relative path at `key`. Any other value is returned unchanged."""
    return (
        entry | {key: _rebase_path(folder, entry[key])}
        if isinstance(entry, dict) and isinstance(entry.get(key), str)
        else entry
    )


def _rebase_path(folder: str, path: str) -> str:
    """Return the path with `folder` put before it, unless it begins with `/`, `~` or a variable."""
    if path.startswith(("/", "~", "$")):
        return path
    full_path = posixpath.normpath(posixpath.join(folder, path))
    return full_path if full_path.startswith(("/", "../")) or full_path in (".", "..") else f"./{full_path}"


def _make_error(document: Document, path: KeyPath, problem: str, fix: str) -> InventoryError:
    return InventoryError([Mistake(document.source, document.line_of(path), format_key_path(path), problem, fix)])
