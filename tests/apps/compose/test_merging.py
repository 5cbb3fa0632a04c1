"""Which files Compose reads, and how a later one changes an earlier one (docs.docker.com/reference/compose-file/merge)."""

from pathlib import Path

import pytest

from picluster.apps.compose.document import parse_document
from picluster.apps.compose.merging import merge_compose_files
from picluster.apps.compose.project import ComposeProject, find_compose_file
from picluster.apps.compose.variables import parse_environment_file
from picluster.errors import PiclusterError
from tests.support.tables import cases


class Files(dict):
    folder = Path("project")

    def read_document(self, path):
        return parse_document(self[path], path, is_part=True)

    def read_variables(self, paths, *, required):
        texts = (self[path.removeprefix("./")] if required else self.get(path, "") for path in paths)
        return parse_environment_file("\n".join(texts), {})


def web(keys):
    return f"services: {{web: {{{keys}}}}}\n"


def merged(files, *paths):
    return merge_compose_files(paths, Files(files), {}).content


@cases(
    "first, second, both",
    {
        "a value is replaced": ("user: a", "user: b", "user: b"),
        "no value changes nothing": ("user: a", "user: null", "user: a"),
        "a command is replaced": ("command: [a, b]", "command: [c]", "command: [c]"),
        "so is a test": ("healthcheck: {test: [a], x: y}", "healthcheck: {test: [b]}", "healthcheck: {test: [b], x: y}"),
        "lists are joined": ("ports: ['1:80', '2:80']", "ports: ['2:80', '3:80']", "ports: ['1:80', '2:80', '3:80']"),
        "a value and a list": ("dns: a", "dns: [b]", "dns: [a, b]"),
        "variables by name": ("environment: [A=a, B=b, C]", "environment: {B: c}", "environment: {A: a, B: c, C: null}"),
        "mounts by target": ("volumes: ['a:/a:ro', 'b:/b']", "volumes: ['c:/a/']", "volumes: ['c:/a/', 'b:/b']"),
        "also in the long form": ("volumes: [{source: a, target: /a/}]", "volumes: ['c:/a']", "volumes: ['c:/a']"),
        "secrets by name": ("secrets: [{source: a}, b]", "secrets: [a]", "secrets: [a, b]"),
        "ports not by target": (
            "ports: [{target: a}]",
            "ports: [{target: a, x: y}]",
            "ports: [{target: a}, {target: a, x: y}]",
        ),
        "!override": ("dns: [a]", "dns: !override [b]", "dns: [b]"),
        "!override in the first file": ("dns: !override [a]", "dns: [b]", "dns: [a, b]"),
        "!reset": ("user: a, dns: [a]", "dns: !reset []", "user: a"),
    },
)
def test_an_override_file(first, second, both):
    assert merged({"a": web(first), "b": web(second)}, "a", "b") == parse_document(web(both), "both").content


@cases(
    "entry, written, seen",
    {
        "a folder": ("sub/b", "volumes: ['./d:/d', '../../e:/e']", "volumes: ['./sub/d:/d', '../e:/e']"),
        "no relative path": ("sub/b", "volumes: ['d:/d'], env_file: [/e]", "volumes: ['d:/d'], env_file: [/e]"),
        "a long mount": ("sub/b", "volumes: [{type: bind, source: d}]", "volumes: [{type: bind, source: ./sub/d}]"),
        "a long volume": ("sub/b", "volumes: [{type: volume, source: d}]", "volumes: [{type: volume, source: d}]"),
        "files of variables": ("sub/b", "env_file: [d, {path: e}]", "env_file: [./sub/d, {path: ./sub/e}]"),
        "another directory": ("{path: sub/b, project_directory: other}", "env_file: d", "env_file: [./other/d]"),
        "other variables": ("{path: sub/b, env_file: named.env}", "user: '${WHO}'", "user: me"),
        "unset ones stay": ("sub/b", "user: '${WHO}', image: '${WHAT:?}'", "user: '${WHO}', image: '${WHAT:?}'"),
    },
)
def test_an_included_file_is_seen_from_the_first(entry, written, seen):
    files = {"a": f"include: [{entry}]", "sub/b": web(written), "named.env": "WHO=me"}
    assert merged(files, "a") == parse_document(web(seen), "seen").content


@cases(
    "text, said",
    {
        "no service": ("services: {}", "it has no services"),
        "no path": ("include: [{env_file: a}]", "an entry has no path"),
        "an unknown base": (web("extends: db"), 'has no service "db"'),
        "lists without end": (web(f"dns: !override {'[' * 25}{']' * 25}"), "too large"),
        "keys without end": (web(f"dns: !override {'{a: ' * 25}b{'}' * 25}"), "too large"),
    },
)
def test_what_is_refused(text, said):
    with pytest.raises(PiclusterError, match=said):
        merged({"a": text}, "a")


@cases(
    "named, variables, read",
    {
        "the folder": (".", "", ["compose.yml", "compose.override.yml"]),
        "a file of another name": ("mine.yml", "", ["mine.yml"]),
        "a list": (".", "COMPOSE_FILE=./compose.yml:mine.yml", ["compose.yml", "mine.yml"]),
        "another separator": (
            ".",
            "COMPOSE_PATH_SEPARATOR=,\nCOMPOSE_FILE=mine.yml,compose.yml",
            ["mine.yml", "compose.yml"],
        ),
        "a list without this file": ("compose.yml", "COMPOSE_FILE=mine.yml", ["compose.yml"]),
        "a folder with a list": (".", "COMPOSE_FILE=mine.yml", ["mine.yml"]),
    },
)
def test_which_files_are_read(tmp_path, named, variables, read):
    for name in ("compose.yml", "docker-compose.yml", "compose.override.yml", "docker-compose.override.yml", "mine.yml"):
        (tmp_path / name).write_text(web(f"dns: [{name}]"))
    (tmp_path / ".env").write_text(variables)
    assert ComposeProject(find_compose_file(tmp_path / named)).merged_document.content["services"]["web"]["dns"] == read
