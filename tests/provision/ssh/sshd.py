"""A real sshd on loopback, with its own configuration, host keys and accounts; ended by its pid.

It runs in a mount namespace of its own, in which there is an account `pi`: one more where the tests are root's, otherwise
another name for their own. Where the system forbids an ordinary user that, the tests' own account logs in as it is.
What a login finds in its PATH is a directory of this module's, with a stand-in for sudo, which takes a password on its
standard input as `sudo -S` does, and one for python3, which is the other end of the protocol.
"""

from __future__ import annotations

import functools
import getpass
import os
import pwd
import shlex
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Self

import paramiko
import pytest

from picluster.provision.ssh.keys import make_key_pair
from picluster.provision.trust.host_key import HostKey
from tests.needs import lack, program
from tests.patience import until
from tests.support.python import NODE_PYTHON

ROOTED = os.getuid() == 0
PI_NUMBER = 31_415
PYTHON = shlex.quote(NODE_PYTHON)
TOOLS = ("sh", "sleep", "cat", "head", "seq", "tr", "kill", "id", "false", "true")

OWN_MOUNTS = ("unshare", "--mount", *(() if ROOTED else ("--map-current-user", "--keep-caps")))

CONFIGURATION = """\
ListenAddress 127.0.0.1:{port}
PidFile none
AuthorizedKeysFile {place}/authorized_keys
StrictModes no
UsePAM no
PasswordAuthentication no
KbdInteractiveAuthentication no
PermitRootLogin prohibit-password
LogLevel VERBOSE
SetEnv PATH={place}/bin
"""

SUDO = """\
#!/bin/sh
# sudo -S -p PROMPT COMMAND…, with the rule that stands in the file beside it
[ "$1 $2" = "-S -p" ] || exit 9
prompt=$3; shift 3
. "${0%/*}/../rule"
export SUDO_USER=someone
[ -z "$refuses" ] || { echo "$refuses" >&2; exit 1; }
[ -n "$password" ] || exec "$@"
echo "We trust you have received the usual lecture." >&2
for _ in 1 2 3; do
    printf '%s' "$prompt" >&2
    IFS= read -r given || { echo "sudo: no password was provided" >&2; exit 1; }
    if [ "$given" = "$password" ]; then exec "$@"; fi
    echo "Sorry, try again." >&2
done
echo "sudo: 3 incorrect password attempts" >&2
exit 1
"""

NODE_PROGRAM = '''\
"""Stands in for the node program: takes its payload, and answers in its words."""
import hashlib, json, os, sys, zlib
heard, said = sys.stdin.buffer, sys.stdout.buffer

def say(**answer):
    said.write(json.dumps(answer).encode() + b"\\n")
    said.flush()

print("some greeting of the login shell")
print("picluster ready", flush=True)
sources = json.loads(zlib.decompress(heard.read(int(heard.readline()))))
assert "picluster.provision.remote.program" in sources
for line in heard:
    request = json.loads(line)
    if request["do"] == "facts":
        facts = {"pid": os.getpid(), "sudo": os.environ.get("SUDO_USER", ""), "question": request.get("question")}
        say(kind="facts", facts=facts)
    elif request["do"] == "apply":
        if request.get("full"):
            say(kind="failed", error="disk full")
            say(kind="end")
            sys.exit(0)
        for digest, size in request["blobs"].items():
            data = heard.read(size)
            say(kind="done", digest=digest, same=hashlib.sha256(data).hexdigest() == digest, size=len(data))
    elif request["do"] == "noise":
        print("this is no JSON\\n[1, 2]\\n" + json.dumps({"kind": "output", "text": "ä" * request["length"]}), flush=True)
    elif request["do"] == "hang":
        say(kind="begin", step=0)
        heard.read()
        open(request["file"], "w").close()
    elif request["do"] == "die":
        sys.exit("Killed: out of memory")
    say(kind="end")
'''


@functools.cache
def has_own_accounts() -> bool:
    """Whether a server can be shown another list of accounts than the machine's."""
    trial = [*OWN_MOUNTS, "mount", "--bind", "/etc/passwd", "/etc/passwd"]
    return not lack("unshare") and subprocess.run(trial, capture_output=True, check=False).returncode == 0


PI = "pi" if ROOTED or has_own_accounts() else getpass.getuser()


@functools.cache
def reason_to_skip() -> str:
    """Why there can be no sshd here; empty where there can."""
    if lack("sshd"):
        return lack("sshd")
    if has_own_accounts():
        return ""
    if ROOTED:
        return "root may not make mount namespaces here"
    if Path(pwd.getpwuid(os.getuid()).pw_shell).name in {"nologin", "false"}:
        return "this account may not log in, and the system forbids user namespaces"
    return ""


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


class Sshd:
    """One server in `place`, which all accounts must be able to enter. `kinds` are the kinds of its host keys."""

    def __init__(self, place: Path, authorized: Sequence[str], kinds: Sequence[str] = ("ssh-ed25519",)) -> None:
        self.place = place
        self.port = free_port()
        self.host_keys = dict(self._make_host_keys(kinds))
        (place / "authorized_keys").write_text("".join(authorized))
        self.rule()
        self._make_path()
        self.file = place / "sshd_config"
        lines = [f"HostKey {place}/{kind}" for kind in kinds]
        self.file.write_text(CONFIGURATION.format(port=self.port, place=place) + "\n".join(lines) + "\n")
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        with (self.place / "log").open("ab") as log:
            self._process = subprocess.Popen(self._command(), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        until(self.answers, self.log)
        return self

    def __exit__(self, *error: object) -> None:
        assert self._process is not None
        self.send(signal.SIGCONT, signal.SIGKILL)
        self._process.kill()
        self._process.wait(10)

    def log(self) -> str:
        return (self.place / "log").read_text(errors="replace")

    def rule(self, *, password: str = "", refuses: str = "") -> None:
        """What the stand-in for sudo wants, and whether it wants at all."""
        (self.place / "rule").write_text(f"password={password!r}\nrefuses={refuses!r}\n")

    def send(self, *signals: signal.Signals) -> None:
        """To every process of every login, not to the server itself."""
        assert self._process is not None
        for pid in list(_descendants(self._process.pid)):
            for each in signals:
                with suppress(ProcessLookupError):
                    os.kill(pid, each)

    def _make_host_keys(self, kinds: Sequence[str]) -> Iterator[tuple[str, HostKey]]:
        for kind in kinds:
            file = self.place / kind
            if kind == "ssh-ed25519":
                private, public = make_key_pair("host")
                file.write_text(private)
            else:
                key = paramiko.RSAKey.generate(2048) if kind == "ssh-rsa" else paramiko.ECDSAKey.generate()
                key.write_private_key_file(str(file))
                public = f"{key.get_name()} {key.get_base64()}"
            file.chmod(0o600)
            yield kind, HostKey.parse(public)

    def _make_path(self) -> None:
        path = self.place / "bin"
        path.mkdir()
        for tool in TOOLS:
            path.joinpath(tool).symlink_to(shutil.which(tool) or f"/bin/{tool}")
        (self.place / "program.py").write_text(NODE_PROGRAM)
        for name, text in (("sudo", SUDO), ("python3", f"#!/bin/sh\nexec {PYTHON} -I {self.place}/program.py\n")):
            path.joinpath(name).write_text(text)
            path.joinpath(name).chmod(0o755)

    def _command(self) -> list[str]:
        sshd = [program("sshd"), "-D", "-e", "-f", str(self.file)]
        if not has_own_accounts():
            return sshd
        # The first line of a name counts: nothing of the account's own shell and home is in the way.
        if not ROOTED:
            (self.place / "passwd").write_text(f"{PI}:x:{os.getuid()}:{os.getgid()}::{self.place}:/bin/sh\n")
            script = 'mount --bind "$0" /etc/passwd && exec setpriv --inh-caps=-all "$@"'
            return [*OWN_MOUNTS, "sh", "-c", script, str(self.place / "passwd"), *sshd]
        for name, lines in (
            ("passwd", f"root:x:0:0::{self.place}:/bin/sh\npi:x:{PI_NUMBER}:{PI_NUMBER}::{self.place}:/bin/sh\n"),
            ("shadow", "pi:*:19000::::::\n"),
        ):
            (self.place / name).write_text(lines + Path("/etc", name).read_text())
        script = (
            'mount --bind "$1/passwd" /etc/passwd && mount --bind "$1/shadow" /etc/shadow && mount -t tmpfs none /run && '
            'mkdir /run/sshd && shift && exec "$@"'
        )
        return [*OWN_MOUNTS, "sh", "-c", script, "sh", str(self.place), *sshd]

    def answers(self) -> bool:
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.port), timeout=1):
            return True
        return False


@contextmanager
def running(*authorized: str, kinds: Sequence[str] = ("ssh-ed25519",), more: str = "") -> Iterator[Sshd]:
    """One in a place of its own. `more` are lines of its configuration."""
    if reason_to_skip():
        pytest.skip(reason_to_skip())
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        sshd = Sshd(Path(name), authorized, kinds)
        with sshd.file.open("a") as file:
            file.write(more)
        with sshd:
            yield sshd


def _descendants(pid: int) -> Iterator[int]:
    with suppress(OSError):
        for child in map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()):
            yield child
            yield from _descendants(child)
