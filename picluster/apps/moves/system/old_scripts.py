"""Reads and changes the files by which a machine with Docker runs commands by itself: crontabs, units and their scripts."""

from __future__ import annotations

import hashlib

from picluster.apps.moves.crontabs import OWN_CRONTAB, READ_CRONTABS, HostFile, parse_host_files
from picluster.apps.moves.leftover_lines import list_called_scripts
from picluster.apps.moves.system.docker_host import DockerHost

READ_BOOT_FILES = r"""
[ ! -x /etc/rc.local ] || print_file script /etc/rc.local
for file in /etc/systemd/system/*.service /home/*/.config/systemd/user/*.service /root/.config/systemd/user/*.service; do
    name=$(basename "$file" .service)
    case $name in picluster* | container-*) continue ;; esac
    for link in "${file%/*}"/*.wants/"$name"*; do
        case ${link##*/} in "$name".service | "$name".timer | *@?*.*)
            [ ! -f "$file" ] || print_file unit "$file"
            break ;;
        esac
    done
done
"""
"""Follows `READ_CRONTABS`. It prints the units that are enabled."""
READ_SCRIPTS = r"""
while [ $# -gt 0 ]; do
    if [ -f "$1" ] && [ -r "$1" ] && { [ "${1%.sh}" != "$1" ] || head -c 60 "$1" | head -n 1 | grep -qa '^#!.*sh\b'; }; then
        printf '\0script\0%s\0%s\0' "$1" "$2"
        head -c 500000 "$1" | tr -d '\0'
    fi
    shift 2
done
"""
MOST_CALL_DEPTH = 3
CHECK_DIGEST = """{ [ "$(sha256sum)" = "$2  -" ] || { echo "$1 has changed meanwhile" >&2; exit 1; }; }"""
REPLACE_OWN_CRONTAB = f"crontab -l | {CHECK_DIGEST} && crontab -"
REPLACE_FILE = f"""set -e; file=$(readlink -f "$1"); new="${{file%/*}}/.picluster-new"
{CHECK_DIGEST} <"$file"
cp -a "$file" "$new"; cat >"$new"; sync "$new"; mv "$new" "$file"
"""
"""A new name in the folder also makes cron read the file again."""


def read_host_files(host: DockerHost) -> list[HostFile]:
    """Raises PiclusterError."""
    files = new_files = _read_files(host, READ_CRONTABS + READ_BOOT_FILES)
    asked = {file.name for file in files}
    for _ in range(MOST_CALL_DEPTH):
        scripts = {path: home for path, home in list_called_scripts(new_files).items() if path not in asked}
        asked |= scripts.keys()
        new_files = _read_files(host, READ_SCRIPTS, *(word for pair in scripts.items() for word in pair)) if scripts else []
        files = files + new_files
    return files


def replace_text(host: DockerHost, file: HostFile, text: str) -> None:
    """Give the file a new text, with its owner and mode. Raises PiclusterError, also if it has changed since it was read."""
    content = text.encode(errors="surrogateescape")
    digest = hashlib.sha256(file.text.encode(errors="surrogateescape")).hexdigest()
    host.run_script(REPLACE_OWN_CRONTAB if file.name == OWN_CRONTAB else REPLACE_FILE, file.name, digest, fed=content)


def _read_files(host: DockerHost, script: str, *arguments: str) -> list[HostFile]:
    return parse_host_files(b"".join(host.stream(script, *arguments)).decode(errors="surrogateescape"))
