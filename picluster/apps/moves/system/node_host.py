"""Docker on one of the Pis, reached by the login that `picluster up` uses."""

from __future__ import annotations

import threading
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager, suppress

from picluster.apps.moves.system.docker_host import DockerHost, build_script_command
from picluster.core.login_shell import join_words
from picluster.errors import AccessError, PiclusterError
from picluster.provision.ssh.shell import OpenCommand, SshShell


class NodeHost(DockerHost):
    """A Docker host that is a node. `other_user` is the owner of the apps, if that is not the user who logs in."""

    def __init__(self, node: str, get_shell: Callable[[], SshShell], other_user: str = "") -> None:
        super().__init__(f"{other_user}@{node}" if other_user else node, ())
        self.node = node
        self._get_shell = get_shell
        self._other_user = other_user

    def stream(self, script: str, *arguments: str, fed: bytes = b"", as_login: bool = False) -> Generator[bytes, None, None]:
        """Run a script on the node with `fed` as its input, and yield its output in chunks.

        A failure raises PiclusterError after the last chunk. The script runs as root, or with `as_login` as the apps' owner.
        """
        with self._start_script(script, arguments, as_login=as_login) as command:
            threading.Thread(target=_write_and_close, args=(command, fed), daemon=True).start()
            yield from command.read()
            self._raise_if_failed(*command.wait())

    @contextmanager
    def pipe_into_script(self, script: str, *arguments: str) -> Iterator[Callable[[bytes], object]]:
        """Start a script as root on the node, and yield a function that writes to its input. Raises PiclusterError if it
        fails."""
        with self._start_script(script, arguments, as_login=False) as command:
            with suppress(BrokenPipeError):  # its exit code tells the cause
                yield command.write
                command.close_input()
            self._raise_if_failed(*command.wait())

    @contextmanager
    def _start_script(self, script: str, arguments: Sequence[str], *, as_login: bool) -> Iterator[OpenCommand]:
        """Start a script over SSH, as root or with `as_login` as the apps' owner. Yield the running command, and then close
        it."""
        command_line = join_words(build_script_command(script, arguments))
        if as_login and self._other_user:
            command_line = join_words(["sudo", "-H", "-u", self._other_user, "sh", "-c", f"cd && exec {command_line}"])
        try:
            command = self._get_shell().open(command_line, root=not as_login or bool(self._other_user))
        except AccessError as error:
            raise PiclusterError(f"on {self.name}: {error}") from error
        try:
            yield command
        finally:
            command.close()


def _write_and_close(command: OpenCommand, content: bytes) -> None:
    """Write to a remote command's input and close that, ignoring a broken connection."""
    with suppress(BrokenPipeError, AccessError):  # the reader finds the cause
        command.write(content)
        command.close_input()
