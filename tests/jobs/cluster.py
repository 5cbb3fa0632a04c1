"""Nodes for `picluster spread`: real SSH servers on loopback, each with accounts, keys and programs of its own, and the
inventory of a user beside them."""

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

from picluster.provision.ssh.keys import make_key_pair
from tests.provision.ssh.sshd import PI, PYTHON, running

PROGRAMS = ("basename", "date", "gzip", "ln", "mkdir", "rm", "sed", "setsid", "sort", "touch", "uniq", "wc")
"""What a node has besides the tools of `tests.provision.ssh.sshd`."""


class Cluster:
    """`desk` is the directory in which the user types."""

    def __init__(self, place, servers):
        self.desk, self.servers = place / "desk", servers
        self.desk.mkdir()
        self.gate = servers["pi1"].place / "disk/gate"
        self.at_gate = f"while test ! -e {shlex.quote(str(self.gate))}; do sleep 0.1; done"
        """Part of a command: it waits until the test creates `gate`, however late the other nodes are connected."""
        self.environment = {
            **os.environ,
            "HOME": str(place),
            "XDG_CACHE_HOME": str(place / "cache"),
            "PICLUSTER_INVENTORY": str(place / "home.toml"),
            "PYTHONPATH": str(Path(__file__).parents[2]),
        }

    def begin(self, *words, **more):
        command = [sys.executable, "-m", "picluster.cli.main", "spread", *words]
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, **more}
        return subprocess.Popen(command, cwd=self.desk, env=self.environment, text=True, **pipes)

    def spread(self, *words, code=0, told=None):
        """What `picluster spread …` prints."""
        process = self.begin(*words, **({} if told is None else {"stdin": subprocess.PIPE}))
        output, errors = process.communicate(told, timeout=60)
        assert process.returncode == code, f"exit code {process.returncode}\n{output}\n{errors}"
        return output, errors

    def result(self, *words, code=0):
        return json.loads(self.spread("--json", *words, code=code)[0])

    def files(self, **contents):
        for name, content in contents.items():
            (self.desk / name).write_text(content)

    def cut(self, name):
        """Its power: nothing there runs any more."""
        server = self.servers[name]
        server.send(signal.SIGSTOP)  # a runner that outlived its login for a moment would tidy up
        server.send(signal.SIGKILL)
        server._process.kill()

    def small_disk(self, name, size="100k"):
        """Only the processes of this node see it."""
        server = self.servers[name]
        mount = ["mount", "-t", "tmpfs", "-o", f"size={size},mode=1777", "none", str(server.place / "disk")]
        subprocess.run(["nsenter", "--mount", f"--target={server._process.pid}", *mount], check=True)

    def running(self, name):
        """How many pieces this node has."""
        return len([*self.servers[name].place.glob("disk/picluster-spread-*/*/*")])

    def left(self):
        """What is left of pieces on the nodes."""
        return [path for server in self.servers.values() for path in server.place.glob("disk/picluster-spread-*/*")]


@contextmanager
def cluster(place, size=3, more=""):
    private, public = make_key_pair("controller")
    names = [f"pi{number}" for number in range(1, size + 1)]
    with ExitStack() as ends:
        servers = {name: ends.enter_context(running(f"{public}\n", more=more)) for name in names}
        for server in servers.values():
            programs = server.place / "bin"
            disk = server.place / "disk"
            disk.mkdir()
            disk.chmod(0o777)
            (programs / "python3").write_text(f'#!/bin/sh\nTMPDIR={disk} exec {PYTHON} "$@"\n')
            # These nodes share the processors of a busy machine, on which a low priority would mean to wait for long.
            (programs / "nice").write_text('#!/bin/sh\nshift 2\nexec "$@"\n')
            (programs / "nice").chmod(0o755)
            (programs / "ffmpeg").write_text('#!/bin/sh\nexec cat "$2" >"$3"\n')
            (programs / "ffmpeg").chmod(0o755)
            for program in PROGRAMS:
                (programs / program).symlink_to(shutil.which(program))
        lines = ['[cluster]\nname = "home"\n[addresses.web]\naddress = "10.9.9.9"\n']
        for number, (name, server) in enumerate(servers.items(), start=7001):
            lines.append(
                f'[nodes.{name}]\naddress = "127.0.0.1"\nport = {number}\nuser = "{PI}"\nssh_port = {server.port}\n'
            )
        (place / "home.toml").write_text("".join(lines))
        secrets = place / "home.secrets"
        secrets.mkdir(mode=0o700)
        keys = "".join(f"{name} {server.host_keys['ssh-ed25519'].text}\n" for name, server in servers.items())
        for name, text in (("cluster.key", "unused"), ("controller", private), ("known_hosts", keys)):
            (secrets / name).touch(mode=0o600)
            (secrets / name).write_text(text)
        yield Cluster(place, servers)
