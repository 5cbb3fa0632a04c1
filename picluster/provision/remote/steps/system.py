"""Small steps: host name, kernel settings, stamps and commands.

The new users and groups that a run of systemd-sysusers makes (man 5 sysusers.d) are recorded, so that `reset` can remove
them. The backups and the lock that the tools for accounts write are kept like any file.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.failure import Failure, build_write_failure
from picluster.provision.remote.manifest import Entry, ensure_state_directory
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.files import put_file, write_content
from picluster.provision.remote.steps.kernel import read_sysctl, write_sysctl
from picluster.provision.steps import Step

ACCOUNT_TOOL_FILES = ("/etc/passwd-", "/etc/shadow-", "/etc/group-", "/etc/gshadow-", "/etc/.pwd.lock")
HOST_NAME = "/etc/hostname"
HOSTS = "/etc/hosts"
KERNELS_NAME = "/proc/sys/kernel/hostname"
OWN_ADDRESS = "127.0.1.1"
"""Debian's address for a host without a fixed one (Debian reference, 5.1.1)."""
FILES_CHANGED_BY_COMMAND = {"locale-gen": ("/usr/lib/locale/locale-archive",)}
"""Files that a command changes: they are kept before it runs."""


@frozen_dataclass
class SetHostName(Step):
    """Set the line of 127.0.1.1 in /etc/hosts, /etc/hostname and the running kernel's name together: if they differ, every
    sudo waits for a name server. /etc/hosts comes first, since sudo looks up the kernel's name there."""

    name: str

    def apply(self, context: StepContext) -> bool:
        node = context.node
        current_name = node.read_text(KERNELS_NAME)
        owner = f"{os.geteuid()}:{os.getegid()}"
        changed = write_content(context, HOSTS, _update_hosts_text(node.read_text(HOSTS), self.name).encode(), 0o644, owner)
        changed |= write_content(context, HOST_NAME, f"{self.name}\n".encode(), 0o644, owner)
        if current_name != self.name:
            context.manifest.add({"kind": "host_name", "name": KERNELS_NAME, "value": current_name})
            node.commands.run("hostname", self.name)
        return changed or current_name != self.name


@frozen_dataclass
class SetSysctl(Step):
    """Change a setting of the running kernel. The file that keeps it after a reboot is a `Write`."""

    name: str
    value: str

    def apply(self, context: StepContext) -> bool:
        current_value = read_sysctl(context.node, self.name)
        if current_value is None:
            raise Failure(f"the kernel of this node has no setting {self.name}; a module may be missing")
        if current_value == " ".join(self.value.split()):
            return False
        context.manifest.add({"kind": "sysctl", "name": self.name, "value": current_value})
        write_sysctl(context.node, self.name, self.value)
        return True


@frozen_dataclass
class WriteStamp(Step):
    """Record that an effect took place, such as a reload: the last step of a change that requires one."""

    name: str
    value: str

    @property
    def may_touch_folders(self) -> bool:
        return False

    def apply(self, context: StepContext) -> bool:
        if "/" in self.name or self.name.startswith("."):
            raise Failure(f"{self.name!r} is not a valid stamp name")
        try:
            path = ensure_state_directory(context.node, "stamps") / self.name
            if path.exists() and path.read_bytes() == self.value.encode():
                return False
            put_file(path, self.value.encode(), 0o600)
        except OSError as error:
            raise build_write_failure(f"the stamp {self.name}", error) from error
        return True


@frozen_dataclass
class Run(Step):
    """Run a command without a shell. Repeating the command must do no harm."""

    words: tuple[str, ...]

    def __init__(self, *command: str, words: tuple[str, ...] = ()) -> None:
        """`words` is for the codec, which passes fields by name."""
        object.__setattr__(self, "words", command or words)

    def apply(self, context: StepContext) -> bool:
        """Always counts as a change, since only the command knows better."""
        command = self.words
        _remember_accounts(context, command)
        for path in FILES_CHANGED_BY_COMMAND.get(command[0].rpartition("/")[2], ()):
            context.manifest.record_original(path)
        context.node.commands.run(*command, emit=context.emit)
        return True


def _update_hosts_text(text: str, name: str) -> str:
    """Return the text of /etc/hosts with exactly one line for 127.0.1.1, which has this name. The first old one stays if it
    has the name, and is replaced if not. Without an old one, the line follows 127.0.0.1, or else comes first."""
    lines = text.splitlines()
    own_indexes = [index for index, line in enumerate(lines) if line.split()[:1] == [OWN_ADDRESS]]
    line = f"{OWN_ADDRESS}\t{name}"
    if own_indexes:
        lines = [line for index, line in enumerate(lines) if index not in own_indexes[1:]]
        if name not in lines[own_indexes[0]].split("#")[0].split()[1:]:
            lines[own_indexes[0]] = line
    else:
        localhost_indexes = [index for index, line in enumerate(lines) if line.split()[:1] == ["127.0.0.1"]]
        lines.insert(localhost_indexes[-1] + 1 if localhost_indexes else 0, line)
    return "\n".join([*lines, ""])


def _remember_accounts(context: StepContext, command: Sequence[str]) -> None:
    """Record in the manifest which users, groups and memberships the command will create, if it is systemd-sysusers with
    files."""
    if command[0].rpartition("/")[2] != "systemd-sysusers":
        return
    lines = [
        line.split() for path in command[1:] if path.startswith("/") for line in context.node.read_text(path).splitlines()
    ]
    entries = [entry for fields in lines if len(fields) > 1 for entry in _list_new_accounts(context, fields)]
    if entries:
        for path in ACCOUNT_TOOL_FILES:
            context.manifest.record_original(path)
        context.manifest.add(*entries)


def remove_user(context: StepContext, entry: Entry) -> bool:
    """Delete the user of a manifest entry, and return whether it existed. The group of its name goes too, if it has no other
    members. Its home is in /run, and stays."""
    if entry["name"] not in context.node.read_users():
        return False
    context.node.commands.run("userdel", entry["name"], emit=context.emit)
    return True


def remove_group(context: StepContext, entry: Entry) -> bool:
    """Delete the group of a manifest entry, and return whether it existed."""
    if entry["name"] not in context.node.read_groups():
        return False
    context.node.commands.run("groupdel", entry["name"], emit=context.emit)
    return True


def remove_member(context: StepContext, entry: Entry) -> bool:
    """Take a user out of a group, as a manifest entry names them, and return whether it was a member."""
    user, _, group = entry["name"].partition(":")
    if group not in (context.node.groups_of(user) or ()):
        return False
    context.node.commands.run("gpasswd", "--delete", user, group, emit=context.emit)
    return True


def _list_new_accounts(context: StepContext, fields: list[str]) -> list[Entry]:
    """Return manifest entries for the user, group or membership that a line of sysusers.d would add. A user comes with a
    group of its name. `fields` are the line's words: its type, the name, and for a membership the group. What exists already
    is left out."""
    kind = fields[0].rstrip("!-")
    name = fields[1]
    entries: list[Entry] = []
    if kind in {"u", "g"} and name not in context.node.read_groups():
        entries.append({"kind": "group", "name": name})
    if kind == "u" and name not in context.node.read_users():
        entries.append({"kind": "user", "name": name})
    if kind == "m" and len(fields) > 2 and fields[2] not in (context.node.groups_of(name) or ()):
        entries.append({"kind": "member", "name": f"{name}:{fields[2]}"})
    return entries
