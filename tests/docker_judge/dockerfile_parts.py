"""Pieces of Dockerfiles as people write them. Each leaves a trace in the image.

An edit changes the number in place of `@`, wherever a piece has one: in its lines, its files, its arguments or `.env`.
"""

from dataclasses import dataclass, field

BASE = "busybox:1"
BASES = {
    BASE: {"Env": ["PATH=/bin", "NODE_VERSION=20"], "Cmd": ["sh"]},
    "server:1": {
        "Env": ["PATH=/bin", "HTML=/srv/html"],
        "WorkingDir": "/srv/html",
        "Volumes": {"/srv/html": {}},
        "ExposedPorts": {"80/tcp": {}},
        "Labels": {"vendor": "base"},
        "StopSignal": "SIGQUIT",
        "Entrypoint": ["env"],
        "Cmd": ["httpd"],
        "Healthcheck": {"Test": ["CMD", "true"], "Interval": 5 * 10**9},
    },
    "onbuild:1": {"Env": ["PATH=/bin"], "OnBuild": ["ARG MODE=none", "ENV MODE_WAS=$MODE", "RUN echo $MODE >/out/trigger"]},
}


@dataclass(frozen=True)
class Part:
    instructions: tuple[str, ...]
    """A new stage may begin between any two."""
    before: str = ""
    """Stages of its own."""
    preamble: str = ""
    files: dict[str, str] = field(default_factory=dict)
    """Paths in the context. A text that begins with `->` is a symbolic link, and a `.tar.gz` has its text in one file."""
    arguments: dict[str, str | None] = field(default_factory=dict)
    variables: dict[str, str] = field(default_factory=dict)
    """Those of `.env`."""
    base: str = BASE
    refused_on: tuple[int, ...] = ()
    """The releases of Debian on which picluster may refuse it."""


def part(*instructions, **rest):
    return Part(instructions, **rest)


ARGUMENTS = {
    "argument in ENV": part("ARG VERSION", "ENV VERSION_IS=$VERSION", arguments={"VERSION": "@"}),
    "argument of the same name": part("ARG MODE=dev", "ENV MODE=${MODE}", arguments={"MODE": "mode @"}),
    "argument from .env": part("ARG URL", 'LABEL url="$URL"', arguments={"URL": "${HOST}/api"}, variables={"HOST": "h@"}),
    "argument by name": part("ARG KEY", "ENV KEY_IS $KEY and more", arguments={"KEY": None}, variables={"KEY": "k@"}),
    "default of an argument": part("ARG PORT=800@", "EXPOSE $PORT ${PORT}/udp"),
    "argument before FROM": part("ARG RELEASE", "LABEL release=$RELEASE", preamble="ARG MAJOR=@\nARG RELEASE=${MAJOR}.0"),
    "argument that is not declared again": part(
        'RUN echo "[$OUTER]" >/out/outer', "ENV OUTER_IS=[$OUTER$GIVEN]", preamble="ARG OUTER=@", arguments={"GIVEN": "1"}
    ),
    "inherited argument": part("ARG SHARED=@", "RUN true", "LABEL a=b", 'RUN echo "[$SHARED]" >/out/shared'),
    "argument over a variable": part("ARG NODE_VERSION=2@", "RUN echo $NODE_VERSION >/out/node", "LABEL node=$NODE_VERSION"),
    "variable over an argument": part("ARG LEVEL", "ENV LEVEL=env", "RUN echo $LEVEL >/out/level", arguments={"LEVEL": "@"}),
    "argument from a variable": part(
        "ENV ROOT=/r@",
        'ARG BIN="$ROOT/bin" EMPTY= UNSET',
        "ENV ROOT=/later",
        "RUN echo $BIN ${EMPTY-a} ${UNSET-b} >/out/bin",
    ),
    "argument with odd text": part(
        "ARG TEXT",
        'RUN echo "$TEXT" >/out/text',
        "ENV TEXT_IS=$TEXT",
        arguments={"TEXT": 'it\'s "@" $$HOME \\n a=b é\nsecond line'},
    ),
    "argument as owner": part(
        "ARG OWNER", "COPY --chown=${OWNER}:${OWNER} owned /out/", files={"owned": ""}, arguments={"OWNER": "100@"}
    ),
    "argument as destination": part("ARG PLACE=p@", "COPY placed /out/$PLACE/", files={"placed": ""}),
    "argument as source": part(
        "ARG FLAVOUR=@", "COPY flavours/${FLAVOUR}.ini /out/flavour", files={f"flavours/{n}.ini": str(n) for n in range(10)}
    ),
    "argument as folder and user": part("ARG NAME=@", "WORKDIR /home/u$NAME", "USER 200$NAME"),
    "argument as stage": part(
        "COPY --from=chosen /variant /out/",
        preamble="ARG VARIANT=0",
        before="".join(f"FROM {BASE} AS variant-{n}\nRUN echo {n} >/variant\n" for n in range(10))
        + "FROM variant-$VARIANT AS chosen",
        arguments={"VARIANT": "@"},
    ),
    "platform": part(
        "ARG TARGETPLATFORM TARGETOS TARGETARCH",
        "ARG TARGETVARIANT",
        "ARG BUILDPLATFORM",
        'RUN echo "$TARGETPLATFORM $TARGETOS $TARGETARCH [${TARGETVARIANT-unset}] $BUILDPLATFORM [$BUILDOS]" >/out/platform',
    ),
    "platform of the owner": part("ARG BUILDARCH=own@", "LABEL arch=$BUILDARCH"),
    "empty argument": part(
        "ARG EXTRAS=all", 'ENV PATH="/app/.venv/bin:$PATH" EXTRAS_ARE=$EXTRAS@', arguments={"EXTRAS": ""}
    ),
    "proxy": part('RUN echo "$NO_PROXY" >/out/proxy', arguments={"NO_PROXY": "example.org"}),
    "operators": part(
        "ARG TAG=v@.2.3",
        'ENV BARE=${TAG#v} SHORT="${TAG%%.*}" SET=${TAG:+yes} OTHER=${NONE:-no} PLAIN=${NONE-x}',
        "LABEL replaced=${TAG//./_} first=${TAG/./-}",
    ),
    "quotes": part(
        "ENV A=1",
        """ENV A=@ OLD=$A SINGLE='$A' ESCAPED=\\$A QUOTED="a \\"b\\" \\c" SPACE=a\\ b""",
        'ARG FROM_QUOTES="$OLD|$SINGLE|$ESCAPED|$QUOTED|$SPACE|\\d"',
        'RUN echo "$FROM_QUOTES" >/out/quotes',
    ),
}
FILES = {
    "requirements first": part(
        "COPY requirements.txt .", "RUN cat requirements.txt >/out/installed", files={"requirements.txt": "flask==@"}
    ),
    "folder": part("COPY src/ ./src/", files={"src/main.py": "@", "src/deep/er/lib.py": "", "src/link": "->main.py"}),
    "renamed file": part("COPY pages /out/pages", files={"pages/page-@.html": "same", "pages/index.html": ""}),
    "changed link": part("COPY links /out/links", files={"links/current": "->release-@"}),
    "whole context": part("COPY . /out/all", files={"anything": "@", ".dockerignore": "*.log\n", "x.log": "@"}),
    "ignored file": part(
        "COPY notes /out/notes", files={f"notes/{n}": "" for n in range(10)} | {".dockerignore": "notes/@"}
    ),
    "pattern": part("COPY package*.json yarn.lock* /out/", files={"package.json": "@", "package-lock.json": ""}),
    "optional file": part("COPY .npmrc* /out/optional/", "COPY option[1] /out/", files={"option@": ""}),
    "mode": part("COPY --chmod=7@5 run.sh /out/bin/", files={"run.sh": ""}),
    "mode of a folder": part("COPY --chmod=750 --chown=app tools /out/new/tools", files={"tools/sub/one": "@"}),
    "owner by name": part("COPY --chown=app:app conf /out/made/conf/", files={"conf/a": "@"}),
    "folder over a folder": part(
        "RUN mkdir -m 700 /out/kept && chown 5 /out/kept", "COPY kept /out/kept", files={"kept/a": "@"}
    ),
    "through a link": part(
        "RUN mkdir /out/real && ln -s real /out/alias", "COPY through /out/alias/", files={"through": "@"}
    ),
    "archive": part("ADD --chown=3:4 s6.tar.gz /out/unpacked", "COPY s6.tar.gz /out/", files={"s6.tar.gz": "@"}),
    "name with a space": part('COPY ["my file", "other", "./"]', "ADD other renamed", files={"my file": "@", "other": ""}),
    "folder for the user": part("USER app", "WORKDIR /opt/own", "COPY top .", "USER root", files={"top/a": "@"}),
    "special modes": part(
        "COPY --from=modes /s /out/s",
        "COPY --from=modes --chown=app /s/link /s/tool /out/t/",
        before=f"FROM {BASE} AS modes\nRUN mkdir -m 2770 /s /s/d && cd /s && "
        "echo @ >tool && chmod 4755 tool && ln -s tool link",
    ),
    "files in /run": part("RUN mkdir -p /run/nginx && echo @ >/run/nginx/pid", "RUN cp /run/nginx/pid /out/"),
    "from a stage": part(
        "COPY --link --from=builder /dist /out/dist",
        before=f"FROM {BASE} AS builder\nWORKDIR /dist\nCOPY app.js .\nRUN chown 7:8 app.js && ln app.js hard",
        files={"app.js": "@"},
    ),
    "from an image": part("COPY --from=server:1 /etc/passwd /out/passwd-@"),
    "deletion": part("RUN mkdir -p /out/gone/a && rm /bin/dd", "RUN rm -r /out/gone && mkdir -p /out/gone/b@"),
}
MOUNTS = {
    "docker init": part(
        "RUN --mount=type=cache,target=/root/.cache/pip \\\n"
        "    --mount=type=bind,source=needs.txt,target=needs.txt \\\n"
        "    cat needs.txt >/out/needs",
        files={"needs.txt": "@"},
    ),
    "uv": part(
        "WORKDIR /app",
        "RUN --mount=from=uv,source=/uv,target=/bin/uv --mount=type=bind,source=uv.lock,target=uv.lock \\\n"
        "    --mount=type=bind,source=pyproject.toml,target=pyproject.toml cat /bin/uv uv.lock pyproject.toml >synced",
        before=f"FROM {BASE} AS uv\nRUN echo uv >/uv",
        files={"uv.lock": "@", "pyproject.toml": ""},
    ),
    "go": part(
        "WORKDIR /go", "WORKDIR src", "RUN --mount=type=bind,target=. cat main.go >/out/server", files={"main.go": "@"}
    ),
    "mount over files of the image": part(
        "COPY lock /out/",
        "RUN --mount=source=lock,target=/out/lock --mount=type=cache,target=/srv --mount=type=tmpfs,target=/tmp \\\n"
        "    --mount=type=cache,target=/opt/new/cache cat /out/lock >/opt/new/kept",
        files={"lock": "@"},
    ),
    "mounted folder": part("RUN --mount=src=./lib/,dst=/mnt/lib ls /mnt/lib >/out/lib", files={"lib/module@": ""}),
    "mounted link": part(
        "RUN --mount=source=linked,target=/linked cat /linked >/out/linked", files={"linked": "->target", "target": "@"}
    ),
    "mounted stage": part(
        "RUN --mount=from=wheels,source=/wheels,target=/wheels cat /wheels/* >/out/wheels",
        before=f"FROM {BASE} AS fetch\nCOPY wheel /wheels/\nFROM fetch AS wheels",
        files={"wheel": "@"},
    ),
    "mounted stage with an argument": part(
        "RUN --mount=type=bind,from=tool,target=/mnt cat /mnt/tool >/out/tool",
        before=f"FROM {BASE} AS tool\nARG TOOL\nRUN echo $TOOL >/tool",
        arguments={"TOOL": "@"},
    ),
    "writable mount": part(
        "RUN --mount=type=bind,source=draft,target=/draft,rw=true echo more >>/draft/a && cat /draft/a >/out/draft",
        "COPY draft /out/draft-after",
        files={"draft/a": "@"},
        refused_on=(12,),
    ),
    "mount with variables": part(
        "ARG PART=one",
        "ENV TO=/mnt",
        "RUN --mount=type=cache,id=c-$PART,target=$TO/cache --mount=source=${PART}.txt,target=${TO}/f cat /mnt/f >/out/f",
        files={"one.txt": "@"},
    ),
    "caches": part(
        "RUN --mount=type=cache,target=/var/cache/apt,sharing=locked --mount=type=cache,target=.npm,sharing=private \\\n"
        "    --mount=type=tmpfs,target=/scratch touch /var/cache/apt/a .npm/a /scratch/a && echo @ >/out/caches"
    ),
    "cache of a user": part(
        "USER app", "RUN --mount=type=cache,target=/tmp/c,uid=1000,gid=1000 touch /tmp/c/a && id -u >/out/cached-@", "USER 0"
    ),
    "secrets": part(
        "RUN --mount=type=secret,id=token,required --mount=type=secret,id=absent \\\n"
        "    --mount=type=secret,id=token,target=.token,required=true cat /run/secrets/token .token | wc -c >/out/secret-@"
    ),
}
SETTINGS = {
    "user": part(
        "RUN echo web:x:1000@:50::/home/web:/bin/sh >>/etc/passwd",
        "USER web",
        "COPY --chown=web webs /out/",
        "WORKDIR /home/web/app",
        'RUN echo "$(id) $HOME" >/out/id',
        "USER root",
        files={"webs": ""},
    ),
    "folder before the user": part("WORKDIR /opt/of-root", "USER app", "RUN echo @ >/out/after", "USER root"),
    "user and group": part("USER app:3@", "COPY mine /out/", "RUN id >/out/groups", "USER root", files={"mine": ""}),
    "volume": part("VOLUME /data", "RUN mkdir -p /data && echo @ >/data/seed", 'VOLUME ["/unused", "/logs"]'),
    "volume of the base": part(
        "RUN echo @ >index.html",
        "RUN --mount=source=site,target=site cp site $HTML/copy",
        files={"site": ""},
        base="server:1",
    ),
    "entrypoint over the base": part('ENTRYPOINT ["run", "@"]', "LABEL vendor=own", base="server:1"),
    "command before entrypoint": part('CMD ["serve", "@"]', 'ENTRYPOINT ["tini", "--"]'),
    "no entrypoint": part("ENTRYPOINT []", """CMD  echo "$HTML"  '@' \\$""", "MAINTAINER me", base="server:1"),
    "shell": part('SHELL ["/bin/sh", "-exc"]', "RUN echo $- >/out/shell", "CMD serve @", "STOPSIGNAL SIGINT"),
    "health": part("HEALTHCHECK --interval=@s --start-period=3s \\\n  CMD wget -q localhost || exit 1"),
    "no health": part("HEALTHCHECK NONE", "EXPOSE 700@-7009", base="server:1"),
    "continued lines": part("run echo one \\\n  # a comment\n\n  two @ >/out/joined # the shell's comment"),
    "exec form": part("ENV WORD=@", 'RUN ["sh", "-c", "echo $WORD \'$WORD\' >/out/exec"]'),
    "triggers of a stage": part("ARG TRIGGER=@", "ONBUILD RUN echo ran >>/out/onbuild", "LABEL c=d"),
    "triggers of the base": part("LABEL mode=$MODE", arguments={"MODE": "@"}, base="onbuild:1"),
}
HERE_DOCUMENTS = {
    "script": part("ARG KIND=plain", "RUN <<EOF\nset -e\necho $KIND @ >/out/script\nEOF", refused_on=(12,)),
    "script with a first line": part("RUN <<'EOF'\n#!/bin/sh\necho @ >/out/first-line\nEOF", refused_on=(12,)),
    "input of a command": part("ENV WHO=me", "RUN cat <<-EOF >/out/input\n\t$WHO @\n\tEOF", refused_on=(12,)),
    "written file": part(
        "ARG WHAT=@", "COPY <<EOF /out/written\nsay \"$WHAT\" '$WHAT' \\$HOME a\\b \\\n end\nEOF", refused_on=(12,)
    ),
    "literal file": part("COPY --chmod=755 <<'EOF' /out/literal\necho \"$HOME\" '@'\nEOF", refused_on=(12,)),
}
PARTS = ARGUMENTS | FILES | MOUNTS | SETTINGS | HERE_DOCUMENTS
