"""Switches outlets with a program on this machine: a fence agent, or another command.

Fence agents support some hundred kinds of devices: PoE switches, rack outlets, hubs, management controllers. They read
options from standard input, one line `name=value` each, so that no password is in the list of processes. Their exit code is
the answer (FenceAgentAPI of the fence-agents project): 0 done, or on; 2 off, for `status`; others are failures.

Programs run in their own session: Ctrl-C only reaches picluster, and does not interrupt them. After a timeout, a program is
killed with all of its child processes.
"""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.power import Commands, FenceAgent
from picluster.core.portable.processes import capture
from picluster.errors import PowerError
from picluster.power.system.device_secrets import parse_secret_options, redact_device_secrets

PROGRAM_TIMEOUT_S = 60.0
"""Fence agents wait up to 20 s for a device to switch, and longer for the login (their `power_timeout`, `login_timeout` and
`shell_timeout`)."""
ON = 0
"""The exit code of a fence agent's action `status` for an outlet that is on."""
OFF = 2
LONGEST_EXCERPT = 200


@frozen_dataclass
class PowerProgramResult:
    """A program's exit code and output."""

    code: int
    output: str
    complaint: str
    """The program's standard error."""

    def summarize_output(self, secrets: Sequence[str] = ()) -> str:
        """Return the last two lines of the program's errors, or else of its output, without the secrets.

        One line is too few, since the last line of a fence agent's errors only refers to its help.
        """
        text = redact_device_secrets(self.complaint.strip() or self.output, secrets)
        lines = [line.strip() for line in text.splitlines() if line.strip()]
        return "; ".join(lines[-2:])[:LONGEST_EXCERPT] or "no message"


class FenceOutlet:
    """One outlet that a fence agent can switch. All methods raise PowerError."""

    def __init__(self, power: FenceAgent, secret: str = "", longest_s: float = PROGRAM_TIMEOUT_S) -> None:
        self.device = power.device
        self._power = power
        self._longest_s = longest_s
        self._secrets = parse_secret_options(secret, f"power/{power.secret} in the cluster's secrets")

    def turn(self, on: bool) -> None:
        """Have the fence agent switch the outlet on if `on` is true, and otherwise off. Raises PowerError if it fails."""
        action = "on" if on else "off"
        process = self._run_fence_agent(action)
        if process.code:
            raise self._build_error(action, process)

    def is_on(self) -> bool:
        process = self._run_fence_agent("status")
        if process.code not in {ON, OFF}:
            raise self._build_error("status", process)
        return process.code == ON

    def _run_fence_agent(self, action: str) -> PowerProgramResult:
        """Run the fence agent with its options, secrets and the action on standard input, and return its result."""
        lines = [*(f"{name}={value}" for name, value in self._power.options), *self._secrets, f"action={action}"]
        return run_power_program(
            [self._power.agent], "".join(f"{line}\n" for line in lines), str(self), action, self._longest_s
        )

    def _build_error(self, action: str, process: PowerProgramResult) -> PowerError:
        return PowerError(
            f"{self} failed to run {action}, with exit code {process.code}: {process.summarize_output(self._secrets)}"
        )

    def __str__(self) -> str:
        return str(self._power)


class CommandOutlet:
    """An outlet that is switched by the user's own commands."""

    def __init__(self, power: Commands, longest_s: float = PROGRAM_TIMEOUT_S) -> None:
        self.device = power.device
        self._power = power
        self._longest_s = longest_s

    def turn(self, on: bool) -> None:
        """Raises PowerError."""
        self._run_command(self._power.on if on else self._power.off, "on" if on else "off")

    def is_on(self) -> bool:
        """Run the user's status command, and return whether it prints `on`. Raises PowerError unless it prints on or
        off."""
        output = self._run_command(self._power.status, "status").output.strip()
        if output.lower() not in {"on", "off"}:
            excerpt = output.splitlines()[-1][:LONGEST_EXCERPT] if output else "nothing"
            raise PowerError(
                f"the command {' '.join(self._power.status)} must print on or off, and nothing else; it printed {excerpt}"
            )
        return output.lower() == "on"

    def _run_command(self, command: Sequence[str], action: str) -> PowerProgramResult:
        """Run one of the user's commands, and return its result. Raises PowerError if it fails."""
        process = run_power_program(command, "", f"the command {' '.join(command)}", action, self._longest_s)
        if process.code:
            raise PowerError(
                f"the command {' '.join(command)} failed with exit code {process.code}: {process.summarize_output()}"
            )
        return process

    def __str__(self) -> str:
        return str(self._power)


def run_power_program(
    command: Sequence[str], input_text: str, program_name: str, action: str, timeout_s: float
) -> PowerProgramResult:
    """Run a program with `input_text` as its standard input, and return its exit code and output.

    Raises PowerError if it is missing or times out; `program_name` and `action` are for that message.
    """
    try:
        return PowerProgramResult(*capture(command, timeout_s, text=input_text, apart=True))
    except TimeoutError as error:
        raise PowerError(f"{program_name} timed out running {action} after {timeout_s:g} s") from error
    except OSError as error:
        raise PowerError(f"{command[0]} cannot be started on this machine: {error.strerror}") from error
