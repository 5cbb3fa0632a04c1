"""Reads the routes of Compose projects in local folders, with the settings of the proxies that they include."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import ServiceDraft
from picluster.apps.compose.project import ComposeProject
from picluster.apps.compose.section import ConversionNotes, Section
from picluster.apps.moves.old_routes import read_guarded_routes
from picluster.apps.moves.projects import OldContainer, OldMount
from picluster.apps.routes.route import Route
from picluster.core.model.containers import is_within
from picluster.errors import PiclusterError
from picluster.provision.steps import MAX_INLINE_BYTES

PROXY_IMAGE = re.compile(
    r"(?:[\w.-]+\.\w+/)?(?:(?:library/|traefik/)?traefik|(?:nginxproxy|nginx-proxy|jwilder)/nginx-proxy"
    r"|(?P<caddy>lucaslorentz/caddy-docker-proxy))(?:[:@].*)?"
)
"""The images of their makers. Any other may have settings of its own."""
UNREADABLE_KEYS = ("build", "entrypoint", "volumes_from")
"""With one of these, the Compose file does not tell which settings a proxy starts with."""
Sources = Mapping[str, Path | bytes | None]
"""What a container has at each of its mounts: a path on this machine, a content, or something unknown, such as a volume."""


def read_folder_routes(projects: Mapping[str, tuple[ComposeProject, ConvertedProject]]) -> list[Route]:
    """Return every route of the projects, whose keys become those of `Route.projects`.

    As on a machine with Docker, a route has an objection unless its proxy is among them, and its settings were understood.
    """
    labelled = [replace(one, project=name) for name, (_, imported) in projects.items() for one in imported.labelled]
    proxies = []
    sources: dict[str, Sources] = {}
    for name, (project, imported) in projects.items():
        for part, draft in zip(imported.names, imported.services, strict=True):
            if not PROXY_IMAGE.fullmatch(draft.image):
                continue
            top = Section(ConversionNotes(project.merged_document, project.variables), project.merged_document.content)
            service = top.read_sections("services")[part]
            if not any(key in service for key in UNREADABLE_KEYS):
                key = f"{name}/{part}"
                sources[key] = dict(_list_sources(project, top, service))
                proxies.append(_describe_proxy(key, draft, service, sources[key]))
    return read_guarded_routes(labelled, proxies, lambda key, path: _read_files(sources[key], path), "")


def _describe_proxy(key: str, draft: ServiceDraft, service: Section, sources: Sources) -> OldContainer:
    """Return the container that Docker would create for the service, as far as a proxy's settings depend on it."""
    image = PROXY_IMAGE.fullmatch(draft.image)
    arguments = draft.plain_command or (["docker-proxy"] if image and image["caddy"] else [])
    variables = (f"{name}={value}" for name, value in (draft.environment | draft.passwords).items())
    return OldContainer(
        id=key,
        name=key,
        part=key,
        image=draft.image,
        image_id="",
        is_running=True,
        has_failed=False,
        restart="",
        mounts=tuple(OldMount("", target, is_volume=False, is_written=False) for target in sources),
        exposed=(),
        settings="\n".join((*arguments, *variables)),
        working_folder=service.read_text("working_dir") or "/",
        published=tuple(port for port in draft.ports if port.protocol == "tcp"),
        host_network=draft.host_network,
    )


def _list_sources(project: ComposeProject, top: Section, service: Section) -> Iterator[tuple[str, Path | bytes | None]]:
    """Yield the entries of `Sources` for the service's volumes, configs and secrets."""
    for mount in service.read_entries("volumes"):
        if isinstance(mount, str):
            source, target, *_ = mount.split(":") if ":" in mount else ("", mount)
            is_bind = source.startswith((".", "/", "~"))
        else:
            source, target = (mount.read_text(key) or "" for key in ("source", "target"))
            is_bind = mount.read_text("type") == "bind"
        yield posixpath.normpath(target), project.files.resolve_path(source) if is_bind else None
    for kind, folder in (("configs", "/"), ("secrets", "/run/secrets")):
        for entry in service.read_entries(kind):
            name = entry if isinstance(entry, str) else entry.read_text("source") or ""
            target = posixpath.join(folder, name if isinstance(entry, str) else entry.read_text("target") or name)
            declaration = top.read_sections(kind)[name]
            file, content = map(declaration.read_text, ("file", "content"))
            inline = content.encode() if content else None
            yield posixpath.normpath(target), project.files.resolve_path(file) if file else inline


def _read_files(sources: Sources, path: str) -> dict[str, bytes]:
    """Return the file at this path in the container, or all files below it. Raises PiclusterError if any is unknown."""
    innermost = max((target for target in sources if is_within(path, target)), key=len, default=path)
    files = {}
    for target in sorted(target for target in sources if target == innermost or is_within(target, path)):
        source = sources[target]
        if isinstance(source, bytes):
            files[target] = source
            continue
        try:
            if source is None or not source.exists():
                raise PiclusterError(f"{target} is not a file or folder on this computer")
            start = max(path, target, key=len)
            for file in _walk_files(source / posixpath.relpath(start, target)):
                if file.stat().st_size > MAX_INLINE_BYTES:
                    raise PiclusterError(f"{file} is too large")
                files[posixpath.normpath(f"{target}/{file.relative_to(source).as_posix()}")] = file.read_bytes()
        except OSError as error:
            raise PiclusterError(f"{error.filename}: {error.strerror}") from error
    return files


def _walk_files(path: Path) -> Iterator[Path]:
    """Raises OSError for what may not be read, where `Path.rglob` would leave it out."""
    try:
        children = sorted(path.iterdir())
    except FileNotFoundError:
        if path.is_symlink():  # it may lead to a file in the container
            raise
    except NotADirectoryError:
        yield from [path] if path.is_file() else ()
    else:
        for child in children:
            yield from _walk_files(child)
