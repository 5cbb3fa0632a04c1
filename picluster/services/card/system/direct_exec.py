"""The node's side of `picluster exec`. Earlier controllers call it by this name, with the arguments of `podman exec`."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path

from picluster.core.console.options import Options, flag, option, repeated
from picluster.core.console.parser import parse_options
from picluster.core.portable.processes import replace_process
from picluster.provision.remote.failure import Failure
from picluster.runtime.system.running_containers import NOT_STARTED
from picluster.services.system.container_entry import ContainerCommand, ContainerEntry, enter_container

NOT_EXECUTABLE = 126
NOT_FOUND = 127


class ProcessOptions(Options):
    """The options of `podman exec` that picluster uses."""

    interactive: bool = flag("--interactive", help="keep the input open")
    tty: bool = flag("--tty", help="give the command a terminal")
    env: tuple[str, ...] = repeated("--env", help="a variable, as NAME=VALUE")
    user: str | None = option("--user", help="the container user")
    workdir: str | None = option("--workdir", help="the working directory")


def parse_exec_arguments(arguments: Sequence[str]) -> tuple[str, ContainerCommand]:
    """Split the arguments of `podman exec` into the container's name and the command. Each option must be one argument."""
    name_index = next(index for index, argument in enumerate(arguments) if not argument.startswith("--"))
    name, *words = arguments[name_index:]
    options = parse_options(ProcessOptions, arguments[:name_index], "podman exec")
    return name, ContainerCommand(words, options.env, options.user or "", options.workdir or "", options.tty)


def find_start_failure(entry: ContainerEntry, command: ContainerCommand) -> tuple[int, str] | None:
    """Return Docker's exit code and a message if the command's program or folder is missing. crun has no such codes."""
    process = entry.describe_process(command)
    search_path = next((pair.removeprefix("PATH=") for pair in process["env"] if pair.startswith("PATH=")), os.defpath)
    program = command.words[0]
    with entry.visit_files():
        if not Path(process["cwd"]).is_dir():
            return NOT_FOUND, f"the container has no directory {process['cwd']}"
        os.chdir(process["cwd"])
        if shutil.which(program, path=search_path):
            return None
        if "/" in program and Path(program).exists():
            return NOT_EXECUTABLE, f"{program} is not executable"
    return NOT_FOUND, f"program not found in the container: {program}"


def main(arguments: Sequence[str]) -> int:
    """Replace this process by the command, given the arguments of `podman exec`. Return an exit code only if that fails."""
    name, command = parse_exec_arguments(arguments)
    try:
        entry = enter_container(name)
        with entry.prepare_command(command) as command_line:
            failure = find_start_failure(entry, command)
            if failure is None:
                replace_process(command_line)
    except (Failure, OSError, ValueError) as error:
        failure = NOT_STARTED, str(error)
    code, reason = failure
    print(f"the command was not started: {reason}", file=sys.stderr)
    return code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
