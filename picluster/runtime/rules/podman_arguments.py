"""Turns a container's settings into the arguments of `podman run`, just before that starts."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from picluster.core.unit_steps import SECRET_WORD
from picluster.runtime.unit_settings import PAIR_OPTIONS, Pair, Ports, UnitSettings

PATH_OPTIONS = {"--env-file": "environment_files", "--label-file": "label_files", "--hooks-dir": "hook_folders"}
KINDS = {
    "service_options": r"--(name|rm|detach|sdnotify|attach|log-[a-z]+|health[a-z-]*|tty|interactive|publish)(=|$)",
    "network_options": r"--(ip|mac-address|add-host|dns|dns-[a-z]+)=|--sysctl=net\.",
    "process_options": r"--(device|init|sysctl)(=|$)",
}
"""How the options begin that are not for every container of a service."""


def build_arguments(settings: UnitSettings) -> list[str]:
    """Of options with the same name, Podman takes the last. So those of the owner follow the fields."""
    return [
        *([f"--log-opt=path={settings.log}"] if settings.log else []),
        *map(format_publish_option, settings.ports),
        *settings.service_options,
        *(f"--network={network}" for network in settings.networks),
        *settings.network_options,
        *(f"--volume={source}:{target}{flags and f':{flags}'}" for source, target, flags in settings.mounts),
        *(
            f"{option}={name}" if value is None else f"{option}={name}={value}"
            for option, field in PAIR_OPTIONS.items()
            for name, value in getattr(settings, field)
        ),
        *(f"{option}={path}" for option, field in PATH_OPTIONS.items() for path in getattr(settings, field)),
        *([] if settings.entrypoint is None else [f"--entrypoint={settings.entrypoint}"]),
        *([f"--workdir={settings.working_directory}"] if settings.working_directory else []),
        *settings.process_options,
        *settings.options,
        settings.image,
        *settings.command,
    ]


def format_publish_option(ports: Ports) -> str:
    def format_range(first: int) -> str:
        return str(first) if ports.length == 1 else f"{first}-{first + ports.length - 1}"

    address = f"[{ports.at}]" if ":" in ports.at else ports.at
    outer = format_range(ports.number) if ports.number else ""
    mapping = f"{address}:{outer}:{format_range(ports.inside)}".lstrip(":")
    return f"--publish={mapping}/{ports.protocol}"


def add_options(settings: UnitSettings, words: Iterable[str]) -> UnitSettings:
    """Return the settings with options that come as words, as those of the owner do. Each is `--NAME` or `--NAME=VALUE`."""
    for word in words:
        option, equals, text = word.partition("=")
        name, has_value, value = text.partition("=")
        if option in PAIR_OPTIONS and name:
            settings = settings.extend_field(PAIR_OPTIONS[option], Pair(name, value if has_value else None))
        elif option in PATH_OPTIONS and equals:
            settings = settings.extend_field(PATH_OPTIONS[option], text)
        elif option == "--entrypoint" and equals:
            settings = settings._replace(entrypoint=text)
        elif option == "--workdir" and equals:
            settings = settings._replace(working_directory=text)
        else:
            settings = settings.extend_field(next((kind for kind in KINDS if re.match(KINDS[kind], word)), "options"), word)
    return settings


def insert_secrets(settings: UnitSettings, variables: Mapping[str, str]) -> UnitSettings:
    """Replace each `SECRET_WORD` by the unit's variable. A secret option may be a label, an annotation or the entry point,
    and counts less than the container's other settings."""

    def insert(words: Sequence[str]) -> list[str]:
        return [variables.get(word[2:-1], "") if SECRET_WORD.fullmatch(word) else word for word in words]

    result = settings._replace(labels=(), annotations=(), options=())
    for word, revealed in zip(settings.options, insert(settings.options), strict=True):
        result = result.extend_field("options", word) if revealed == word else add_options(result, [revealed])
    return result._replace(
        entrypoint=result.entrypoint if settings.entrypoint is None else settings.entrypoint,
        labels=[*result.labels, *settings.labels],
        annotations=[*result.annotations, *settings.annotations],
        command=insert(settings.command),
        ready=insert(settings.ready),
        health=insert(settings.health),
    )
