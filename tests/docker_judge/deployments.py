"""Two apps, and a history of edits that their owner deploys one after the other.

    copied      its source is in its image. It mounts one file, and a folder in which it writes too
    mounted     it also mounts its whole project over the image's copy, as many tutorials do

The home page of each shows everything that an edit can change, and the notes that the app has written for its visitors.
"""

import json
import random
from dataclasses import dataclass, replace

APPS = {
    "copied": ["./settings.ini:/app/settings.ini:ro", "./public:/app/public"],
    "mounted": [".:/app"],
}
PORTS = (8080, 8081)
EDITS = ("source", "mounted_file", "mounted_folder", "argument", "dockerfile", "variable", "port", "address")
FAILURES = ("build", "crash", "errors")
DOCKERFILE = """\
FROM {base} AS base
ARG VERSION
WORKDIR /app
FROM base
RUN --mount=source=start.sh,target=start.sh echo {version.dockerfile} >/built{breakage}
COPY . .
ENV VERSION=$VERSION
CMD ["sh", "start.sh"]
"""
START = """\
mkdir -p __pycache__ && date >__pycache__/main.pyc
trap 'exit 0' TERM
httpd -f -p 80 -h /app & wait
"""
PAGE = """\
#!/bin/sh
cd /app
[ -z "$QUERY_STRING" ] || touch "public/note-$QUERY_STRING"
printf '{status}Content-Type: text/plain\\r\\n\\r\\n'
echo source {version.source}, argument $VERSION, variable $GREETING, built $(cat /built), settings $(cat settings.ini)
echo public $(cat public/*.html) $(ls public)
"""


@dataclass(frozen=True)
class Version:
    """How often each thing was edited."""

    source: int = 0
    mounted_file: int = 0
    mounted_folder: int = 0
    argument: int = 0
    dockerfile: int = 0
    variable: int = 0
    port: int = 0
    address: int = 0
    failure: str = ""

    def write(self, folder, base):
        """Files are changed in place, and only those that differ, as an editor does."""
        service = {
            "build": {"context": ".", "args": {"VERSION": str(self.argument)}},
            "environment": {"GREETING": "${GREETING}"},
            "ports": [f"{PORTS[self.port % 2]}:80"],
            "volumes": APPS[folder.name],
        }
        status = "Status: 500 Internal Server Error\\r\\n" * (self.failure == "errors")
        files = {
            "compose.yml": json.dumps({"services": {"web": service}}, indent=1),
            ".env": f"GREETING=hello-{self.variable}\n",
            ".dockerignore": "public/note-*\n__pycache__\n",
            "Dockerfile": DOCKERFILE.format(base=base, version=self, breakage="; exit 3" * (self.failure == "build")),
            "start.sh": "exit 1\n" if self.failure == "crash" else START,
            "cgi-bin/index.cgi": PAGE.format(version=self, status=status),
            "settings.ini": f"{self.mounted_file}\n",
            "public/index.html": f"{self.mounted_folder}\n",
            f"public/page-{self.mounted_folder}.txt": "",
            "public/photo.hex": random.Random(0).randbytes(2_500_000).hex(),
        }
        for page in folder.glob("public/page-*"):
            if f"public/{page.name}" not in files:
                page.unlink()
        for path, text in files.items():
            file = folder / path
            if not file.exists() or file.read_text() != text:
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_text(text)
        (folder / "cgi-bin/index.cgi").chmod(0o755)


def make_history(chance):
    """Return the versions after the first. Every kind of edit occurs; one deployment fails, and the last takes some back."""
    edits = chance.sample(EDITS, len(EDITS))
    first = Version(**dict.fromkeys(edits[: chance.randrange(1, len(edits))], 1))
    versions = [Version(), first, Version(**dict.fromkeys(edits, 1))]
    failing = chance.randrange(1, len(versions))
    reversal = replace(versions[-1], **dict.fromkeys(chance.sample(EDITS, chance.randrange(1, 4)), 0))
    versions.insert(failing, replace(versions[failing], failure=chance.choice(FAILURES)))
    return [*versions[1:], reversal]
