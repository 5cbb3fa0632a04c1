"""A real Docker with BuildKit, and the program that builds on a Pi, make the same images of one Compose file.

No Pi is booted: this machine's Podman stands in.
"""

import json

import pytest

from picluster.inventory.apps import builds_of
from picluster.inventory.files import read_inventory
from picluster.services.build_source.system.context import read_secrets, read_source
from picluster.services.builds.system.node_build import BuildJob, build_on_node, survey_workshop
from tests.apps.compose.test_apps import APP, HOME
from tests.docker_judge.built_images import describe_built_image, describe_docker_image, list_differences
from tests.docker_judge.docker import docker_machine
from tests.services.builds.local_node import ARCHITECTURE, NEEDS, local_node, make_base

pytestmark = [pytest.mark.machine, pytest.mark.needs(*NEEDS)]
BASE_SETTINGS = {"Env": ["PATH=/bin"], "Cmd": ["sh"]}
TREE = ("a.md", "b.txt", "x.log", "docs/a.md", "docs/old/c.md", "docs/old/d.txt", "src/docs/e.txt", "src/f.log", "é [1].js")
PATTERNS = {
    "top": "*.md\n#b.txt\n/src/../x.log\n",
    "deep": "**/*.md\n**.log\n*/docs\n",
    "exceptions": "docs\n!docs/old\ndocs/old/*.txt\nsrc\n!**/e.txt\n",
    "only": "*\n!src/**\n![a-b].*\n ! docs/*/c.m? \n!é \\[1\\].js\n",
}
STAGES = """\
# A comment
ARG BASE=missing VERSION=1
FROM --platform=$BUILDPLATFORM ${BASE}:${VERSION} AS Tools
ARG GREETING=default UNSET TARGETARCH
RUN echo "$GREETING/$UNSET/$TARGETARCH" >/greeting && \\
    # a comment within
    mkdir -p /out/empty && ln -s /greeting /out/link
FROM missing AS unused
COPY missing /
FROM busybox:1 AS app
WORKDIR /app
COPY --link --from=tools /greeting ./
COPY --from=0 --chown=33:44 /out out
COPY --chmod=700 run.sh .
COPY ["docs/old", "*.txt", "files/"]
ADD src /added
RUN --mount=source=a.md,target=/mounted --mount=type=cache,target=/cache cat /mounted >copy; rm /bin/dd
ENV A="b c" PATH=/app:$PATH
LABEL own=yes
EXPOSE 80 53/udp
VOLUME /data
USER 33
STOPSIGNAL SIGUSR1
HEALTHCHECK --interval=5s --retries=2 CMD cat /app/copy
ENTRYPOINT ["run.sh"]
CMD ["one word"]
FROM app
ENV LAST=yes
"""
WINDOWS = {
    "Dockerfile": "FROM busybox:1\nCOPY . /app\nRUN echo one \\\n  two >/joined\nRUN sh /app/run.sh\nENV A=b\n",
    ".dockerignore": "*.log\n",
    "run.sh": "#!/bin/sh\necho ran >/ran\n",
    "x.log": "",
}
SECRETS = """\
FROM busybox:1
RUN --mount=type=secret,id=file --mount=type=secret,id=other,target=/token \\
    cat /run/secrets/file /token | busybox sha256sum >/proof
"""
BUILDS = {
    "stages": {"args": {"BASE": "busybox", "GREETING": "it's ${WHO}"}, "target": "app", "labels": {"given": 'a "$$A"'}},
    "last": {"args": ["BASE=busybox"]},
    "inline": {"dockerfile_inline": "FROM busybox:1\nCOPY shortcut /followed\nCOPY . /all\n"},
    "secrets": {"dockerfile": "../secrets.txt", "secrets": ["file", {"source": "variable", "target": "other"}]},
    "windows": {"context": "windows"},
    **{name: {"dockerfile": f"../{name}.recipe"} for name in PATTERNS},
}


def write_project(folder, *, on_windows):
    """Docker cannot run a script with CRLF, so it gets the files as Linux saves them."""
    services = {name: {"image": f"built-{name}", "build": {"context": "tree"} | keys} for name, keys in BUILDS.items()}
    secrets = {"file": {"file": "token"}, "variable": {"environment": "TOKEN"}}
    files = {"compose.yml": json.dumps({"services": services, "secrets": secrets}), ".env": "WHO=me\nTOKEN=sesame\n"}
    files |= {f"tree/{name}": name for name in (*TREE, "run.sh")}
    files |= {"tree/Dockerfile": STAGES, "tree/.dockerignore": "docs/old/c.md\n", "secrets.txt": SECRETS, "token": "open\n"}
    for name, patterns in PATTERNS.items():
        files |= {f"{name}.recipe": "FROM scratch\nCOPY . /\n", f"{name}.recipe.dockerignore": patterns}
    for name, text in WINDOWS.items():
        files[f"windows/{name}"] = "\ufeff" + text.replace("\n", "\r\n") if on_windows and text else text
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(text.encode())
    (folder / "tree/b.txt").chmod(0o600)
    (folder / "tree/empty").mkdir()
    (folder / "tree/shortcut").symlink_to("docs/a.md")


def build_with_docker(base):
    with docker_machine() as docker:
        docker.load("busybox:1", BASE_SETTINGS, base.parts[1].data)
        write_project(docker.home / "news", on_windows=False)
        print(docker.compose("news", "build"))
        for name in BUILDS:
            yield name, describe_docker_image(docker, f"built-{name}")


def build_with_picluster(base):
    with local_node() as node:
        inventory = node.place / "home.toml"
        inventory.write_text(HOME + APP)
        write_project(node.place / "news", on_windows=True)
        platform = f"linux/{ARCHITECTURE}"
        for build in builds_of(read_inventory(inventory)).values():
            source = read_source(build, inventory)
            assert source.dockerfile.list_missing_features("4.3.1") == ()
            bases = [{base.reference: base}[one.reference] for one in source.dockerfile.list_base_images(platform)]
            job = BuildJob(source, platform, bases, read_secrets(build), {}, 0)
            built = build_on_node(node, job, survey_workshop(node, build.image), node.cache, print, print)
            yield build.services[0].removeprefix("news-"), describe_built_image(node, built)


def test_docker_builds_the_same_files_and_settings():
    base = make_base(**BASE_SETTINGS)
    ours, dockers = dict(build_with_picluster(base)), dict(build_with_docker(base))
    assert ours["stages"]["/app/greeting"][-1] == f"it's me//{ARCHITECTURE}\n".encode()
    differences = [f"{name} {text}" for name in BUILDS for text in list_differences(ours[name], dockers[name])]
    assert not differences, "\n".join(differences)


def test_exclusions_start_at_the_source():
    """As in BuildKit's reference of Dockerfiles. Debian's Docker is too old to be asked."""
    dockerfile = """FROM busybox:1 AS first
COPY --exclude=*.key --exclude=config/*.ini config/ /one/
FROM first
COPY --from=first --exclude=sub /one /two
COPY --exclude=*.key --exclude=**/b.* . /three
"""
    with local_node(13) as node:
        (node.context / "config/sub").mkdir(parents=True)
        for name in ("a.key", "a.ini", "sub/b.key"):
            (node.context / "config" / name).touch()
        files = [name for name, (member, _) in node.read_files(node.build(dockerfile)).items() if member.isfile()]
    assert sorted(files) == ["one/a.ini", "one/sub/b.key", "three/config/a.ini", "three/config/a.key", "two/a.ini"]
