"""Reads the key `build` of a Compose file's services (docs.docker.com/reference/compose-file/build)."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping

from picluster.apps.compose.draft import Stack
from picluster.apps.compose.section import Reasons, Section
from picluster.core.frozen import replace
from picluster.inventory.apps import Weight, part_name
from picluster.inventory.images.builds import BUILT_PREFIX, BUILT_SUFFIX, Build, BuildSecret, is_built_image
from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.value_reader import quote_value
from picluster.services.containers.inventory import expand_image_reference

REMOTE_CONTEXT = re.compile(r"[a-z][a-z0-9+]+://|git@|github\.com/")
SECRET_NAME = re.compile(r"\w[\w.-]*")
BUILDING_POLICIES = ("build", "never")
UNNEEDED_KEYS = ("cache_from", "cache_to", "tags", "platforms", "isolation", "provenance", "sbom")
"""They concern other machines and registries. The image is built for the Pis, and stays in the cluster."""
REFUSED_KEYS: Reasons = {
    "ssh": ("a build on a Pi cannot use your SSH agent", "Pass a key or token as a build secret, or fetch the files first"),
    "additional_contexts": ("a build has only one context", "Use a context that has all the files, or a stage"),
}
IGNORED_KEYS: Reasons = {
    "no_cache": ("an image is built only when its source has changed", "To build it again, run picluster up --build"),
    "pull": ("base images are pinned like other images", "To build on newer ones, run picluster services update"),
    **dict.fromkeys(
        ("privileged", "entitlements", "extra_hosts", "shm_size", "ulimits"),
        ("builds run without this setting", "Check whether the build works without it"),
    ),
}


def read_builds(services: Mapping[str, Section], stack: Stack) -> tuple[Build, ...]:
    """Return a build for each image that `up` builds.

    Services with equal settings share one image. So does a service without `build` that names the `image` of another.
    `services` includes the stopped ones, which may still describe the image of others.
    """
    builds: dict[Build, Build] = {}
    images: dict[str, str] = {}
    by_written_image: dict[str, Build] = {}

    def add_service(name: str, settings: Build) -> None:
        running = (stack.service_names[name],) if name in stack.service_names else ()
        build = builds.get(settings) or replace(settings, image=settings.image or _name_image(name, stack))
        builds[settings] = replace(build, services=(*build.services, *running))
        images[name] = build.image

    for name, section in services.items():
        if stack.target.is_app and "build" in section and _is_built(name, section, stack):
            settings = _read_settings(section, stack)
            if migrated_image := stack.target.part_images.get(name):
                settings = replace(settings, image=migrated_image, is_migrated=True)
            add_service(name, settings)
            if not (settings.is_migrated or settings.refusals or images[name] in stack.target.images):
                _note_missing_dockerfile(section, stack)
            if image := section.read_text("image"):
                by_written_image.setdefault(_complete_name(image), settings)
    for name, section in services.items():
        shared = by_written_image.get(_complete_name(section.read_text("image") or ""))
        if shared and name not in images and name not in stack.target.part_images:
            add_service(name, shared)
    return tuple(build for build in builds.values() if build.services)


def _name_image(name: str, stack: Stack) -> str:
    service = stack.service_names.get(name) or part_name(stack.target.name, name, stack.target.main)
    return f"{BUILT_PREFIX}{service}{BUILT_SUFFIX}"


def _complete_name(image: str) -> str:
    return expand_image_reference(image if ":" in image.rpartition("/")[2] else f"{image}:latest")


def has_owner(image: str) -> bool:
    """Return whether the name is like one that people push to a registry."""
    return "/" in image and not image.startswith(BUILT_PREFIX)


def _is_built(name: str, section: Section, stack: Stack) -> bool:
    """Choose between `build` and `image`. What `up` has pinned decides first, so that all computers choose alike."""
    image = section.read_text("image") or ""
    policy = section.peek().read_text("pull_policy") or ""
    if name in stack.target.part_images:
        return is_built_image(stack.target.part_images[name]) and not _has_refused_keys(section.peek())
    if not image:
        return True
    if "@" in image or (has_owner(image) and policy not in ("", *BUILDING_POLICIES)):
        return False
    if _name_image(name, stack) in stack.target.images:
        return True
    is_pulled = expand_image_reference(image) in stack.target.images
    is_buildable = _has_dockerfile(section.peek(), stack) and not _has_refused_keys(section.peek())
    if policy in BUILDING_POLICIES or not has_owner(image):
        return is_buildable or not is_pulled
    if is_pulled and is_buildable:
        fix = "To build it from its source instead, set pull_policy: build"
        stack.notes.add_difference(section.path_of("build"), f"{image} comes from its registry, and is not built", fix)
    return is_buildable and not is_pulled


def _read_paths(service: Section) -> tuple[str, str]:
    """Return the context and the Dockerfile, relative to the Compose file. An inline Dockerfile has no path."""
    if not service.is_section("build"):
        context = service.read_text("build") or "."
        dockerfile = "Dockerfile"
    else:
        section = service.read_section("build")
        context = section.read_text("context") or "."
        dockerfile = section.read_text("dockerfile") or ("" if "dockerfile_inline" in section else "Dockerfile")
        section.skip(*section.keys)
    context = context.replace("\\", "/")
    return context, dockerfile and posixpath.join(context, dockerfile.replace("\\", "/"))


def _choose_spelling(dockerfile: str, stack: Stack) -> str:
    """Like BuildKit, take `dockerfile` in the place of a missing `Dockerfile`."""
    folder, name = posixpath.split(dockerfile)
    lower_case = posixpath.join(folder, name.lower())
    is_lower_case = name == "Dockerfile" and not stack.files.has_source(dockerfile) and stack.files.has_source(lower_case)
    return lower_case if is_lower_case else dockerfile


def _has_dockerfile(service: Section, stack: Stack) -> bool:
    dockerfile = _choose_spelling(_read_paths(service)[1], stack)
    return not dockerfile or stack.files.has_source(dockerfile)


def _note_missing_dockerfile(service: Section, stack: Stack) -> None:
    if not _has_dockerfile(service.peek(), stack):
        problem = f"{service.path[-1]} cannot be built because {posixpath.normpath(_read_paths(service)[1])} does not exist"
        fix = "Put its source there, or correct build"
        stack.notes.add_unsupported(service.path_of("build"), problem, fix, Weight.DOES_NOT_WORK)


def _has_refused_keys(service: Section) -> bool:
    keys = service.read_section("build").keys if service.is_section("build") else ()
    return bool(REMOTE_CONTEXT.match(_read_paths(service)[0]) or REFUSED_KEYS.keys() & keys)


def _read_settings(service: Section, stack: Stack) -> Build:
    """Return the build without its image and services."""
    context, dockerfile = _read_paths(service)
    refusals = []

    def refuse(path: KeyPath, problem: str, fix: str) -> None:
        refusals.append(stack.notes.add_unsupported(path, problem, fix, Weight.DOES_NOT_WORK))

    if REMOTE_CONTEXT.match(context):
        fix = "Clone or unpack it, and set the context to that folder"
        refuse(service.path_of("build"), "the context of a build must be a folder on this computer", fix)
    locate = stack.files.locate_source
    build = Build("", stack.target.name, (), locate(context), dockerfile and locate(_choose_spelling(dockerfile, stack)))
    if not service.is_section("build"):
        return replace(build, refusals=tuple(refusals))
    section = service.read_section("build")
    section.skip("context", "dockerfile", *REFUSED_KEYS)
    section.mark_unneeded(*UNNEEDED_KEYS)
    if dockerfile and "dockerfile_inline" in section:
        refuse(section.path, "the build has both dockerfile and dockerfile_inline", "Delete one of them")
    for key in (key for key in REFUSED_KEYS if key in section):
        refuse(section.path_of(key), *REFUSED_KEYS[key])
    section.skip(*(key for key in ("no_cache", "pull", "privileged") if not section.peek().read_flag(key)))
    written = section.read_pairs("args")
    arguments = {name: service.variables.get(name) if value is None else value for name, value in written.items()}
    build = replace(
        build,
        inline=section.read_text("dockerfile_inline") or "",
        arguments=tuple(sorted((name, value) for name, value in arguments.items() if value is not None)),
        target=(section.read_text("target") or "").lower(),
        secrets=tuple(_read_secrets(section, stack)),
        labels=tuple(sorted((name, value or "") for name, value in section.read_pairs("labels").items())),
        network=_read_network(section),
        refusals=tuple(refusals),
    )
    section.report_unread_keys(IGNORED_KEYS)
    return build


def _read_network(section: Section) -> str:
    network = section.read_text("network") or "default"
    if network not in ("default", "bridge", "host", "none"):
        problem = f"a build cannot join the network {quote_value(network)}"
        section.notes.add_unsupported(section.path_of("network"), problem, "It uses the default network")
    return network if network in ("host", "none") else ""


def _read_secrets(section: Section, stack: Stack) -> Iterator[BuildSecret]:
    for entry in section.read_entries("secrets"):
        source = entry if isinstance(entry, str) else entry.read_text("source") or ""
        name = entry if isinstance(entry, str) else entry.read_text("target") or source
        if not isinstance(entry, str):
            entry.skip("uid", "gid", "mode")  # as with Docker, the Dockerfile sets them
        declaration = stack.declared_files["secrets"].get(source)
        if declaration is None:
            stack.notes.add_mistake(section.path_of("secrets"), f"the file has no {source} under secrets:", "Add it there")
        elif not SECRET_NAME.fullmatch(name):
            problem = f"{quote_value(name)} is not a valid ID for a secret"
            stack.notes.add_mistake(section.path_of("secrets"), problem, "Use the id that RUN --mount=type=secret has")
        else:
            file = declaration.file and stack.files.locate_source(declaration.file)
            yield BuildSecret(name, file, declaration.variable, declaration.content)
