"""Finds the containers of a Compose project that only manage Docker, such as Watchtower. The app runs without them."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from picluster.apps.compose.app_sections import explain_docker_tool
from picluster.apps.compose.mounts import NO_DATA
from picluster.apps.compose.project import ComposeProject
from picluster.apps.compose.section import ConversionNotes, Section
from picluster.apps.compose.start_order import COMPLETED
from picluster.inventory.images.known_images import ImageRole, find_known_image

SOCKET_PROXY_URL = re.compile(r"(?:tcp|http)://[\w-]+:2375\b")
"""Docker's API at a name without a domain, as a container has."""


def find_tools(images: Mapping[str, str], parts_with_socket: Collection[str]) -> dict[str, str]:
    """Return the services that only manage Docker, each with the reason why it cannot run on nodes.

    The keys of both the result and `images` are service names of the Compose file. A known tool counts only if it is in
    `parts_with_socket`, the services that mount Docker's socket, or if the file has a socket proxy. If any counts, the
    companions of tools are returned too.
    """
    roles = {part: find_known_image(image).role for part, image in images.items()}
    has_socket_proxy = ImageRole.SOCKET_PROXY in roles.values()
    tools = {
        part: explain_docker_tool(images[part])
        for part, role in roles.items()
        if role is ImageRole.DOCKER_TOOL and (has_socket_proxy or part in parts_with_socket)
    }
    companions = [part for part, role in roles.items() if tools and role in (ImageRole.SOCKET_PROXY, ImageRole.COMPANION)]
    return tools | {part: f"it serves {min(tools)}" for part in companions}


def leave_out_tools(project: ComposeProject) -> tuple[ComposeProject, list[str]]:
    """Return the project without the services that only manage Docker, and a message about each of them.

    A project that has no other services, or only some that prepare these, stays whole.
    """
    tools = _find_project_tools(project)
    if len(tools) == len(project.parts):
        return project, []
    return project.leave_out(tools), [f"The service {part} is skipped because {reason}." for part, reason in tools.items()]


def has_only_tools(project: ComposeProject) -> bool:
    return len(_find_project_tools(project)) == len(project.parts)


def _find_project_tools(project: ComposeProject) -> dict[str, str]:
    document = project.merged_document
    services = Section(ConversionNotes(document, project.variables), document.content).read_sections("services")
    images = {part: section.read_text("image") or "" for part, section in services.items()}
    sources = {part: _list_mount_sources(section) for part, section in services.items()}
    with_socket = [part for part in services if any("docker.sock" in source for source in sources[part])]
    tools = find_tools(images, [*with_socket, *(part for part, section in services.items() if _calls_socket_proxy(section))])
    others = [part for part in services if part not in tools]
    served = {part: [tool for tool in tools if _prepares(part, tool, services)] for part in others}
    return tools | {part: f"it serves {served[part][0]}" for part in others if all(served.values())}


def _calls_socket_proxy(service: Section) -> bool:
    """Tell whether the service gets Docker's API from a container in one of its networks, which may be another project's."""
    settings = (*service.read_pairs("environment").values(), *service.read_texts("command"))
    return "networks" in service and any(SOCKET_PROXY_URL.search(setting or "") for setting in settings)


def _prepares(part: str, tool: str, services: Mapping[str, Section]) -> bool:
    """Tell whether a service only runs once for a tool: the tool waits for its end, or it ends and shares a mount."""
    dependency = services[tool].read_sections("depends_on").get(part)
    if dependency and dependency.read_text("condition") == COMPLETED:
        return True
    ends = (services[part].read_text("restart") or "").startswith(("no", "false", "on-failure"))
    shares_mount = bool(_list_mount_sources(services[part]) & _list_mount_sources(services[tool]))
    return ends and "ports" not in services[part] and (shares_mount or dependency is not None)


def _list_mount_sources(service: Section) -> set[str]:
    """System paths, such as /etc/localtime, are left out, except for Docker's socket."""
    mounts = (
        mount if isinstance(mount, str) else mount.read_text("source") or "" for mount in service.read_entries("volumes")
    )
    sources = {mount.partition(":")[0] for mount in mounts}
    return {source for source in sources if source and ("docker.sock" in source or not NO_DATA.fullmatch(source))}
