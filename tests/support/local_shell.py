"""A node's shell that runs real commands on this machine, with the folder of backups moved into a directory."""

import os
import subprocess

from picluster.backup.places import HOME
from picluster.errors import AccessError


class LocalShell:
    """`before_command` gets each line first. The account of backups is the user of the tests."""

    def __init__(self, directory):
        self.home = directory / "backups"
        self.repository = self.home / "repository"
        self.programs = directory / "programs"
        self.programs.mkdir(parents=True)
        self.is_on = True
        self.before_command = lambda _line: None
        self.change_input = lambda data: data
        self.add_program("id", "true")
        self.add_program("chown", "true")
        self.add_program("sync", "true")
        self.leave_free(50_000_000_000)

    def add_program(self, name, script):
        (self.programs / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.programs / name).chmod(0o755)

    def leave_free(self, free_bytes):
        self.add_program("df", f"echo ' 1B-blocks Avail'; echo ' 64000000000 {free_bytes}'")

    def run(self, command, emit, **_options):
        return self.feed(command, (), emit)

    def feed(self, command, pieces, emit):
        self.before_command(command)
        if not self.is_on:
            raise AccessError("no answer")
        ended = subprocess.run(
            ["sh", "-c", command.replace(HOME, str(self.home))],
            input=self.change_input(b"".join(pieces)),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            env={**os.environ, "PATH": f"{self.programs}:{os.environ['PATH']}"},
            check=False,
        )
        for line in ended.stdout.decode().splitlines():
            emit(line)
        return ended.returncode

    def close(self):
        pass
