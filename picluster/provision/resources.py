"""The kinds of files that a node should have. Each has a question for the node, and compares the answer.

    TextFile   a file that belongs to picluster
    Line       a line in a file of another program, whose rest stays unchanged
    Words      words of the kernel's command line
    Directory, Link, Absent

`picluster.provision.settings` has settings that are not files, `picluster.provision.restarts` restarts after changes.

Resources are compared and applied in their order: a resource comes after those that it needs.
"""

from __future__ import annotations

import difflib
import hashlib
from collections.abc import Iterator
from dataclasses import field
from typing import Protocol

from picluster.core.frozen import frozen_dataclass
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts, FactsQuery, FileFact
from picluster.provision.plan import Change
from picluster.provision.remote.steps.files import MakeDirectory, MakeLink, Remove, Write

DEFAULT_FILE_MODE = 0o644
ROOT = "root:root"
HEADING = "# Written by picluster, which will write it again. docs/provisioning.md says what for.\n"


class Resource(Protocol):
    """One thing that a node should have."""

    @property
    def question(self) -> FactsQuery: ...

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the changes that give the node this resource, in order, or none if it has it already. Raises ProvisionError
        if the facts do not allow a decision."""
        ...


class Dependency(Resource, Protocol):
    """A resource whose change requires a restart or reload of a service."""

    @property
    def mark(self) -> str:
        """A fingerprint of the wanted state. When it changes, the services that depend on this resource are restarted or
        reloaded."""
        ...


@frozen_dataclass
class TextFile:
    """A file that belongs to picluster."""

    part: str
    path: str
    content: bytes = field(repr=False)
    mode: int = DEFAULT_FILE_MODE
    owner: str = ROOT
    secret: bool = False
    """Whether the content is secret: it is compared by its digest, and never shown."""
    meaning: str = ""
    """The consequence for users when it is written (`Change.meaning`)."""

    @property
    def question(self) -> FactsQuery:
        """The query that asks the node for this file, or only for its digest if it is secret."""
        return FactsQuery(secrets=(self.path,)) if self.secret else FactsQuery(files=(self.path,))

    @property
    def mark(self) -> str:
        """The fingerprint that triggers restarts when it changes: the path, and a digest of the content."""
        return f"{self.path} {hashlib.sha256(self.content).hexdigest()}"

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that writes the file if it is missing, or if its content, owner or mode differs."""
        file = facts.files.get(self.path)
        reason = self._describe_mismatch(file)
        if reason:
            step = Write(self.path, self.content, mode=self.mode, owner=self.owner, secret=self.secret)
            yield Change(self.part, self.path, reason, (step,), self._build_diff(file), meaning=self.meaning)

    def _describe_mismatch(self, file: FileFact | None) -> str:
        """Return why the node's file has to be written, or an empty string if it is as wanted."""
        if file is None:
            return "missing"
        if file.digest != hashlib.sha256(self.content).hexdigest():
            return "differs"
        return _describe_wrong_permissions(file, self.mode, self.owner)

    def _build_diff(self, file: FileFact | None) -> str:
        """Return the diff from the node's file to the wanted content. It is empty if the file is secret, or its present
        content is unknown."""
        if self.secret or (file is not None and (file.content is None or not self.may_show(file.content))):
            return ""
        return build_unified_diff(self.path, b"" if file is None else file.content or b"", self.content)

    def may_show(self, installed: bytes) -> bool:  # noqa: ARG002  subclasses use it
        """Tell whether a diff may show the content that the node has now."""
        return True


@frozen_dataclass
class LineInFile:
    """A line in a file of another program. An existing file keeps its owner and mode, unless they are given."""

    part: str
    path: str
    line: str
    known_by: str = ""
    """How the line begins, whatever follows; by default the whole line is compared. White space is ignored."""
    at_top: bool = False
    owner: str | None = None
    mode: int | None = None

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(files=(self.path,))

    @property
    def mark(self) -> str:
        """The fingerprint that triggers restarts when it changes: the path and the line."""
        return f"{self.path} {self.line}"

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that writes the file if it lacks the line, or has the wrong owner or mode."""
        file = facts.files.get(self.path)
        before = _decode_for_editing(self.path, file)
        after = before if self._is_present_in(before) else self._insert_line(before)
        if file is None:
            reason = "missing"
        elif after != before:
            reason = "is missing a line"
        else:
            reason = self._describe_wrong_permissions(file)
        if reason:
            mode = self.mode or (file.mode if file else DEFAULT_FILE_MODE)
            owner = self.owner or (file.owner if file else ROOT)
            step = Write(self.path, after.encode(), mode=mode, owner=owner)
            yield Change(
                self.part, self.path, reason, (step,), build_unified_diff(self.path, before.encode(), after.encode())
            )

    def _is_present_in(self, text: str) -> bool:
        """Return whether the text has a line that begins like the wanted one, regardless of the amount of white space."""
        prefix = f"{_collapse_whitespace(self.known_by or self.line)} "
        return any(f"{_collapse_whitespace(line)} ".startswith(prefix) for line in text.splitlines())

    def _insert_line(self, text: str) -> str:
        """Return the text with the line added at its top or its end."""
        if self.at_top:
            return f"{self.line}\n{text}"
        return f"{text}{'' if text.endswith(chr(10)) or not text else chr(10)}{self.line}\n"

    def _describe_wrong_permissions(self, file: FileFact) -> str:
        """Return how the file's owner or mode differs from the required one, or an empty string if neither does."""
        return _describe_wrong_permissions(file, file.mode if self.mode is None else self.mode, self.owner or file.owner)


@frozen_dataclass
class KernelParameters:
    """Words of the kernel's command line (cmdline.txt): missing ones are added to its only line, and the others stay, since
    they belong to other programs."""

    part: str
    path: str
    words: tuple[str, ...]
    instead_of: str = ""
    """Words that begin like this are replaced."""
    in_force: bool = True
    """Whether the running kernel already behaves as wanted, so that the words need no reboot."""

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(files=(self.path,))

    @property
    def mark(self) -> str:
        """The fingerprint that triggers restarts when it changes: the path and the kernel parameters."""
        return f"{self.path} {' '.join(self.words)}"

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield a change that adds the missing parameters to the kernel's command line, and drops other words that begin
        with `instead_of`. If none is missing, yield only a request for a reboot, or nothing if they are in force."""
        file = facts.files.get(self.path)
        before = _decode_for_editing(self.path, file)
        present_words = before.split()
        if set(self.words) <= set(present_words):
            if not self.in_force:
                yield Change(self.part, self.path, f"{' '.join(self.words)} takes effect after a reboot", (), reboot=True)
            return
        kept_words = [
            word
            for word in present_words
            if word in self.words or not (self.instead_of and word.startswith(self.instead_of))
        ]
        missing_words = [word for word in self.words if word not in present_words]
        after = " ".join([*kept_words, *missing_words]) + "\n"
        reason = "missing" if file is None else f"is missing {' '.join(missing_words)}"
        mode = file.mode if file else DEFAULT_FILE_MODE
        owner = file.owner if file else ROOT
        step = Write(self.path, after.encode(), mode=mode, owner=owner)
        diff = build_unified_diff(self.path, before.encode(), after.encode())
        yield Change(self.part, self.path, reason, (step,), diff, reboot=not self.in_force)


@frozen_dataclass
class Directory:
    """A directory that must exist with this mode and owner."""

    part: str
    path: str
    mode: int
    owner: str

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(folders=(self.path,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        file = facts.files.get(self.path)
        reason = "missing" if file is None else _describe_wrong_permissions(file, self.mode, self.owner)
        if reason:
            yield Change(self.part, self.path, reason, (MakeDirectory(self.path, mode=self.mode, owner=self.owner),))


@frozen_dataclass
class Link:
    """A symbolic link."""

    part: str
    path: str
    target: str

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(links=(self.path,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        current_target = facts.links.get(self.path)
        if current_target != self.target:
            reason = "missing" if current_target is None else f"points to {current_target}"
            yield Change(self.part, self.path, reason, (MakeLink(self.path, self.target),))


@frozen_dataclass
class AbsentFile:
    """A file of picluster that is no longer needed."""

    part: str
    path: str
    secret: bool = False
    """Whether its content is secret."""

    @property
    def question(self) -> FactsQuery:
        """The query that asks the node for this file, or only for its digest if it is secret."""
        return FactsQuery(secrets=(self.path,)) if self.secret else FactsQuery(files=(self.path,))

    @property
    def mark(self) -> str:
        """The fingerprint that triggers restarts when it changes: the path, and the word `absent`."""
        return f"{self.path} absent"

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        file = facts.files.get(self.path)
        if file is not None:
            diff = "" if self.secret else build_unified_diff(self.path, file.content or b"", b"")
            yield Change(self.part, self.path, "is no longer needed", (Remove(self.path),), diff)


def build_managed_file(part: str, path: str, text: str, meaning: str = "") -> TextFile:
    """Return a file resource whose text begins with a comment that picluster has written it. The file's format must use #
    for comments.

    `part` is the part of the plan to which it belongs. `meaning` tells users the consequence of writing it.
    """
    return TextFile(part, path, f"{HEADING}{text}".encode(), meaning=meaning)


def build_unified_diff(path: str, before: bytes, after: bytes) -> str:
    """Return a unified diff of two contents, or an empty string if they are equal or one is not text."""
    try:
        old_lines = before.decode().splitlines()
        new_lines = after.decode().splitlines()
    except UnicodeDecodeError:
        return ""
    return "\n".join(difflib.unified_diff(old_lines, new_lines, path, path, lineterm=""))


def _decode_for_editing(path: str, file: FileFact | None) -> str:
    """Return the text of a file that is to be edited, which is empty if the file is missing. Raises ProvisionError if the
    content is unknown or not text, since an edit would lose it."""
    if file is None:
        return ""
    try:
        return (file.content or b"").decode() if file.content is not None else _raise_not_editable(path)
    except UnicodeDecodeError:
        return _raise_not_editable(path)


def _raise_not_editable(path: str) -> str:
    raise ProvisionError(f"{path} is not a text file or is too large to edit. Check it on the node")


def _describe_wrong_permissions(file: FileFact, mode: int, owner: str) -> str:
    """Return how the file's owner or mode differs from the given one, or an empty string if neither does."""
    if file.owner != owner:
        return f"belongs to {file.owner}, not {owner}"
    return f"has mode {file.mode:04o}, not {mode:04o}" if file.mode != mode else ""


def _collapse_whitespace(line: str) -> str:
    return " ".join(line.split())
