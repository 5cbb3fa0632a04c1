"""Generates folders with a compose file, and records what Docker Compose makes of each:

    python -m tests.apps.compose.compose_answers docker compose

Debian 12 has only version 1 of Compose, which has other rules. So the answers of Compose 5.5.1 are kept in
`compose_answers.json`.
"""

import json
import random
import subprocess
import sys
import tempfile
from pathlib import Path

ANSWERS = Path(__file__).with_suffix(".json")
FOLDERS = 100
NAMES = ("A", "B", "C")
PARTS = (
    *("word", "ö", " ", "  ", "#", " #", "=", ":", "%", "{", "}", "\\", "\\\\", "\\n", "\\t", "\\d", '\\"', "\\'", "\\$"),
    *(
        "$",
        "$$",
        "$A",
        "$GONE",
        "${B}",
        "${C:-else}",
        "${GONE-else}",
        "${A:+set}",
        "${GONE:-${B}}",
        "${A:?}",
        "$1",
        "'",
        '"',
    ),
)
APP = "services:\n  app:\n    image: app\n    command: [run]\n    %s\n"
INCLUDING = {"compose.yml": "include: [part/compose.yml]", ".env": "A=outer", "part/.env": "A=inner\nB=inner"}
WRITTEN_FOLDERS = (
    INCLUDING | {"part/compose.yml": APP % "environment: [A, B]"},
    INCLUDING | {"part/compose.yml": APP % "environment: {A: , B: }"},
    INCLUDING | {"part/compose.yml": APP % "environment: ['C=$GONE$B$$']"},
    INCLUDING | {"part/compose.yml": APP % "env_file: app.env", "part/app.env": "B\nC=${A}-${B}"},
    INCLUDING
    | {
        "part/compose.yml": "include: [deep/compose.yml]",
        "part/deep/compose.yml": APP % "environment: [A, B, C]",
        "part/deep/.env": "B=deep\nC=deep",
    },
    INCLUDING | {"part/compose.yml": "volumes: {data: }", "compose.override.yml": APP % "environment: ['C=${B:-none}']"},
    {
        "compose.yml": "x-a: &same one\nx-b: &first {A: *same}\nx-c: &same two\n"
        + APP % "environment: {<<: *first, B: *same}"
    },
    {"compose.yml": "x-a: &same {A: one}\n" + APP % "environment: &same {A: two}"},
    {"compose.yml": APP % "environment: *later" + "x-a: &later {A: one}"},
    {"compose.yml": "x-a: &with.dot {A: one}\n" + APP % "environment: *with.dot"},
)
"""These have what the generated folders lack: included files and anchors."""


def write_files(place, files):
    for name, text in files.items():
        (place / name).parent.mkdir(parents=True, exist_ok=True)
        (place / name).write_bytes(text.encode())


def text_of(chance):
    return "".join(chance.choices(PARTS, k=chance.randrange(4)))


def variables(chance):
    lines = []
    for name in chance.sample(NAMES, chance.randrange(1, 4)):
        quote = chance.choice(("", "", "'", '"'))
        start = chance.choice(("{}=", "{}=", "{}=", "export {}=", " {} = ", "{}: ", "# note\n\n{}="))
        lines.append(f"{start.format(name)}{quote}{text_of(chance)}{quote}{chance.choice(('', '', ' ', ' # note'))}")
    return chance.choice(("", "", "\ufeff")) + chance.choice(("\n", "\r\n")).join(lines) + chance.choice(("", "\n"))


def folder(chance):
    app = {
        "image": "app",
        "env_file": chance.choice(([], ["app.env"], [".env", "app.env"], [{"path": "app.env", "format": "raw"}])),
        "environment": {"A_": "${A}", "B_": "${B}", "TEXT": text_of(chance)},
        "command": chance.choice(
            (["run", text_of(chance)], f"run {text_of(chance)}", f"run '{text_of(chance)}' \"{text_of(chance)}\"")
        ),
    }
    return {"compose.yml": json.dumps({"services": {"app": app}}), ".env": variables(chance), "app.env": variables(chance)}


def answer(compose, files):
    """The variables and the command; None where Compose refuses the files."""
    with tempfile.TemporaryDirectory() as place:
        write_files(Path(place), files)
        done = subprocess.run(
            [*compose, "-p", "app", "config", "--format=json"], cwd=place, capture_output=True, check=False
        )
    if done.returncode:
        return None
    app = json.loads(done.stdout.replace(b"$$", b"$"))["services"]["app"]
    environment = {name: value for name, value in app["environment"].items() if value is not None}
    return {"environment": environment, "command": app["command"]}


def record(compose, seeds):
    folders = (folder(random.Random(seed)) for seed in seeds)
    return [{"files": files, "compose": answer(compose, files)} for files in (*folders, *WRITTEN_FOLDERS)]


if __name__ == "__main__":
    cases = record(sys.argv[1:], range(FOLDERS))
    ANSWERS.write_text("[\n{}\n]\n".format(",\n".join(map(json.dumps, cases))))
