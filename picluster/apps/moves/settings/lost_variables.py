"""Works out the variables that Compose had from a shell or from a manager such as CasaOS."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from picluster.apps.compose.merging import convert_to_mapping
from picluster.apps.compose.section import HOME_FOLDERS
from picluster.apps.compose.variables import NAME, interpolate_variables
from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.core.frozen import frozen_dataclass

PLACEHOLDER = "\0"
"""No value that Docker has can contain this character."""


@frozen_dataclass
class _VariableUse:
    """A text of the file with variables, which has become one of the `results` in Docker."""

    text: str
    results: Sequence[str]

    def fits(self, variables: Mapping[str, str]) -> bool:
        """Return whether the text, with these variables filled in, gives one of the values that Docker has."""
        with suppress(ValueError):
            return interpolate_variables(self.text, variables, []) in self.results
        return False

    def solve(self, name: str, variables: Mapping[str, str]) -> str | None:
        """Return the value of the variable `name` with which the text gives Docker's result, or None unless there is exactly
        one.

        `variables` has the values that are known already. If the text needs another unknown one, the result is None.
        """
        missing: list[str] = []
        try:
            first, *rest = map(
                re.escape, interpolate_variables(self.text, {**variables, name: PLACEHOLDER}, missing).split(PLACEHOLDER)
            )
        except ValueError:
            return None
        if missing or not rest:
            return None
        pattern = re.compile(f"{first}(?P<value>.*){'(?P=value)'.join(rest)}", re.DOTALL)
        values = {match["value"] for match in map(pattern.fullmatch, self.results) if match}
        return values.pop() if len(values) == 1 else None


def list_variable_names(text: str) -> list[str]:
    """Return the distinct names that a text uses as `$NAME` or `${NAME}`, in their order."""
    return list(dict.fromkeys(re.findall(rf"\$\{{?({NAME.pattern})", text.replace("$$", ""))))


def infer_variables(services: Mapping[str, Any], variables: Mapping[str, str], project: OldProject) -> dict[str, str]:
    """Deduce the values of a Compose file's variables from Docker's containers, and return those that have to be set.

    A value is taken only if every text that agreed with Docker still does so with it.
    """
    uses = [
        use
        for container in project.containers
        if isinstance(services.get(container.part), dict)
        for use in _list_uses(services[container.part], container)
        if "$" in use.text
    ]
    inferred: dict[str, str] = {}
    for use in sorted(uses, key=lambda use: len(list_variable_names(use.text))):
        known_variables = {**HOME_FOLDERS, **variables, **inferred}
        if use.fits(known_variables):
            continue
        for name in (name for name in list_variable_names(use.text) if name not in HOME_FOLDERS):
            value = use.solve(name, known_variables)
            if value is None or (known_variables.get(name, "").startswith((".", "~")) and value.startswith("/")):
                continue  # Docker has only made the path absolute
            if all(
                other.fits(known_variables | {name: value}) for other in uses if other is use or other.fits(known_variables)
            ):
                inferred[name] = value
                break
    return inferred


def _list_uses(service: Mapping[str, Any], container: OldContainer) -> Iterator[_VariableUse]:
    """Yield the texts of a Compose service that may have variables, each with the container's values that it may have
    become."""
    config = container.inspected["Config"]
    texts = {"image": container.image, "container_name": container.name, "restart": container.restart}
    texts |= {"user": config.get("User", ""), "hostname": config.get("Hostname", "")}
    yield from (_VariableUse(str(service.get(key)), [docker_value]) for key, docker_value in texts.items())
    for key, docker_values in (("environment", container.variables), ("labels", container.labels)):
        pairs = convert_to_mapping(service.get(key))
        for name, text in pairs.items() if isinstance(pairs, dict) else ():
            if name in docker_values and (text is not None or key == "environment"):
                yield _VariableUse(f"${{{name}}}" if text is None else str(text), [docker_values[name]])
    ports = [f"{port.at}:{port.number}:{port.inside}/{port.protocol}".lstrip(":") for port in container.ports]
    for entry in _get_list_entries(service, "ports"):
        if isinstance(entry, dict):
            numbers = [str(port.number) for port in container.ports if str(port.inside) == entry.get("target")]
            yield _VariableUse(str(entry.get("published")), numbers)
        else:
            yield _VariableUse(entry if "/" in entry else f"{entry}/tcp", ports)
    binds = [f"{mount.source}:{mount.target}" for mount in container.mounts if not mount.is_volume]
    for entry in _get_list_entries(service, "volumes"):
        text = (
            f"{entry.get('source')}:{entry.get('target')}" if isinstance(entry, dict) else re.sub(r":[a-zZ,]+$", "", entry)
        )
        if not re.match(r"\$\{\w+:?-[.~]", text):  # such a default is a relative path
            yield _VariableUse(text, binds)


def _get_list_entries(service: Mapping[str, Any], key: str) -> list[Any]:
    """Return the strings and mappings in the service's list under `key`, or an empty list if the value is no list."""
    return [entry for entry in service[key] if isinstance(entry, str | dict)] if isinstance(service.get(key), list) else []
