"""What a Dockerfile needs."""

import pytest

from picluster.errors import InventoryError
from picluster.services.build_source.dockerfile import parse_dockerfile
from picluster.services.build_source.instructions import expand_word

STAGES = """\
# syntax=docker/dockerfile:1
ARG PYTHON=3.12 FLAVOUR
ARG BASE="python:${PYTHON}${FLAVOUR:+-$FLAVOUR}"
FROM --platform=$BUILDPLATFORM golang:1 AS Tool-arm64
FROM rust:1 AS tool-amd64
RUN <<END
FROM nothing
END
FROM tool-$TARGETARCH AS tool
from $BASE as app
COPY --link --from=Tool \\
    # a comment
    /tool /tool
RUN --mount=from=ghcr.io/me/uv:1,target=/uv --mount=source=lock,target=/lock uv sync
COPY ["app files", "/app/"]
FROM scratch
COPY --from=3 / /
COPY docs /
"""


def list_images(text, arguments=(), target="", platform="linux/arm64"):
    images = parse_dockerfile(text, "Dockerfile", arguments, target).list_base_images(platform)
    return [(image.reference.removeprefix("docker.io/library/"), image.line) for image in images]


def test_only_the_images_that_the_target_needs_are_listed():
    assert list_images(STAGES) == [("golang:1", 4), ("python:3.12", 10), ("ghcr.io/me/uv:1", 14)]
    assert list_images(STAGES, (("FLAVOUR", "slim"), ("PYTHON", "3")))[1] == ("python:3-slim", 10)
    assert list_images(STAGES, target="tool", platform="linux/amd64") == [("rust:1", 5)]
    assert list_images("FROM node AS node\nFROM node") == [("node", 1)]
    assert list_images("# escape=`\r\nFROM `\r\n  alpine\r\n") == [("alpine", 2)]


def test_the_paths_that_the_target_reads():
    assert parse_dockerfile(STAGES, "", (), "app").list_context_paths() == ("lock", "app files")
    assert parse_dockerfile("FROM a\nADD https://a.example/b c /\nONBUILD COPY d /", "").list_context_paths() == ("c", "d")
    assert parse_dockerfile("FROM a\nCOPY $FOLDER /", "").list_context_paths() is None


@pytest.mark.parametrize(
    ("line", "on_debian_12", "on_debian_13"),
    [
        ("RUN <<-'END' sh\n\ttrue\n\tEND", "here-documents", ""),
        ("COPY <<END /a\nb\nEND", "here-documents", ""),
        ("RUN echo $(( 1 << 2 )) '<<END' --network=none\nEND", "", ""),
        ("RUN --network=none true", "--network", ""),
        ("RUN --network=default --mount=type=secret,id=env true", "", ""),
        ("COPY --exclude=*.md . .", "--exclude", ""),
        ("ADD https://example.org/me/shop.git#v1 /src", "Git", "Git"),
        ("RUN --mount=target=/src,rw make", "writable", ""),
        ("RUN --mount=target=/src,rw=false --mount=type=cache,target=/cache,rw make", "", ""),
        ("HEALTHCHECK --start-interval=1s CMD true", "--start-interval", ""),
        ("COPY --parents a/b /", "--parents", "--parents"),
        ("COPY --chmod=u+x a /", "--chmod", "--chmod"),
        ("COPY --link --chmod=755 a /", "", ""),
        ("RUN --mount=type=secret,id=a,env=A true", "env=", "env="),
        ("COPY --parents a /\nFROM b", "", ""),
    ],
)
def test_missing_features_are_named_with_their_line(line, on_debian_12, on_debian_13):
    for version, feature in (("4.3.1", on_debian_12), ("5.4.2", on_debian_13)):
        mistakes = parse_dockerfile(f"FROM a\n\n{line}\n", "Dockerfile").list_missing_features(version)
        assert [(mistake.line, feature in mistake.wrong) for mistake in mistakes] == [(3, True)] * bool(feature)


@pytest.mark.parametrize("line", ["COPY --exclude=*.txt hom* /", "COPY --exclude=* --exclude=!a src /"])
def test_exclusions_that_cannot_be_translated_are_refused(line):
    [mistake] = parse_dockerfile(f"FROM a\n{line}", "Dockerfile").list_missing_features("5.4.2")
    assert (mistake.line, "--exclude with" in mistake.wrong) == (2, True)


@pytest.mark.parametrize(
    ("text", "target", "message"),
    [
        ("", "", "Dockerfile: it has no FROM"),
        ("RUN a\nFROM b", "", "Dockerfile:1: only ARG"),
        ("FROM a b", "", "Dockerfile:1: this FROM"),
        ("FROM a AS production", "producton", "no stage .*production"),
        ("\nFROM python:$VERSION", "", "Dockerfile:2: .*python:.* is no image"),
        ("\nFROM a:${TAG:?needed}", "", r"Dockerfile:2: TAG has no value \(needed\)"),
        ("ARG A=${B?}\nFROM a", "", "Dockerfile:1: B has no value"),
        ("FROM --platform=linux/amd64 a", "", "for linux/amd64, but the Pis need arm64"),
    ],
)
def test_mistakes(text, target, message):
    with pytest.raises(InventoryError, match=message):
        list_images(text, target=target)


def test_variables_are_expanded_as_in_a_shell():
    words = [
        "${V%.*}",
        "${V%%.*}",
        "${V#*.}",
        "${V##*.}",
        "${E-a}",
        "${E:-b}",
        "${U-${V}}",
        "${E+c}",
        "${E:+d}",
        "'$V'",
        '"$V"',
        "\\$V",
    ]
    expanded = [expand_word(word, {"V": "1.2.3", "E": ""}) for word in words]
    assert expanded == ["1.2", "1", "2.3", "3", "", "b", "1.2.3", "c", "", "$V", "1.2.3", "$V"]
