"""Changes an inventory that a user wrote by hand: everything else in it stays the same, byte for byte.

`toml.editor` changes the text. Then the result is parsed: unless it has the old content plus the requested change, it is
discarded, and the error tells the user what to write by hand.

Voters are added and removed one at a time, and each step increases the epoch by one: then the majorities before and after it
share a voter (docs/project/protocol.md). So from three voters to five there are two steps, with four voters in between.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from picluster.core.model.inventory import Inventory, Role
from picluster.errors import InventoryError, Mistake
from picluster.inventory.loader import load
from picluster.inventory.toml.editor import Setting, TomlEditor, format_toml_value
from picluster.inventory.toml.positions import KeyLines, KeyPath
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.inventory.value_reader import format_key_path, suggest_option

FAILOVER = "failover"
VOTERS: KeyPath = ("quorum", "voters")
EPOCH: KeyPath = ("cluster", "epoch")


def set_failover_timers(text: str, source: str, timers: Mapping[str, int]) -> str:
    """Return the text of an inventory with these keys of `[failover]` set.

    Raises InventoryError if the text is not valid TOML, or cannot be edited safely.
    """
    expected_content = parse_toml(normalize_toml_text(text), source)
    editor = TomlEditor(text)
    for key, value in timers.items():
        editor.set((FAILOVER, key), str(value))
        expected_content.setdefault(FAILOVER, {})[key] = value
    return _verify_edit(editor, source, expected_content, FAILOVER, [f"{key} = {value}" for key, value in timers.items()])


def add_node_to_inventory(text: str, source: str, name: str, settings: Mapping[str, Setting], *, votes: bool = False) -> str:
    """Return the text of an inventory with one more node, whose keys are `settings`, such as `address` or `role`. `source`
    is the inventory's path, which mistakes name and from which apps' files are found.

    With `votes` the node becomes a voter, which is a new epoch. Otherwise the present voters are listed by name, if they
    were not. Raises InventoryError if the text is no valid inventory, before or after the change.
    """
    change = _InventoryEdit(text, source)
    change.add_node(name, settings)
    voters = change.inventory.configuration.voters
    if votes:
        change.set_voters((*voters, name))
    else:
        change.make_voters_explicit(voters)
    return change.verify_and_render()


def record_board_in_inventory(text: str, source: str, name: str, settings: Mapping[str, str]) -> str:
    """Return the text of an inventory with `serial` and `mac` of a node's board added, if they are missing. `settings` has
    the board's values for these keys. `source` is the inventory's path, which mistakes name and from which apps' files are
    found.

    Raises InventoryError if the inventory has other values, another node has the same ones, or the text cannot be edited
    safely.
    """
    change = _InventoryEdit(text, source)
    change.set_board(name, settings)
    return change.verify_and_render()


def remove_node_from_inventory(text: str, source: str, name: str) -> str:
    """Return the text of an inventory without a node, which also leaves the candidates and the voters. `source` is the
    inventory's path, which mistakes name and from which apps' files are found.

    Fewer voters are a new epoch. Comments inside the node's section are removed, and those above it stay. Raises
    InventoryError if there is no such node, or the result is not a valid inventory.
    """
    change = _InventoryEdit(text, source)
    change.remove_node(name)
    voters = change.inventory.configuration.voters
    if name in voters:
        change.set_voters(tuple(voter for voter in voters if voter != name))
    return change.verify_and_render()


def set_voters_in_inventory(text: str, source: str, voters: Sequence[str]) -> str:
    """Return the text of an inventory with these voters and a new epoch; it is unchanged if they are the voters already.
    `source` is the inventory's path, which mistakes name and from which apps' files are found.

    Raises InventoryError if more than one voter is added or removed, or the result is not a valid inventory.
    """
    change = _InventoryEdit(text, source)
    change.set_voters(tuple(voters))
    return change.verify_and_render()


def force_voters_in_inventory(text: str, source: str, voters: Sequence[str], epoch: int) -> str:
    """Return the text of an inventory with only these voters and that epoch, as a recovery needs it. `source` is the
    inventory's path, which mistakes name and from which apps' files are found.

    Other witnesses are removed, since a witness has to vote. Raises InventoryError.
    """
    change = _InventoryEdit(text, source)
    for node in change.inventory.nodes:
        if node.role is Role.WITNESS and node.name not in voters:
            change.remove_node(node.name)
    change.force_voters(voters, epoch)
    return change.verify_and_render()


def add_volume_copy_to_inventory(text: str, source: str, volume: str, address: str, node: str) -> str:
    """Return the text of an inventory in which the node has a copy of the volume too, and may hold the address. `source` is
    the inventory's path, which mistakes name and from which apps' files are found.

    Raises InventoryError.
    """
    change = _InventoryEdit(text, source)
    for path in (("volumes", volume, "nodes"), ("apps", volume, "nodes"), ("addresses", address, "candidates")):
        change.append_to_list(path, node)
    change.append_to_list(("apps", address, "nodes"), node)
    return change.verify_and_render()


class _InventoryEdit:
    """Applies each change twice, to the text and to the parsed content, so that both can be compared."""

    def __init__(self, text: str, source: str) -> None:
        self.inventory: Inventory = load(text, source)
        self._source = source
        self._lines = KeyLines(normalize_toml_text(text))
        self._editor = TomlEditor(text)
        self._expected_content = parse_toml(normalize_toml_text(text), source)
        self._manual_steps: dict[str, str] = {}

    def verify_and_render(self) -> str:
        """Return the edited text. Raises InventoryError unless it has the expected content and is a valid inventory."""
        text = _verify_edit(self._editor, self._source, self._expected_content, "nodes", tuple(self._manual_steps.values()))
        load(text, self._source)
        return text

    def add_node(self, name: str, settings: Mapping[str, Setting]) -> None:
        """Raises InventoryError if the node exists."""
        if self.inventory.node(name) is not None:
            raise self._build_error(("nodes", name), "already exists", "Choose another name")
        self._editor.add_table(("nodes", name), settings)
        self._expected_content["nodes"][name] = dict(settings)
        pairs = (f"{key} = {format_toml_value(value)}" for key, value in settings.items())
        self._manual_steps["node"] = ", ".join([f"[nodes.{name}]", *pairs])

    def set_board(self, name: str, settings: Mapping[str, str]) -> None:
        """Add a node's missing `serial` and `mac`. Raises InventoryError if the node is unknown or has other values."""
        node = self.inventory.node(name)
        if node is None:
            raise self._build_error(("nodes",), f"there is no node {name}", suggest_option(name, self.inventory.node_names))
        recorded_values = {"serial": node.serial, "mac": node.mac}
        for key, value in settings.items():
            if recorded_values[key] is None:
                self._editor.set(("nodes", name, key), format_toml_value(value))
                self._expected_content["nodes"][name][key] = value
            elif recorded_values[key] != value:
                problem = f"the inventory has {recorded_values[key]}, but the board reports {value}"
                raise self._build_error(("nodes", name, key), problem, "Check which board it is, and correct this manually")
        self._manual_steps["board"] = ", ".join(f"{key} = {format_toml_value(value)}" for key, value in settings.items())

    def remove_node(self, name: str) -> None:
        """Remove a node's section, candidacies and priorities. Raises InventoryError if it is unknown or has the data
        of an app or a volume, or the backups."""
        if self.inventory.node(name) is None:
            raise self._build_error(("nodes",), f"there is no node {name}", suggest_option(name, self.inventory.node_names))
        self._editor.remove_path(("nodes", name))
        del self._expected_content["nodes"][name]
        self._manual_steps["node"] = f"no [nodes.{name}], and no {name} in candidates and priorities"
        for table in ("apps", "volumes"):
            for key, section in self._expected_content.get(table, {}).items():
                if name in section.get("nodes", ()):
                    fix = "List another node there and run `picluster up` first"
                    raise self._build_error((table, key, "nodes"), f"{name} stores the data of {key}", fix)
        if self.inventory.backup and self.inventory.backup.node == name:
            fix = "Set another node there, and run `picluster up` and `picluster backup` first"
            raise self._build_error(("backup", "to"), f"{name} stores the backups", fix)
        for address, section in self._expected_content.get("addresses", {}).items():
            path = ("addresses", address)
            if name in section.get("candidates", ()):
                self._editor.remove_item((*path, "candidates"), name)
                section["candidates"].remove(name)
            if name in section.get("priorities", {}):
                self._editor.remove_path((*path, "priorities", name))
                del section["priorities"][name]

    def set_voters(self, voters: tuple[str, ...]) -> None:
        """Add or remove one voter to get these voters, and increase the epoch. Raises InventoryError for a larger
        change."""
        old_voters = self.inventory.configuration.voters
        joining = [name for name in voters if name not in old_voters]
        leaving = [name for name in old_voters if name not in voters]
        if len(joining) + len(leaving) > 1:
            problem = f"{' and '.join([*joining, *leaving])} cannot be changed at the same time"
            raise self._build_error(VOTERS, problem, "Add or remove one voter at a time, and run `picluster up` in between")
        if not joining and not leaving:
            return
        self.make_voters_explicit(old_voters)
        listed_voters = self._expected_content["quorum"]["voters"]
        for name in joining:
            self._editor.add_item(VOTERS, format_toml_value(name))
            listed_voters.append(name)
        for name in leaving:
            self._editor.remove_item(VOTERS, name)
            listed_voters.remove(name)
        epoch = self.inventory.configuration.epoch + 1
        self._editor.set(EPOCH, str(epoch))
        self._expected_content["cluster"]["epoch"] = epoch
        self._manual_steps |= {"voters": f"voters = {_format_toml_list(listed_voters)}", "epoch": f"epoch = {epoch}"}

    def force_voters(self, voters: Sequence[str], epoch: int) -> None:
        """Replace all voters and the epoch at once, and remove `two_node`, as a recovery does."""
        quorum = self._expected_content.setdefault("quorum", {})
        self._editor.set(VOTERS, _format_toml_list(voters), below=("cluster",))
        self._editor.remove_path(("quorum", "two_node"))
        self._editor.set(EPOCH, str(epoch))
        quorum.pop("two_node", None)
        quorum["voters"] = list(voters)
        self._expected_content["cluster"]["epoch"] = epoch
        self._manual_steps |= {"voters": f"voters = {_format_toml_list(voters)}", "epoch": f"epoch = {epoch}"}

    def append_to_list(self, path: tuple[str, str, str], name: str) -> None:
        """Append a name to the list at a key, if that list exists and lacks the name."""
        names = self._expected_content.get(path[0], {}).get(path[1], {}).get(path[2])
        if names is not None and name not in names:
            self._editor.add_item(path, format_toml_value(name))
            names.append(name)
            self._manual_steps[format_key_path(path)] = f"{name} in {format_key_path(path)}"

    def make_voters_explicit(self, voters: Sequence[str]) -> None:
        """Write these voters into `quorum.voters`, unless that key exists.

        Without the key every node votes, so it is needed before a node is added that does not vote.
        """
        quorum: dict[str, Any] = self._expected_content.setdefault("quorum", {})
        if "voters" not in quorum:
            self._editor.set(VOTERS, _format_toml_list(voters), below=("cluster",))
            quorum["voters"] = list(voters)
            self._manual_steps["voters"] = f"voters = {_format_toml_list(voters)}"

    def _build_error(self, path: KeyPath, problem: str, fix: str) -> InventoryError:
        return InventoryError([Mistake(self._source, self._lines.line_of(path), format_key_path(path), problem, fix)])


def _format_toml_list(names: Sequence[str]) -> str:
    return f"[{', '.join(map(format_toml_value, names))}]"


def _verify_edit(
    editor: TomlEditor, source: str, expected_content: dict[str, Any], key: str, manual_steps: Sequence[str]
) -> str:
    """Return the editor's text if it parses to the expected content; otherwise raise InventoryError with the manual
    steps."""
    try:
        content = parse_toml(normalize_toml_text(editor.text), source)
    except InventoryError:
        content = {}
    if content != expected_content:
        problem = "this section has a layout that cannot be edited safely"
        raise InventoryError(
            [Mistake(source, None, key, problem, f"Make these changes manually: {', '.join(manual_steps)}")]
        )
    return editor.text
