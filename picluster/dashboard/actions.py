"""The keys that change a running cluster. Pure, except for the commands that it starts by `begin`.

Each key runs a verb of the command line, after a question, in a separate process. So the display never waits for a
connection, and users learn the commands. Questions of a command, such as for a password, appear in the last line; a
password is typed once, and kept in memory until the dashboard ends.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from typing import Protocol

from picluster.core.conditions.workloads import Workload, list_workloads
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import Exit
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, NodeState, NodeView
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.exits import describe_exit
from picluster.core.texts.services import describe_refusal
from picluster.dashboard.navigation import row_key
from picluster.dashboard.panels.footer import Key
from picluster.dashboard.wording import name_service

CommandArguments = tuple[str, ...]
"""A verb and its arguments."""
MENU_KEYS = "123456789abcdefghijklm"
"""Without `n` and `q`, which people press to cancel."""
MESSAGE_S = 8.0
"""How long a message stays."""
LINE_COUNT = 10
WAITING = ("reading the log …",)
NEEDS_AN_ANSWER = ("The Pi asks for a password or a confirmation. Press p to give it and read them.",)


class ChildCommand(Protocol):
    """A running command."""

    def output_lines(self) -> Sequence[str]:
        """Return all lines that the command has printed so far, without waiting."""
        ...

    @property
    def code(self) -> int | None:
        """The command's exit code, or None while it runs."""
        ...

    @property
    def question(self) -> str:
        """The question to which the command awaits an answer; empty if there is none."""
        ...

    @property
    def is_secret(self) -> bool:
        """Whether the answer to the command's question must be hidden, as for a password."""
        ...

    def answer(self, text: str) -> None:
        """Send the text to the command as the answer to its question."""
        ...

    def interrupt(self) -> None:
        """Send the command Ctrl-C."""
        ...


CommandStarter = Callable[[CommandArguments], ChildCommand]


@frozen_dataclass
class Confirmation:
    """A question before a command is started."""

    text: str
    answers: Mapping[str, CommandArguments] = field(default_factory=dict)
    """The command for each key; any other key cancels."""
    name: str = ""
    """A name that has to be typed instead of a single key."""
    typed: str = ""


class ClusterActions:
    """Handles the keys of `picluster watch` that run commands. Implements `picluster.dashboard.live.Operator`."""

    keys = (
        Key("↑↓ Enter", "details"),
        Key("C M", "sort"),
        Key("l", "log", "the latest log lines of the selected service, or of a node's agent"),
        Key("r", "restart", "restart the selected service"),
        Key("m", "move", "move the selected service, or move one to the selected node"),
        Key("s", "standby", "put the selected node on standby, or end its standby"),
        Key("d", "drill", "crash the selected node, and measure the outage"),
        Key("i", "identify", "blink the selected node's LEDs to locate it"),
        Key("p", "previous", "the log of the selected service before it last exited"),
    )

    def __init__(self, begin: CommandStarter, now_s: Callable[[], float] = time.monotonic) -> None:
        """Begin with no question and no command. `begin` starts a picluster command in another process."""
        self._begin = begin
        self._now_s = now_s
        self._confirmation: Confirmation | None = None
        self._arguments: CommandArguments = ()
        self._message = ""
        self._message_until_s = 0.0
        self.command: ChildCommand | None = None
        """The running command, or the last one."""
        self._typed_answer = ""
        """The answer that is being typed."""
        self._last_password: str | None = None
        """The last password that was typed."""
        self._may_reuse_password = False
        """Whether the command may get that password: only once, since it was wrong if the command asks again."""

    def turn(self) -> None:
        """Check on the running command, and answer its first question for a password with the one typed before.

        If the command has ended with at most one line of output, that is shown as a message. The command is then forgotten;
        one with more output is kept.
        """
        command = self.command
        if command is None:
            return
        if self._may_reuse_password and self._last_password is not None and command.question and command.is_secret:
            self._may_reuse_password = False
            command.answer(self._last_password)
        if command.code is not None and len(command.output_lines()) <= 1:
            self._show_message("".join(command.output_lines()) or f"picluster {' '.join(self._arguments)}: done")
            self.command = None

    @property
    def asking(self) -> bool:
        """Whether a confirmation, or a question of the running command, awaits the user's answer."""
        return self._confirmation is not None or bool(self._command_question)

    @property
    def is_busy(self) -> bool:
        return self.command is not None and self.command.code is None

    @property
    def prompt(self) -> str:
        """The text of the last line: an open question with what was typed, the running command, a recent message, or
        nothing."""
        if self._confirmation is not None:
            return f"{self._confirmation.text} {self._confirmation.typed}"
        if self.command is not None and (question := self._command_question):
            return question + ("*" * len(self._typed_answer) if self.command.is_secret else self._typed_answer)
        if self.is_busy:
            return f"picluster {' '.join(self._arguments)} …"
        return self._message if self._now_s() < self._message_until_s else ""

    @property
    def report(self) -> tuple[str, ...]:
        """The command's output, until another key is pressed."""
        return tuple(self.command.output_lines()) if self.command is not None else ()

    @property
    def _command_question(self) -> str:
        """The question to which the running command awaits an answer; empty if there is none."""
        return self.command.question if self.command is not None else ""

    def press(self, key: str, snapshot: ClusterSnapshot, chosen: str) -> None:
        """Handle a key: as part of the answer if a question is open, and otherwise as an action on the `chosen` node or
        service.

        An action starts a `picluster` command, asks for confirmation, or says why it is impossible. None begins while a
        command runs. A key that is no answer dismisses the output of a finished command.
        """
        self.turn()
        if self._confirmation is not None:
            self._answer_confirmation(key, self._confirmation)
            return
        if self.command is not None and self._command_question:
            self._type_command_answer(key, self.command)
            return
        if self.is_busy:
            self._show_message(f"picluster {' '.join(self._arguments)} is still running")
            return
        self.command = None
        if key not in {action_key.keys for action_key in self.keys}:
            return
        action = _choose_action(key, snapshot, chosen)
        if isinstance(action, str):
            self._show_message(action)
        elif isinstance(action, Confirmation):
            self._confirmation = action
        else:
            self._start_command(action)

    def _answer_confirmation(self, key: str, confirmation: Confirmation) -> None:
        """Handle a key during a confirmation: start the key's command, add it to the name that is being typed, or
        cancel."""
        if confirmation.name and key != "escape":
            self._type_confirmation_name(key, confirmation)
            return
        self._confirmation = None
        if key in confirmation.answers:
            self._start_command(confirmation.answers[key])
        else:
            self._show_message("nothing was done")

    def _type_confirmation_name(self, key: str, confirmation: Confirmation) -> None:
        """Add a key to the name that confirms an action. On Enter, start the command if the name is right, and otherwise
        cancel."""
        if key != "enter":
            typed = _apply_key(confirmation.typed, key)
            self._confirmation = Confirmation(confirmation.text, confirmation.answers, confirmation.name, typed)
            return
        self._confirmation = None
        if confirmation.typed == confirmation.name:
            self._start_command(confirmation.answers["enter"])
        else:
            self._show_message("nothing was done")

    def _type_command_answer(self, key: str, command: ChildCommand) -> None:
        """Add a key to the answer to the running command's question. Enter sends the answer, and Esc an empty one.

        A password is remembered for later commands. An empty one makes it forgotten. Sending clears the typed text.
        """
        if key not in {"enter", "escape"}:
            self._typed_answer = _apply_key(self._typed_answer, key)
            return
        answer = self._typed_answer if key == "enter" else ""
        self._typed_answer = ""
        if command.is_secret:
            self._last_password = answer or None
        command.answer(answer)

    def _start_command(self, arguments: CommandArguments) -> None:
        """Start `picluster` with these arguments in another process, as the current command.

        Any half-typed answer is cleared, and the remembered password may be tried once for this command.
        """
        self._arguments = arguments
        self._may_reuse_password = True
        self._typed_answer = ""
        self.command = self._begin(arguments)

    def _show_message(self, text: str) -> None:
        """Show the text in the dashboard's last line for a few seconds.

        It replaces any earlier message, and appears with the next drawing.
        """
        self._message = text
        self._message_until_s = self._now_s() + MESSAGE_S


def _apply_key(typed: str, key: str) -> str:
    """Return the typed text after one more key. Backspace deletes a character; keys such as the arrows change nothing."""
    if key == "backspace":
        return typed[:-1]
    if key == "space":
        return typed + " "
    return typed + key if len(key) == 1 else typed


def _choose_action(key: str, snapshot: ClusterSnapshot, chosen: str) -> CommandArguments | Confirmation | str:
    """Return what a key does to the selection: a command to start at once, a confirmation, or a message why it does nothing.

    `chosen` is the selection: a node's name, or the `row_key` of a service.
    """
    node = next((node for node in snapshot.nodes if node.name == chosen), None)
    row = next((row for row in list_workloads(snapshot) if row_key(row.name) == chosen), None)
    if node is not None and key == "m" and node.state in (NodeState.SILENT, NodeState.LEFT):
        return f"{node.name} is not responding, so nothing can move to it"
    if node is not None and key not in "rp":
        build_confirmation = {
            "s": _build_standby_confirmation,
            "m": _build_move_to_node_confirmation,
            "i": _build_identify_confirmation,
            "d": _build_drill_confirmation,
        }.get(key)
        return build_confirmation(node, snapshot) if build_confirmation else ("logs", node.name)
    if row is not None and key == "m":
        return _build_service_move_confirmation(row, snapshot)
    if row is not None and row.service is not None and key == "p":
        return "services", "logs", row.name, "--previous"
    if row is not None and row.service is not None and key in "lr":
        return (
            _build_restart_confirmation(row.name, stopped=row.service.stopped)
            if key == "r"
            else ("services", "logs", row.name)
        )
    needed_selection = {"r": "service", "p": "service", "l": "service or node", "m": "service or node"}.get(key, "node")
    return f"which {needed_selection}? Select one with the arrow keys first"


def _build_restart_confirmation(service: str, *, stopped: bool) -> Confirmation:
    """Return the y/n question for restarting a service, or for starting it if it is stopped.

    With `stopped`, y runs `services start`; without it, `services restart`.
    """
    verb = "start" if stopped else "restart"
    return Confirmation(f"{verb} {name_service(service)}?  y/n", {"y": ("services", verb, service)})


def _build_service_move_confirmation(row: Workload, snapshot: ClusterSnapshot) -> Confirmation | str:
    """Return the question to which node the selected service or address should move, or a message why it cannot."""
    floating = row.floating
    if floating is None or floating.holder is None:
        return f"{row.name} cannot move: {'no node holds its address' if floating else 'it has no floating address'}"
    refusals = {node: describe_refusal(snapshot, floating.name, node) for node in floating.successors}
    targets = [node for node, refusal in refusals.items() if not refusal][:9]
    if not targets:
        return next(iter(refusals.values()), f"no other node can take over {row.name}")
    moving_names = join_with_and(
        [name_service(other.name) for other in list_workloads(snapshot) if other.floating == floating]
    )
    commands: dict[str, CommandArguments] = {
        str(key): ("move", floating.name, "--to", node) for key, node in enumerate(targets, 1)
    }
    if len(targets) == 1:
        return Confirmation(f"move {moving_names} to {targets[0]}?  y/n", {"y": commands["1"]})
    return Confirmation(
        f"move {moving_names} to  {'  '.join(f'{key} {arguments[-1]}' for key, arguments in commands.items())}  Esc",
        commands,
    )


def _build_standby_confirmation(node: NodeView, _snapshot: ClusterSnapshot) -> Confirmation | str:
    """Return the y/n question for putting a node on standby, or for making it active again if it is on standby."""
    if node.state is NodeState.STANDBY:
        return Confirmation(f"{node.name}: leave standby?  y/n", {"y": ("active", node.name)})
    moving = "move to other nodes" if node.holds[1:] else "moves to another node"
    consequence = f"; {join_with_and(node.holds)} {moving}" if node.holds else ""
    return Confirmation(f"{node.name}: put on standby{consequence}?  y/n", {"y": ("standby", node.name)})


def _build_move_to_node_confirmation(node: NodeView, snapshot: ClusterSnapshot) -> Confirmation | str:
    """Return the question which floating address should move to the selected node, or a message why none can."""

    def build_command(floating: FloatingView) -> CommandArguments:
        """Return the arguments of `picluster` that move this address to the selected node."""
        return "move", floating.name, "--to", node.name

    movable = [
        floating
        for floating in snapshot.addresses
        if node.name in floating.candidates and floating.holder not in (None, node.name)
    ]
    if not movable and node.holds:
        return f"{node.name} already holds {join_with_and(node.holds)}"
    if not movable:
        return f"no address can move to {node.name}"
    if len(movable) == 1:
        [only_address] = movable
        return Confirmation(
            f"move {only_address.name} from {only_address.holder} to {node.name}?  y/n", {"y": build_command(only_address)}
        )
    choices = dict(zip(MENU_KEYS, movable, strict=False))
    menu = "  ".join(f"{key} {floating.name}" for key, floating in choices.items())
    return Confirmation(
        f"move what to {node.name}?  {menu}  Esc", {key: build_command(floating) for key, floating in choices.items()}
    )


def _build_identify_confirmation(node: NodeView, _snapshot: ClusterSnapshot) -> Confirmation | str:
    """Return the y/n question for making a node's LEDs blink."""
    return Confirmation(f"{node.name}: blink its LEDs to locate it?  y/n", {"y": ("identify", node.name)})


def _build_drill_confirmation(node: NodeView, snapshot: ClusterSnapshot) -> Confirmation | str:
    """Return the question that starts a drill once the node's name is typed, or a message if the node holds no address."""
    if not node.holds:
        holders = " or ".join(node.name for node in snapshot.nodes if node.holds) or "another node once it has one"
        return f"a drill crashes a serving Pi, but {node.name} has no address: choose {holders}"
    text = f"a drill crashes {node.name} as if its plug were pulled. Type its name to start:"
    return Confirmation(text, {"enter": ("drill", "--address", node.holds[0], "--yes")}, node.name)


class ExitLogs:
    """Runs one command at a time, and none while no exit is on the screen.

    Heartbeats are not encrypted and carry no log lines, so `picluster services logs` reads them over SSH, in another
    process.
    """

    def __init__(self, begin: CommandStarter) -> None:
        self._begin = begin
        self._command: ChildCommand | None = None
        self._asked: Exit | None = None
        self._has_asked_user = False
        self._lines: dict[str, tuple[float, tuple[str, ...]]] = {}
        """The time of the exit and its lines, by service."""

    def read_lines(self, ending: Exit | None) -> tuple[str, ...]:
        """Return the lines before this exit without waiting, and start fetching them if they are not known.

        Meanwhile those of the container's previous exit are returned, since it may crash faster than its log is read. A
        failure is shown in place of the lines. It is tried again once None was passed, when the page was closed.
        """
        self._collect_output()
        if ending is None:
            self._lines.clear()
            return ()
        at_s, lines = self._lines.get(ending.service, (None, WAITING))
        if at_s != ending.at_s and self._command is None:
            self._asked = ending
            self._has_asked_user = False
            self._command = self._begin(("services", "logs", ending.service, "--previous", "-n", str(LINE_COUNT)))
        return lines

    def _collect_output(self) -> None:
        command = self._command
        if command is None or self._asked is None:
            return
        if command.question:  # at each turn: Python misses a signal that comes between its prompt and its read
            self._has_asked_user = True
            command.interrupt()
        if command.code is not None:
            lines = NEEDS_AN_ANSWER if self._has_asked_user else tuple(command.output_lines())
            if lines and lines[0].startswith(f"{self._asked.service} {describe_exit(self._asked)} on "):
                lines = lines[1:]  # the page has that line already
            self._lines[self._asked.service] = self._asked.at_s, lines or ("it wrote nothing",)
            self._command = None

    def close(self) -> None:
        if self._command is not None and self._command.code is None:
            self._command.interrupt()
