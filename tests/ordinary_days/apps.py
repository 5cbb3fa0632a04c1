"""The Compose files and the image that the cluster and its twin both run.

Each container syncs two records a second to its volume, also without a network, and those that clients send. It notes each
outcome in a file in its memory, which the host reads (`witness`). The diary is only a bystander.
"""

import io
import tarfile
from pathlib import Path

from tests.docker_judge import images
from tests.machines.support.image_server import PORT

IMAGE = f"127.0.0.1:{PORT}/diarist:1"
SETTINGS = {"Env": ["PATH=/bin"], "Cmd": ["/bin/diarist"]}
PORTS = {"diary": 8001, "busy": 8002, "edited": 8003}
"""By app, which is also the name of its container with that port."""
CONTAINERS = (*PORTS, "diary-db")
KEEP_S = 60
"""What `services add` promises on cards."""
LARGE_MB = 1_100
"""More than a new volume has, and more than a card takes within `KEEP_S`."""
PROGRAMS = {
    "diarist": """
run=$(cut -c1-8 /proc/sys/kernel/random/uuid)
echo "$NAME $run" >/witness/notes
echo "$NAME has started"
trap 'exit 0' TERM
trap 'exit 1' USR1
busybox nc -ll -p 8080 -e /bin/dictation &
while :; do
    number=$((number + 1))
    store "$run-$number"
    if [ -s /witness/task ]; then
        task=$(cat /witness/task); rm /witness/task
        { $task; echo "done $task" >>/witness/notes; } &
    fi
    sleep 0.5
done""",
    "store": """
if echo "$1" >>/files/records && sync /files/records; then outcome=stored; else outcome=failed; fi
echo "$outcome $1" >>/witness/notes""",
    "dictation": 'while read -r record; do store "$record"; echo "$record"; done',
    "put": """
file=$1; shift
busybox dd if=/dev/urandom of="/files/$file" bs=1M "$@" 2>/witness/error ||
    echo "failed $file, $(busybox head -n 1 /witness/error)" >>/witness/notes""",
    "large-file": f"put large count={LARGE_MB} conv=fsync",
    "download": """
busybox fallocate -l $((600 * 1048576)) /files/large || echo "failed large, reserving it" >>/witness/notes
sleep 10
for piece in $(busybox seq 600); do put large count=1 seek=$((piece * 371 % 600)) conv=notrunc,fsync; done""",
    "record": """
for clip in $(busybox seq 25); do rm -f "/files/clip$clip"; put "clip$clip" count=10 conv=fsync; sleep 1; done""",
    "fill-card": """
for piece in 1M 4k; do busybox dd if=/dev/zero bs=$piece count=1000 >>/log/debug; sync /log/debug; done
sleep 30""",
    "tidy": "rm -f /log/debug /files/large /files/clip*",
    "leak": """
awk 'BEGIN { piece = "x"; for (n = 0; n < 20; n++) piece = piece piece
             for (n = 0; n < 2500; n++) { kept[n] = piece n; if (n % 20 == 0) system("sleep 0.2") } }' || kill -USR1 1""",
    "logs": """awk 'BEGIN { for (n = 0; n < 40000; n++) print "chatter", n }'""",
}
CONTAINER = """  {part}:
    image: {image}
    restart: always
    environment: [NAME={name}, EDITION={edition}]
    volumes: ["./{part}:/files"]
    tmpfs: [/witness]
    healthcheck: {{test: [CMD, test, -s, /witness/notes], interval: 10s}}
"""


def write_compose_file(place: Path, app: str, edition: int = 0) -> None:
    text = "services:\n" + CONTAINER.format(part="web", image=IMAGE, name=app, edition=edition)
    text += f'    ports: ["{PORTS[app]}:8080"]\n'
    if f"{app}-db" in CONTAINERS:
        text += "    depends_on: {db: {condition: service_healthy}}\n"
        text += CONTAINER.format(part="db", image=IMAGE, name=f"{app}-db", edition=edition)
    (place / app).mkdir(exist_ok=True)
    (place / app / "compose.yml").write_text(text)


def layer() -> bytes:
    buffer = io.BytesIO(images.layer())
    with tarfile.open(fileobj=buffer, mode="a") as archive:
        for name, text in PROGRAMS.items():
            content = f"#!/bin/sh\n{text}\n".encode()
            entry = tarfile.TarInfo(f"bin/{name}")
            entry.size = len(content)
            entry.mode = 0o755
            archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()
