"""Let the Pis install updates and test backups by themselves, every night.

    picluster nightly    show the settings, and what the last run has done

The nightly run is off until you turn it on. See docs/guides/nightly.md.

Exit code 0: it is off, or the last run was complete; 1: that was held back or has failed, or runs have stopped.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import Completion, DryRunOption, JsonOption, YesOption, option, repeated, words
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.nightly import LAST_RUN, STOPPED_S, LastRun, Nightly, NightResult
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.system.files import replace_file_without_backup
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.nightly import describe_last_run
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.apps import suggest_whole_app
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.inventory.files import read_document
from picluster.inventory.toml.editor import TomlEditor
from picluster.inventory.value_reader import suggest_option
from picluster.nightly.inventory import list_apps, list_workload_names
from picluster.provision.commands.chosen_nodes import open_inventory, select_nodes
from picluster.provision.commands.console import QuietWatcher, choose_watcher
from picluster.provision.commands.ssh_session import lock_cluster, open_session
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.requests import CommandRequest, Reply

SECTION = "nightly"
ANSWER_S = 60.0
ON_HELP = """\
    picluster nightly on                       install the system's updates, and test backups
    picluster nightly on wiki photos           also update the images of these apps
    picluster nightly on --may-pause zigbee    also update the Pi of an app that cannot move

Names are added to those in [nightly]. The Pi in charge gets a key by which it is root on the others.
Your other edits wait for `picluster up`. See docs/guides/nightly.md."""
OFF_HELP = """\
    picluster nightly off    remove [nightly] from the inventory, and revoke the run's key

See docs/guides/nightly.md."""


class ShowOptions(InventoryOption, JsonOption):
    pass


class OffOptions(InventoryOption, YesOption):
    pass


class OnOptions(OffOptions, DryRunOption):
    apps: tuple[str, ...] = words("APP", completes=Completion.SERVICES, help="an app whose images are updated")
    at: str | None = option("--at", metavar="TIME", help="the time of day (default: 04:30)")
    node: str | None = option(
        "--node", metavar="NODE", completes=Completion.NODES, help="the Pi that is in charge (default: the first)"
    )
    may_pause: tuple[str, ...] = repeated(
        "--may-pause", metavar="NAME", help="let this app or service be down while its only Pi is updated"
    )


class GetLastRun(CommandRequest[LastRun | None]):
    timeout_s = ANSWER_S

    def command(self) -> str:
        return f"cat {LAST_RUN}"

    def read(self, reply: Reply) -> LastRun | None:
        with suppress(TypeError, ValueError):
            return from_plain(LastRun, json.loads("".join(reply.lines)))
        return None


def run_show(options: ShowOptions) -> int:
    path, inventory = open_inventory(options.inventory)
    settings = inventory.setting(Nightly)
    last_run = _fetch_last_run(path, inventory, settings) if settings else None
    age_s = time.time() - last_run.ended_s if last_run else 0.0
    if options.json:
        print(json.dumps({"settings": to_plain(settings), "last_run": to_plain(last_run)}, indent=2))
    elif settings is None:
        show_lines("The nightly run is off. To turn it on: picluster nightly on")
    else:
        show_lines(
            *describe_settings(settings), describe_last_run(age_s, last_run.result) if last_run else "It has not run yet."
        )
        show_lines(*(f"  {line}" for line in last_run.lines) if last_run else ())
    return int(last_run is not None and (last_run.result != NightResult.COMPLETE or age_s > STOPPED_S))


def _fetch_last_run(path: Path, inventory: Inventory, settings: Nightly) -> LastRun | None:
    nodes = select_nodes(inventory, [settings.node])
    with open_session(path, inventory, QuietWatcher(nodes)) as session:
        outcome = send_quietly(session.pool, nodes, GetLastRun(), ANSWER_S)[settings.node]
    if not outcome.ok:
        raise PiclusterError(f"{settings.node} is in charge of the nightly run, and does not answer: {outcome.failure}")
    return outcome.value


def describe_settings(settings: Nightly) -> Iterator[str]:
    yield f"Every night at {settings.at}, {settings.node} tests a backup, updates the system, and reboots Pis if needed."
    if settings.apps:
        yield f"It also updates the images of {join_with_and(settings.apps)}."
    if settings.may_pause:
        yield f"{join_with_and(settings.may_pause)} may be down meanwhile."


def run_on(options: OnOptions) -> int:
    path, inventory = open_inventory(options.inventory)
    for name in options.apps:
        if advice := suggest_whole_app(inventory, name):
            raise PiclusterError(advice)
    _require_names(options.apps, list_apps(inventory), "Compose app")
    _require_names(options.may_pause, list_workload_names(inventory), "app or service")
    members = [node.name for node in inventory.nodes if node.role is Role.MEMBER]
    _require_names([options.node] if options.node else [], members, "member")
    before = inventory.setting(Nightly) or Nightly("")
    keys: dict[str, object] = {"at": options.at or before.at}
    keys |= {"node": options.node} if options.node else {}
    for key, old, new in (("apps", before.apps, options.apps), ("may_pause", before.may_pause, options.may_pause)):
        keys |= {key: list(dict.fromkeys((*old, *new)))} if new else {}
    settings = load(edit_section(read_document(path).text, keys), str(path)).setting(Nightly)
    assert settings is not None
    show_lines(*describe_settings(settings), f"For that, {settings.node} gets a key by which it is root on all Pis.")
    if options.dry_run or not confirm("Turn the nightly run on?", yes=options.yes):
        show_message("nothing was done")
        return 0
    if code := _apply_section(path, inventory, keys):
        return code
    show_lines("✓ The nightly run is on. To see what it has done: picluster nightly")
    return 0


def run_off(options: OffOptions) -> int:
    """The plan runs even without the section, since a node that was off may still accept the key."""
    path, inventory = open_inventory(options.inventory)
    if not confirm("Turn the nightly run off, and revoke its key?", yes=options.yes):
        show_message("nothing was done")
        return 0
    if code := _apply_section(path, inventory, None):
        return code
    show_lines("✓ The nightly run is off, and its key is revoked.")
    return 0


def _require_names(names: Sequence[str], known: Sequence[str], kind: str) -> None:
    for name in names:
        if name not in known:
            raise PiclusterError(f"there is no {kind} {name}. {suggest_option(name, known) if known else 'Omit the name'}")


def edit_section(text: str, keys: Mapping[str, object] | None) -> str:
    """Return the inventory's text with these keys set in `[nightly]`, or with None, without that section."""
    editor = TomlEditor(text)
    if keys is None:
        editor.remove_path((SECTION,))
    for key, value in (keys or {}).items():
        editor.set((SECTION, key), json.dumps(value))
    return editor.text


def _apply_section(path: Path, inventory: Inventory, keys: Mapping[str, object] | None) -> int:
    """Edit the inventory, bring only that edit to the nodes, and return the exit code."""
    from picluster.controller.cluster.commands import final_plan  # noqa: PLC0415  loads all of provisioning
    from picluster.controller.plan.commands.up_settings import UpSettings  # noqa: PLC0415  as above

    with lock_cluster(path, SECTION), open_session(path, inventory, choose_watcher(inventory.nodes)) as session:
        nodes = final_plan.fetch_set_up_nodes(session)
        if not nodes:
            raise PiclusterError("none of the reachable Pis is set up yet. First run: picluster up")
        installed = final_plan.find_applied_settings(session, nodes).without_table(SECTION)
        document = read_document(path)
        load(text := edit_section(document.text, keys), str(path))
        replace_file_without_backup(path, document.encode(text))
        report = final_plan.apply_final_plan(session, UpSettings(yes=True, installed=installed), is_step=True)
    return 0 if final_plan.is_complete(report) else 1


COMMAND = CommandGroup(
    Subcommand("", "show the settings and the last run", Command(ShowOptions, run_show, only_looks=True)),
    Subcommand("on", "turn the nightly run on, or add apps to it", Command(OnOptions, run_on), ON_HELP),
    Subcommand("off", "turn the nightly run off, and revoke its key", Command(OffOptions, run_off), OFF_HELP),
)
