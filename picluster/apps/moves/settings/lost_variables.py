"""Works out the variables that Compose had from a shell or from a manager such as CasaOS."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from picluster.apps.compose.merging import convert_to_mapping
from picluster.apps.compose.section import HOME_FOLDERS
from picluster.apps.compose.variables import NAME, fill
from picluster.apps.moves.projects import OldContainer, OldProject

PLACEHOLDER = "\0"
"""No value that Docker has can contain this character."""


@dataclass(frozen=True, slots=True)
class _Use:
    """A text of the file with variables, which has become one of the `results` in Docker."""

    text: str
    results: Sequence[str]

    def fits(self, variables: Mapping[str, str]) -> bool:
        with suppress(ValueError):
            return fill(self.text, variables, []) in self.results
        return False

    def solve(self, name: str, variables: Mapping[str, str]) -> str | None:
        """Return the value of this variable that explains Docker's result, if there is exactly one."""
        missing: list[str] = []
        try:
            first, *rest = map(re.escape, fill(self.text, {**variables, name: PLACEHOLDER}, missing).split(PLACEHOLDER))
        except ValueError:
            return None
        if missing or not rest:
            return None
        pattern = re.compile(f"{first}(?P<value>.*){'(?P=value)'.join(rest)}", re.DOTALL)
        values = {match["value"] for match in map(pattern.fullmatch, self.results) if match}
        return values.pop() if len(values) == 1 else None


def list_variable_names(text: str) -> list[str]:
    return list(dict.fromkeys(re.findall(rf"\$\{{?({NAME.pattern})", text.replace("$$", ""))))


def infer_variables(services: Mapping[str, Any], variables: Mapping[str, str], project: OldProject) -> dict[str, str]:
    """Return the variables to set, so that more of the file gives what Docker runs, and nothing ceases to."""
    uses = [
        use
        for container in project.containers
        if isinstance(services.get(container.part), dict)
        for use in _list_uses(services[container.part], container)
        if "$" in use.text
    ]
    inferred: dict[str, str] = {}
    for use in sorted(uses, key=lambda use: len(list_variable_names(use.text))):
        known = {**HOME_FOLDERS, **variables, **inferred}
        if use.fits(known):
            continue
        for name in (name for name in list_variable_names(use.text) if name not in HOME_FOLDERS):
            value = use.solve(name, known)
            if value is None or (known.get(name, "").startswith((".", "~")) and value.startswith("/")):
                continue  # Docker has only made the path absolute
            if all(other.fits(known | {name: value}) for other in uses if other is use or other.fits(known)):
                inferred[name] = value
                break
    return inferred


def _list_uses(service: Mapping[str, Any], container: OldContainer) -> Iterator[_Use]:
    config = container.inspected["Config"]
    texts = {"image": container.image, "container_name": container.name, "restart": container.restart}
    texts |= {"user": config.get("User", ""), "hostname": config.get("Hostname", "")}
    yield from (_Use(str(service.get(key)), [result]) for key, result in texts.items())
    for key, results in (("environment", container.variables), ("labels", container.labels)):
        pairs = convert_to_mapping(service.get(key))
        for name, text in pairs.items() if isinstance(pairs, dict) else ():
            if name in results and (text is not None or key == "environment"):
                yield _Use(f"${{{name}}}" if text is None else str(text), [results[name]])
    ports = [f"{port.at}:{port.number}:{port.inside}/{port.protocol}".lstrip(":") for port in container.ports]
    for item in _list_items(service, "ports"):
        if isinstance(item, dict):
            numbers = [str(port.number) for port in container.ports if str(port.inside) == item.get("target")]
            yield _Use(str(item.get("published")), numbers)
        else:
            yield _Use(item if "/" in item else f"{item}/tcp", ports)
    binds = [f"{mount.source}:{mount.target}" for mount in container.mounts if not mount.is_volume]
    for item in _list_items(service, "volumes"):
        text = f"{item.get('source')}:{item.get('target')}" if isinstance(item, dict) else re.sub(r":[a-zZ,]+$", "", item)
        if not re.match(r"\$\{\w+:?-[.~]", text):  # such a default is a relative path
            yield _Use(text, binds)


def _list_items(service: Mapping[str, Any], key: str) -> list[Any]:
    return [item for item in service[key] if isinstance(item, str | dict)] if isinstance(service.get(key), list) else []
