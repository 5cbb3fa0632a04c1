"""Splits the lines of crontabs, scripts and units into commands, as far as that is possible without running a shell."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from picluster.apps.moves.crontabs import HostFile, parse_crontab
from picluster.core.frozen import frozen_dataclass

WRAPPERS = {
    "sudo": r"(?:-[nEHis]+ |-[nEHis]*[ug] \S+ |\w+=\S* )*",
    "doas": r"(?:-n |-u \S+ )*",
    "runuser": r"-u \S+ ",
    "env": r"(?:-i |\w+=\S* )*",
    "timeout": r"(?:-[ks] \S+ |-\S+ )*\d\S* ",
    "flock": r"(?:-[wE] \S+ |-\S+ )*[^-]\S* ",
    "nice": r"(?:-n \S+ |-\S+ )*",
    "ionice": r"(?:-[cn] \S+ |-\S+ )*",
    "xargs": r"(?:-[InPL] \S+ |-\S+ )*",
    "systemd-cat": r"(?:-[tp] \S+ |-\S+ )*",
    **dict.fromkeys(("nohup", "setsid", "time", "exec", "chronic", "cronic", "run-one"), ""),
}
"""Each with a pattern for its own arguments, of which each ends with a space. Any other program may run its command
elsewhere."""
SHELLS = ("sh", "bash", "dash", "zsh", "su", "runuser")
DOCKER_VARIABLE = re.compile(r"\s*DOCKER_(?:HOST|CONTEXT|CONFIG)\s*=")
"""These choose the machine to which Docker talks (docker(1), "Environment variables")."""


def count_wrapping_words(words: Sequence[str]) -> int:
    """Return how many words at the beginning only lead to another command on this machine."""
    start = 0
    while start < len(words) and (pattern := WRAPPERS.get(posixpath.basename(words[start]))) is not None:
        arguments = "".join(re.sub(r"\s", "_", word) + " " for word in words[start + 1 :])
        if (match := re.match(f"{pattern}(?:-- )?", arguments)) is None:
            break
        start += 1 + match[0].count(" ")
    return start


def _runs_text_here(words: Sequence[str]) -> bool:
    """Tell whether the text after the `-c` of this command is run by a shell of this machine, as with `flock FILE -c`."""
    rest = words[count_wrapping_words(words) :]
    return bool(rest) and posixpath.basename(rest[0]) in (*SHELLS, "-c")


TOKEN = re.compile(
    r"""(?P<operator>\d?[<>]+&?|&>>?|[;&|()]+)"""
    r"""|(?:'[^']*'|"(?:[^"\\]|\\.)*"|\\.|\$\((?:[^()]|\([^()]*\))*\)|`[^`]*`|[^\s;&|<>()])+"""
)
VARIABLE = re.compile(r"\$(\w+)|\$\{(\w+)\}|^(~)(?=/|$)")
OWN_FOLDER = re.compile(r"""\$\(dirname "?\$(?:0|\{0\})"?\)""")
ASSIGNMENT = re.compile(r"(\w+)=(.*)")
UNIT_COMMAND = re.compile(r"\s*Exec\w+\s*=[-+!@:\s]*(.*)")
LOGICAL_LINE = re.compile(
    r"""[^#\n]*(?<!<)<<-? *['"]?(\w+)\b.*\n(?:.*\n)*?\t*\1(?:\n|$)"""  # a here-document
    r"|(?:.*(?:\\|&&|\|)[ \t]*\n)*.*\n?"
)
CRONTAB_KINDS = ("system", "user")
KEYWORDS = ("if", "then", "elif", "else", "while", "until", "do", "!", "{", "export")
UNKNOWN = "\0"
"""This stands for a word that only a shell can fill in."""


@dataclass(slots=True)
class ShellCommand:
    """A program with its arguments. Keywords and assignments before it are left out."""

    operator: str
    """What joins it to the command before, such as `&&`."""
    folder: str = UNKNOWN
    texts: list[str] = field(default_factory=list)
    """Its words as they are written."""
    words: list[str] = field(default_factory=list)
    """Its words as the program gets them."""
    redirections: list[tuple[str, str]] = field(default_factory=list)
    may_be_remote: bool = False
    """Whether a variable, or the command that runs it, may send it to another machine."""

    @property
    def wrapped_program(self) -> str:
        """The program that wrappers such as `sudo` and `timeout` lead to, or else `program`."""
        return "".join(map(posixpath.basename, self.words[count_wrapping_words(self.words) :][:1]))

    @property
    def program(self) -> str:
        return posixpath.basename(self.words[0]) if self.words else ""

    def locate(self, path: str) -> str:
        """Return the absolute form of a path that the command names, or `UNKNOWN`."""
        located = posixpath.join(self.folder, path)
        return posixpath.normpath(located) if located.startswith("/") and UNKNOWN not in located else UNKNOWN


@frozen_dataclass
class ShellLine:
    file: HostFile
    number: int
    schedule: str
    commands: Sequence[ShellCommand]


def list_shell_lines(file: HostFile) -> Iterator[ShellLine]:
    """Yield the lines that run commands. A line that is continued is joined with the next ones."""
    if file.kind in CRONTAB_KINDS:
        yield from _list_cron_lines(file)
    elif file.kind in ("script", "unit"):
        yield from _list_script_lines(file)


def _list_script_lines(file: HostFile) -> Iterator[ShellLine]:
    folders = re.findall(r"(?m)^WorkingDirectory=-?(/[^%\n]*)$", file.text) if file.kind == "unit" else ()
    shell = _Shell(file, folders[-1].strip() if folders else UNKNOWN)
    number = 1
    for text in (match[0] for match in LOGICAL_LINE.finditer(file.text)):
        joined = (text.partition("\n")[0] if "<<" in text else text).replace("\\\n", " ").replace("\n", " ")
        if file.kind == "unit":
            joined = "".join(UNIT_COMMAND.findall(joined)[:1])
        if commands := shell.split(joined):
            yield ShellLine(file, number, "", commands)
        if "popd" in joined or re.search(r"^\s*[)}]|(?<!\$)[({]\s*cd ", joined):
            shell.forget_folder()
        number += text.count("\n")


def _list_cron_lines(file: HostFile) -> Iterator[ShellLine]:
    for line in parse_crontab(file):
        before_input = re.split(r"(?<!\\)%", line.command)[0].replace("\\%", "%")
        shell = _Shell(file, file.home or UNKNOWN)
        shell.may_be_remote = any(map(DOCKER_VARIABLE.match, file.text.split("\n")[: line.number]))
        yield ShellLine(file, line.number, line.schedule, shell.split(before_input))


class _Shell:
    """Follows the working folder and the plain variables from line to line."""

    def __init__(self, file: HostFile, folder: str) -> None:
        self._own_folder = shlex.quote(posixpath.dirname(file.name))
        self._folder = folder
        self._variables = {"HOME": file.home, "~": file.home} if file.home else {}
        self.may_be_remote = False
        """Whether a variable has been set that chooses Docker's machine."""

    def forget_folder(self) -> None:
        """Call this where a block ends that may have changed it."""
        self._folder = UNKNOWN

    def split(self, text: str) -> list[ShellCommand]:
        commands = []
        for index, command in enumerate(_group_tokens(text)):
            is_conditional = index > 0 or text[:1].isspace()
            self.may_be_remote |= any(DOCKER_VARIABLE.match(word.lstrip("'\"")) for word in command.texts)
            command.may_be_remote = self.may_be_remote
            while command.texts and (command.texts[0] in KEYWORDS or ASSIGNMENT.fullmatch(command.texts[0])):
                if assignment := ASSIGNMENT.fullmatch(command.texts.pop(0)):
                    self._assign(assignment[1], " ".join(self._expand(assignment[2])), is_conditional=is_conditional)
            for written in list(command.texts):
                words = self._expand(written)
                command.texts[len(command.words) : len(command.words) + 1] = words if len(words) != 1 else [written]
                command.words += words
            command.folder = self._folder
            if command.program in ("cd", "pushd"):
                self._folder = command.locate(command.words[-1]) if command.words[1:] else UNKNOWN
            if command.program == "for" and command.words[1:]:
                self._variables.pop(command.words[1], None)
            has_text = "-c" in command.words[:-1] and "docker" not in command.texts and "docker" in command.texts[-1]
            if has_text and command.wrapped_program != "ssh":
                inner = self.split(command.texts[-1][1:-1])  # as in sh -c, su -c and flock -c
                for one in inner:
                    one.may_be_remote |= not _runs_text_here(command.words)
                commands += inner
                if inner:
                    inner[0].operator = command.operator
                    inner[-1].redirections += command.redirections
            elif command.words:
                commands.append(command)
        return commands

    def _assign(self, name: str, value: str, *, is_conditional: bool) -> None:
        """After an assignment that may not run, as in a branch of `case`, a variable may still have its earlier value."""
        is_in_doubt = is_conditional and self._variables.get(name, value) != value
        self._variables[name] = UNKNOWN if is_in_doubt else value

    def _expand(self, text: str) -> list[str]:
        """Return the words that a shell makes of one. There are several if a variable without quotes has spaces."""
        if not text.startswith("'"):
            text = _replace_variables(OWN_FOLDER.sub(lambda _: self._own_folder, text), self._variables)
        try:
            return [UNKNOWN] if re.search(rf"[$`*{UNKNOWN}]|%[a-zA-Z]", text) else shlex.split(text)
        except ValueError:
            return [UNKNOWN]


def _replace_variables(text: str, variables: Mapping[str, str]) -> str:
    return VARIABLE.sub(lambda match: variables.get(match[1] or match[2] or match[3], UNKNOWN), text)


def _group_tokens(text: str) -> list[ShellCommand]:
    """Return the commands of a line, with only their texts, operators and redirections."""
    commands = [ShellCommand("")]
    redirection = ""
    for token in TOKEN.finditer(text):
        if token[0].startswith("#"):
            break
        if token["operator"] and token[0].strip(";&|()"):
            redirection = token[0]
        elif token["operator"]:
            if commands[-1].texts:
                commands.append(ShellCommand(""))
            commands[-1].operator += token[0].strip("()")
        elif redirection:
            commands[-1 if commands[-1].texts or not commands[1:] else -2].redirections.append((redirection, token[0]))
            redirection = ""
        else:
            commands[-1].texts.append(token[0])
    return commands
