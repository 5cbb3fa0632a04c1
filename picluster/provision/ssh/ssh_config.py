"""Reads files in the format of ~/.ssh/config like OpenSSH's client (man 5 ssh_config, and its readconf.c).

Each file is parsed once, into sections with conditions; a lookup goes through them. Unknown content is ignored: a section
with an unknown condition applies to no host, and an invalid line has no effect. ssh itself reports those.
"""

from __future__ import annotations

import getpass
import glob
import ipaddress
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import translate
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.text_encoding import decode
from picluster.core.portable.processes import current_user_id, try_shell_command

Options = Mapping[str, tuple[str, ...]]
"""Words by the option's name in lower case. `proxy` is the first ProxyJump or ProxyCommand: its name and its value."""

LINE = re.compile(r"\s*(?P<key>\w+)(?:\s*=\s*|\s+|$)(?P<rest>.*?)\s*$")
WORD = re.compile(r"""\s*(?:(?P<comment>\#.*)|(?P<word>(?:"(?:\\["'\\]|[^"])*"|'(?:\\["'\\]|[^'])*'|\\["'\\ ]|[^\s"'])+))""")
PIECE = re.compile(r"""(?P<quote>["'])(?P<quoted>(?:\\["'\\]|(?!(?P=quote)).)*)(?P=quote)|\\(?P<escaped>["'\\ ])""")
ESCAPED = re.compile(r"""\\(["'\\])""")
TOKEN = re.compile(r"%(.)")
WILD = re.compile(r"[*?]")
ATTRIBUTE = re.compile(r"(?P<no>!?)(?P<name>\w+)(?:=(?P<value>.*))?")
DEEPEST_INCLUDE = 16
PROXIES = ("proxyjump", "proxycommand")
WITHOUT_ARGUMENT = ("all", "canonical", "final")


def expand_tokens(text: str, tokens: Mapping[str, str]) -> str:
    """Replace tokens such as `%h`; unknown ones stay."""
    return TOKEN.sub(lambda match: tokens.get(match[1], match[0]), text)


def split_arguments(text: str) -> list[str]:
    """Split the value of an option into its arguments, without quotes and comments. Raises ValueError for a missing closing
    quote."""
    arguments = []
    position = 0
    while text[position:].strip():
        match = WORD.match(text, position)
        if match is None:
            raise ValueError("missing closing quote")
        if match["comment"]:
            break
        arguments.append(PIECE.sub(_unquote, match["word"]))
        position = match.end()
    return arguments


def _unquote(piece: re.Match[str]) -> str:
    return piece["escaped"] or ESCAPED.sub(r"\1", piece["quoted"])


class Patterns:
    """Host patterns with `*` and `?`; a `!` excludes names."""

    def __init__(self, patterns: Sequence[str]) -> None:
        included = [pattern for pattern in patterns if not pattern.startswith("!")]
        self._names = frozenset(pattern for pattern in included if not WILD.search(pattern))
        self._wild = _compile_patterns([pattern for pattern in included if WILD.search(pattern)])
        self._excluded = _compile_patterns([pattern[1:] for pattern in patterns if pattern.startswith("!")])

    @property
    def names(self) -> frozenset[str] | None:
        """All names that can match; None if there are wildcards."""
        return self._names if self._wild is None else None

    def match(self, name: str) -> bool:
        """Return whether the name matches one of the patterns, and none of the excluding ones."""
        if name not in self._names and (self._wild is None or not self._wild.match(name)):
            return False
        return self._excluded is None or not self._excluded.match(name)


def _compile_patterns(patterns: Sequence[str]) -> re.Pattern[str] | None:
    """Return a regular expression that matches any of these wildcard patterns, or None if there are none."""
    # Square brackets have no special meaning here.
    return re.compile("|".join(translate(pattern.replace("[", "[[]")) for pattern in patterns)) if patterns else None


@dataclass(slots=True)
class HostLookup:
    """The options of a host that were found so far."""

    name: str
    user: str | None
    final: bool = False
    """Whether this is the second pass, with the final host name."""
    options: dict[str, tuple[str, ...]] = field(default_factory=dict)
    judged: dict[int, bool] = field(default_factory=dict)
    """Results by condition, so that each is evaluated once, at its place."""

    @property
    def host(self) -> str:
        """The name to connect to: the `HostName` found so far, or else the name that is looked up."""
        return expand_tokens(self.options.get("hostname", (self.name,))[0], {"%": "%", "h": self.name})

    @property
    def remote_user(self) -> str:
        """The user to log in as: the given one, the `User` found so far, or else the local user."""
        return self.user or self.options.get("user", (getpass.getuser(),))[0]

    def add(self, key: str, arguments: tuple[str, ...]) -> None:
        """Record an option unless it is set already, since its first value counts. Only identity files accumulate. ProxyJump
        and ProxyCommand share the key `proxy`, so the first of the two counts."""
        if key == "identityfile":
            earlier_files = self.options.get(key, ())
            self.options[key] = (*earlier_files, *(file for file in arguments[:1] if file not in earlier_files))
        elif key in PROXIES:
            self.options.setdefault("proxy", (key, *arguments))
        else:
            self.options.setdefault(key, arguments)


class Host:
    """The condition of a section that begins with `Host PATTERN…`."""

    def __init__(self, patterns: Sequence[str]) -> None:
        self.patterns = Patterns(patterns)

    def holds(self, lookup: HostLookup) -> bool:
        """Return whether this `Host` line applies to the name that is looked up."""
        return self.patterns.match(lookup.name)


class Match:
    """The condition of a section that begins with `Match ATTRIBUTE [ARGUMENT]…`."""

    def __init__(self, arguments: Sequence[str]) -> None:
        """Parse the arguments of a `Match` line into criteria, each with its expected result, name and value."""
        self._criteria: list[tuple[bool, str, str]] = []
        remaining = iter(arguments)
        for argument in remaining:
            match = ATTRIBUTE.fullmatch(argument)
            name = match["name"].lower() if match else ""
            value = (match["value"] if match else None) or ("" if name in WITHOUT_ARGUMENT else next(remaining, ""))
            self._criteria.append((not (match and match["no"]), name, value))
        self.is_final = any(name == "final" for _, name, _ in self._criteria)

    def holds(self, lookup: HostLookup) -> bool:
        """Return whether this `Match` line has criteria, and the host that is looked up meets all of them."""
        return bool(self._criteria) and all(
            _evaluate_criterion(name, value, lookup) is expected for expected, name, value in self._criteria
        )


def _evaluate_criterion(name: str, value: str, lookup: HostLookup) -> bool | None:
    """Return whether one criterion of a `Match` line is met. For `exec`, this runs the command in `value`.

    None means that it is unknown or cannot be decided; then neither the criterion nor its negation holds.
    """
    patterns = value.split(",")
    match name:
        case "all":
            return True
        case "canonical" | "final":
            return lookup.final
        case "host":
            return Patterns(patterns).match(lookup.host)
        case "originalhost":
            return Patterns(patterns).match(lookup.name)
        case "user":
            return Patterns(patterns).match(lookup.remote_user)
        case "localuser":
            return Patterns(patterns).match(getpass.getuser())
        case "tagged":
            return Patterns(patterns).match(lookup.options.get("tag", ("",))[0])
        case "localnetwork":
            return _has_address_in(patterns)
        case "exec" if value:
            return _run_match_command(value, lookup)
    return None


def _has_address_in(networks: Sequence[str]) -> bool | None:
    """Return whether this machine has an address in one of the networks, or None if one of them is invalid."""
    import ifaddr  # noqa: PLC0415  few files need it

    try:
        parsed_networks = [ipaddress.ip_network(network) for network in networks]
    except ValueError:
        return None
    local_addresses = [str(ip.ip if ip.is_IPv4 else ip.ip[0]) for adapter in ifaddr.get_adapters() for ip in adapter.ips]
    return any(ipaddress.ip_address(address) in network for address in local_addresses for network in parsed_networks)


def _run_match_command(command: str, lookup: HostLookup) -> bool:
    """Run the command of `Match exec` in the user's shell, as ssh does, and return whether it succeeds."""
    port = lookup.options.get("port", ("22",))[0]
    user = lookup.remote_user
    tokens = {"%": "%", "h": lookup.host, "n": lookup.name, "p": port, "r": user, "u": getpass.getuser()}
    line = expand_tokens(command, {**tokens, "d": str(Path.home()), "i": str(current_user_id())})
    return try_shell_command(line)


@frozen_dataclass
class Section:
    conditions: tuple[Host | Match, ...]
    """The conditions that must all hold. An included file inherits those of the section that includes it."""
    options: list[tuple[str, tuple[str, ...]]]


class SshConfig:
    """The parsed sections of one or more ssh_config files. The first file has priority."""

    def __init__(self, sections: Sequence[Section]) -> None:
        self._sections = [section for section in sections if section.options]
        conditions = (condition for section in sections for condition in section.conditions)
        self._read_twice = any(isinstance(condition, Match) and condition.is_final for condition in conditions)
        self._lookup_cache: dict[tuple[str, str | None], Options] = {}
        self._by_name: dict[str | None, list[int]] = {}
        """Indexes of the sections that can apply to a name; None: to any name."""
        for index, section in enumerate(self._sections):
            hosts = (condition.patterns.names for condition in section.conditions if isinstance(condition, Host))
            for name in next((names for names in hosts if names is not None), (None,)):
                self._by_name.setdefault(name, []).append(index)

    @classmethod
    def load(cls, files: Sequence[Path]) -> SshConfig:
        """Read and parse configuration files, with those that they include. Missing files are ignored."""
        return cls([section for file in files for section in _parse_file(file, file.parent, (), 0)])

    @classmethod
    def parse(cls, text: str) -> SshConfig:
        return cls(list(_parse_sections(text, Path(), (), 0)))

    def lookup(self, name: str, user: str | None = None) -> Options:
        """Return the options that apply to a host name. `user` is the login user, if known. The result is cached."""
        if (name, user) not in self._lookup_cache:
            lookup = HostLookup(name, user)
            self._apply_sections(lookup)
            if self._read_twice or lookup.options.get("canonicalizehostname", ("no",))[0].lower() in {"yes", "always"}:
                lookup.final = True
                lookup.judged = {}
                self._apply_sections(lookup)
            self._lookup_cache[name, user] = lookup.options
        return self._lookup_cache[name, user]

    def _apply_sections(self, lookup: HostLookup) -> None:
        """Add the options of each section whose conditions hold to the lookup, in the order of the files."""
        for index in sorted([*self._by_name.get(None, ()), *self._by_name.get(lookup.name, ())]):
            section = self._sections[index]
            for condition in section.conditions:
                if id(condition) not in lookup.judged:
                    lookup.judged[id(condition)] = condition.holds(lookup)
                if not lookup.judged[id(condition)]:
                    break
            else:
                for key, arguments in section.options:
                    lookup.add(key, arguments)


def _parse_file(file: Path, directory: Path, outer_conditions: tuple[Host | Match, ...], depth: int) -> Iterator[Section]:
    """A file that cannot be read has no sections."""
    try:
        text = decode(file.read_bytes(), str(file), lenient=True).text
    except OSError:
        return
    yield from _parse_sections(text, directory, outer_conditions, depth)


def _parse_sections(text: str, directory: Path, outer_conditions: tuple[Host | Match, ...], depth: int) -> Iterator[Section]:
    """Yield the sections of a configuration text, and of the files that it includes from `directory`. Each section inherits
    `outer_conditions`.

    `depth` counts the nested includes so far; at `DEEPEST_INCLUDE`, further ones are ignored.
    """
    section = Section(outer_conditions, [])
    for line in text.splitlines():
        match = LINE.match(line)
        if match is None:
            continue
        key = match["key"].lower()
        rest = match["rest"]
        try:
            arguments = split_arguments(rest)
        except ValueError:
            arguments = []
        if key in {"host", "match"}:
            yield section
            section = Section((*outer_conditions, Host(arguments) if key == "host" else Match(arguments)), [])
        elif key == "include":
            yield section
            if depth < DEEPEST_INCLUDE:
                for file in _find_included_files(arguments, directory):
                    yield from _parse_file(file, directory, section.conditions, depth + 1)
            section = Section(section.conditions, [])
        elif key == "proxycommand" and rest:
            section.options.append((key, (rest,)))
        elif arguments:
            section.options.append((key, tuple(arguments)))
    yield section


def _find_included_files(patterns: Sequence[str], directory: Path) -> Iterator[Path]:
    """Yield the files that the patterns of an `Include` line match. A relative pattern begins at `directory`."""
    for pattern in patterns:
        full_pattern = directory / Path(os.path.expandvars(pattern)).expanduser()
        yield from map(Path, sorted(glob.glob(str(full_pattern))))  # noqa: PTH207 (the pattern may be absolute)
