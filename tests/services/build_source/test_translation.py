"""The text that Podman gets. `tests/machines/builds` compares the images that it builds of it with Docker's."""

import pytest

from picluster.errors import InventoryError
from picluster.inventory.images.builds import Build
from picluster.services.build_source.dockerfile import parse_dockerfile
from picluster.services.build_source.source import Entry, EntryKind, Source
from picluster.services.build_source.translation import Base, translate_dockerfile
from tests.services.build_source.test_dockerfile import STAGES


def translate(text, *, platform="linux/arm64", arguments=(), target="", files=()):
    file = parse_dockerfile(text, "Dockerfile", arguments, target)
    entries = tuple(Entry(path, EntryKind.FILE, 0o644, sha256=content) for path, content in dict(files).items())
    source = Source(Build("image", "app", (), "", ""), file, entries, "digest", is_whole_context=False)
    bases = {one.reference: Base(one.reference, "1", {}) for one in file.list_base_images(platform)}
    return translate_dockerfile(source, platform, bases)


def test_podman_gets_only_the_stages_of_the_target_and_each_step_knows_its_line():
    translation = translate(STAGES, target="app")
    assert [line.partition(" --mount")[0] for line in translation.text.splitlines()] == [
        "FROM docker.io/library/golang:1 AS stage0",
        "FROM stage0 AS stage2",
        "FROM docker.io/library/python:3.12 AS stage3",
        "COPY --from=stage2 /tool /tool",
        "RUN",
        'COPY ["app files", "/app/"]',
    ]
    assert [[one.line for one in stage] for stage in translation.origins] == [[4], [9], [10, 11, 14, 15]]


@pytest.mark.parametrize(
    ("platform", "arguments", "values"),
    [
        ("linux/arm64", (), ("linux/arm64", "arm64", "", "linux/arm64")),
        ("linux/arm/v7", (), ("linux/arm/v7", "arm", "v7", "linux/arm/v7")),
        ("linux/arm64", (("TARGETARCH", "aarch64"),), ("linux/arm64", "aarch64", "", "linux/arm64")),
    ],
)
def test_the_platform_is_named_as_by_docker_on_a_pi(platform, arguments, values):
    names = ("TARGETPLATFORM", "TARGETARCH", "TARGETVARIANT", "BUILDPLATFORM")
    translation = translate(f"FROM a\nARG {' '.join(names)}\n", platform=platform, arguments=arguments)
    assert translation.text.splitlines()[1] == "ENV " + " ".join(map('{}="{}"'.format, names, values))
    assert [entry.partition("=")[0] for entry in translation.settings["Env"]] == ["PATH"]


@pytest.mark.parametrize(
    "text",
    [
        "FROM a\nRUN --mount=source=needs,target=needs install\n",
        "FROM a AS one\nCOPY needs /\nFROM one AS two\nFROM a\nRUN --mount=from=two,target=/mnt install\n",
    ],
)
def test_a_step_with_a_mount_runs_again_only_if_what_it_reads_has_changed(text):
    first, same, other = (translate(text, files={"needs": needs, "app": app}).text for needs, app in ("11", "12", "21"))
    assert first == same != other


@pytest.mark.parametrize(
    ("line", "problem"),
    [("ENV A=${B:?}", "B has no value"), ("ENV A=b c", "ENV needs NAME=VALUE"), ("EXPOSE web", "web is not a port")],
)
def test_a_mistake_is_named_with_its_line(line, problem):
    with pytest.raises(InventoryError, match=f"Dockerfile:2: {problem}"):
        translate(f"FROM a\n{line}\n")
