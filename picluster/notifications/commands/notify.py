"""Get a message when something fails, and one when it is over.

Addresses are secrets, so they are asked for or read from a file. `add` and `remove` update the nodes as
`picluster up --only packages,agent` does. See docs/guides/notifications.md.

Exit code 0: all is well; 1: a node or a receiver has a problem; 2: the command failed.
"""

from __future__ import annotations

import argparse
import json
import os
from dataclasses import replace
from pathlib import Path

from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.console.parts import Part
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory.commands.inventory_option import add_inventory_option
from picluster.inventory.value_reader import suggestion
from picluster.notifications.commands.new_receiver import new_receiver, show_subscription
from picluster.notifications.commands.stored_settings import store, stored
from picluster.notifications.overview import overview
from picluster.notifications.places import SETTINGS
from picluster.notifications.settings import Kind, Receiver, Settings
from picluster.notifications.status import Status
from picluster.provision.commands.chosen_nodes import opened
from picluster.provision.commands.console import Quiet
from picluster.provision.commands.ssh_session import add_yes, alone, open_session
from picluster.provision.nodes.calls import PICLUSTER, Call, Reply, call_each
from picluster.provision.nodes.pool import Outcome

KINDS = [kind.value for kind in Kind]
VERB_PARTS = {
    "": Part("", "list the receivers, and check that the nodes reach them", "--json"),
    "add": Part(
        "[KIND]",
        "add a receiver, such as your phone",
        "--server --secret-file --name --no-up --yes",
        details="""    ntfy       a topic of ntfy, with a QR code for your phone (default)
    webhook    any URL that takes JSON
    apprise    mail, Telegram and a hundred more
    ping       a URL that raises an alarm when all Pis are silent""",
    ),
    "test": Part("", "let the cluster send a message", "--json"),
    "show": Part("[NAME]", "show the QR code again"),
    "versions": Part("on|off", "switch the weekly message about new versions of images", "--no-up --yes"),
    "remove": Part("[NAME]", "remove a receiver", "--no-up --yes"),
}
TEST_S = 60
NOT_INSTALLED = "it has no notifier. Install it: picluster up"
IF_INSTALLED = ("sh", "-c", f"""if test -e {SETTINGS}; then exec "$0" "$@"; else echo '{NOT_INSTALLED}'; fi""", *PICLUSTER)
STATUS = Call(("notifier", "--status"), IF_INSTALLED, only_reads=True, timeout_s=2 * TEST_S)
TEST = Call(("notifier", "--test", str(TEST_S)), IF_INSTALLED, timeout_s=2 * TEST_S)


def ask_notifiers(path: Path, inventory: Inventory, *, test: bool) -> tuple[dict[str, Status | str], str]:
    """By node its status or why it gave none, and the node that sent the test."""
    statuses, tester = dict[str, Status | str](), ""
    with open_session(path, inventory, Quiet(inventory.nodes)) as opened:
        for node in inventory.nodes if test else ():
            statuses[node.name] = _read_status(call_each(opened.pool, [node], TEST)[node.name])
            if isinstance(statuses[node.name], Status):
                tester = node.name
                break
        others = call_each(opened.pool, [node for node in inventory.nodes if node.name not in statuses], STATUS)
    return statuses | {name: _read_status(outcome) for name, outcome in others.items()}, tester


def _read_status(outcome: Outcome[Reply]) -> Status | str:
    try:
        return outcome.value.read(Status) if outcome.value else str(outcome.failure)
    except ProvisionError as error:
        return str(error).removeprefix("picluster notifier: ")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("do", nargs="?", choices=[name for name in VERB_PARTS if name], metavar="PART")
    parser.add_argument("which", nargs="?", metavar="KIND|NAME")
    add_inventory_option(parser)
    parser.add_argument("--server", metavar="URL", help="the ntfy server (default: https://ntfy.sh)")
    parser.add_argument("--secret-file", metavar="FILE", help="the URL, and a token in a second line; - for stdin")
    parser.add_argument("--name", help="the receiver's name (default: its kind)")
    parser.add_argument("--no-up", action="store_true", help="leave the nodes to the next `picluster up`")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    add_yes(parser)


def run(arguments: argparse.Namespace) -> int:
    path, inventory = opened(arguments)
    if arguments.do == "add":
        return add(path, inventory, arguments)
    settings = stored(path)
    if settings is None or not settings.receivers:
        if arguments.do is not None:
            raise PiclusterError("the cluster has no receiver. Add one: picluster notify add")
        print(
            json.dumps({"receivers": [], "nodes": []}) if arguments.json else "no receivers. Add one: picluster notify add"
        )
        return 0
    if arguments.do == "remove":
        return remove(path, chosen(settings, arguments.which), arguments)
    if arguments.do == "versions":
        return switch_versions(path, arguments)
    if arguments.do == "show":
        receiver = chosen(settings, arguments.which)
        if receiver.kind is not Kind.NTFY:
            raise PiclusterError(f"{receiver.name} is no topic of ntfy, so there is nothing to subscribe to")
        show_subscription(receiver)
        return 0
    if arguments.which:
        raise PiclusterError("a test goes to all receivers. Run: picluster notify test")
    return check(path, inventory, settings, test=arguments.do == "test", as_json=arguments.json)


def chosen(settings: Settings, name: str | None) -> Receiver:
    receivers = {receiver.name: receiver for receiver in settings.receivers}
    if name is None and len(receivers) > 1:
        raise PiclusterError(f"name a receiver: {', '.join(receivers)}")
    if name is not None and name not in receivers:
        raise PiclusterError(f"there is no such receiver. {suggestion(name, list(receivers))}")
    return receivers[name] if name else settings.receivers[0]


def add(path: Path, inventory: Inventory, arguments: argparse.Namespace) -> int:
    if (arguments.which or Kind.NTFY.value) not in KINDS:
        raise PiclusterError(f"the kind of a receiver is one of {', '.join(KINDS)}. Its address is asked for afterwards")
    with alone(path, "notify add"):
        settings = stored(path) or Settings(os.urandom(32).hex())
        taken = [receiver.name for receiver in settings.receivers]
        receiver = new_receiver(Kind(arguments.which or Kind.NTFY.value), inventory.cluster, taken, arguments)
        if twin := next((other for other in settings.receivers if other.url == receiver.url), None):
            raise PiclusterError(
                f"{twin.name} has this address already. To change it, run: picluster notify remove {twin.name}"
            )
        settings = replace(settings, receivers=(*settings.receivers, receiver))
        store(path, settings)
    code = update_nodes(path, arguments)
    if receiver.kind is Kind.NTFY:
        show_subscription(receiver)
    if arguments.no_up or code == 2:
        show_lines(f"{receiver.name} is saved, and gets messages after: picluster up")
        return code
    return max(code, check(path, inventory, settings, test=True, as_json=False))


def remove(path: Path, receiver: Receiver, arguments: argparse.Namespace) -> int:
    with alone(path, "notify remove"):
        if settings := stored(path):
            store(path, replace(settings, receivers=tuple(other for other in settings.receivers if other != receiver)))
    code = update_nodes(path, arguments)
    show_lines(f"{receiver.name} is removed from the secrets. Nodes that were not updated use it until: picluster up")
    return code


def switch_versions(path: Path, arguments: argparse.Namespace) -> int:
    if arguments.which not in ("on", "off"):
        raise PiclusterError("on or off? For example: picluster notify versions off")
    with alone(path, "notify versions"):
        if settings := stored(path):
            store(path, replace(settings, new_versions=arguments.which == "on"))
    code = update_nodes(path, arguments)
    show_lines(f"the weekly message is {arguments.which}{' after: picluster up' if arguments.no_up or code else ''}")
    return code


def update_nodes(path: Path, arguments: argparse.Namespace) -> int:
    from picluster.controller.commands import up  # noqa: PLC0415  loads all of provisioning

    if arguments.no_up:
        return 0
    return up.set_up(path, up.UpOptions(yes=arguments.yes, only=("packages", "agent")))


def check(path: Path, inventory: Inventory, settings: Settings, *, test: bool, as_json: bool) -> int:
    if test and not as_json:
        show_message("the cluster sends a test …")
    answers, tester = ask_notifiers(path, inventory, test=test)
    found = overview(settings, answers, tester, test=test)
    if as_json:
        print(json.dumps(found.as_json(), indent=2))
    else:
        show_lines(*found.lines())
    return 0 if found.is_well else 1
