"""Get a message when something fails, and when it recovers.

    picluster notify -i home    check that the cluster named home can reach its receivers

A receiver's URL is a secret, so you enter it at a prompt or in a file. `add` and `remove` update all nodes; your
other edits wait for `picluster up`. See docs/guides/notifications.md.

Exit code 0: healthy; 1: a node or a receiver has a problem; 2: the command failed.
"""

from __future__ import annotations

import json
import os
from dataclasses import replace
from pathlib import Path

from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.dialogue import show_lines, show_progress
from picluster.core.console.options import JsonOption, YesOption, flag, word
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.inventory.value_reader import suggest_option
from picluster.notifications.commands.new_receiver import ReceiverOptions, create_receiver, show_subscription
from picluster.notifications.commands.stored_settings import load_notify_settings, save_notify_settings
from picluster.notifications.overview import build_overview
from picluster.notifications.paths import SETTINGS
from picluster.notifications.settings import Kind, Receiver, Settings
from picluster.notifications.status import Status
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import lock_cluster, open_session
from picluster.provision.nodes.calls import send_each
from picluster.provision.nodes.pool import Outcome
from picluster.provision.nodes.requests import PICLUSTER, Reply, SoftwareRequest

KINDS = [kind.value for kind in Kind]
GUIDE = "See docs/guides/notifications.md."
ADD_HELP = f"""\
    picluster notify add                                  create an ntfy topic, and show its QR code
    picluster notify add webhook --secret-file url.txt    send each message to the URL in that file

The kinds of receivers are:

    ntfy       an ntfy topic, with a QR code for your phone (default)
    webhook    any URL that accepts JSON
    apprise    email, Telegram and a hundred more
    ping       a heartbeat monitor, such as Healthchecks, that alerts you if the pings stop

The command saves the receiver with the cluster's secrets, updates the nodes, and sends a test message.
{GUIDE}"""
TEST_HELP = f"""\
    picluster notify test    send a test from a node, and show which receivers have accepted it

{GUIDE}"""
SHOW_HELP = f"""\
    picluster notify show ntfy    show how a phone subscribes to the receiver named ntfy

{GUIDE}"""
VERSIONS_HELP = f"""\
    picluster notify versions off    stop the weekly message, which is on by default

{GUIDE}"""
REMOVE_HELP = f"""\
    picluster notify remove webhook    send no more messages to the receiver named webhook

{GUIDE}"""
TEST_S = 60
NOT_INSTALLED = "it has no notifier. Install it: picluster up"
IF_INSTALLED = ("sh", "-c", f"""if test -e {SETTINGS}; then exec "$0" "$@"; else echo '{NOT_INSTALLED}'; fi""", *PICLUSTER)


class AskNotifier(SoftwareRequest[Status]):
    """Get the status of a node's notifier, after it has sent a test if that is wanted."""

    program = IF_INSTALLED
    timeout_s = 2 * TEST_S
    sends_test: bool = False

    def arguments(self) -> tuple[str, ...]:
        """Return the arguments of `picluster notifier` that ask for a test or for the status."""
        return ("notifier", "--test", str(TEST_S)) if self.sends_test else ("notifier", "--status")

    def only_reads(self) -> bool:
        """Return whether the request has no effect, which is so unless it sends a test message."""
        return not self.sends_test

    def read(self, reply: Reply) -> Status:
        return reply.read(Status)


def ask_notifiers(path: Path, inventory: Inventory, *, test: bool) -> tuple[dict[str, Status | str], str]:
    """Ask each node's notifier for its status. With `test`, the first node that answers sends a test message.

    Returns each node's status or error text by node name, and the name of the node that sent the test, which is empty if
    none did.
    """
    statuses = dict[str, Status | str]()
    tester = ""
    with open_session(path, inventory, QuietWatcher(inventory.nodes)) as session:
        for node in inventory.nodes if test else ():
            statuses[node.name] = _read_status(send_each(session.pool, [node], AskNotifier(sends_test=True))[node.name])
            if isinstance(statuses[node.name], Status):
                tester = node.name
                break
        others = send_each(session.pool, [node for node in inventory.nodes if node.name not in statuses], AskNotifier())
    return statuses | {name: _read_status(outcome) for name, outcome in others.items()}, tester


def _read_status(outcome: Outcome[Status]) -> Status | str:
    """Return the notifier's status from a request's outcome, or the text of the failure."""
    return outcome.value or str(outcome.failure).removeprefix("picluster notifier: ")


class CheckOptions(InventoryOption, JsonOption):
    pass


class ShowOptions(InventoryOption):
    name: str | None = word("NAME", default=None, help="the receiver's name (default: the only receiver)")


class ChangeOptions(InventoryOption, YesOption):
    no_up: bool = flag("--no-up", help="only save the change; the nodes get it at the next `picluster up`")


class AddOptions(ReceiverOptions, ChangeOptions):
    # It has no `choices`, whose error would repeat a secret address that was given here by mistake.
    kind: str = word(
        "KIND", default=Kind.NTFY.value, help="the kind of receiver: ntfy, webhook, apprise or ping (default: ntfy)"
    )


class RemoveOptions(ShowOptions, ChangeOptions):
    pass


class VersionsOptions(ChangeOptions):
    switch: str = word(
        "on|off",
        choices=("on", "off"),
        if_missing="on or off?",
        help="whether to send the weekly message about new image versions",
    )


def run_list(options: CheckOptions) -> int:
    """List the receivers with their state, as the nodes report it, and return the exit code."""
    path, inventory = open_inventory(options.inventory)
    settings = load_notify_settings(path)
    if settings is None or not settings.receivers:
        print(json.dumps({"receivers": [], "nodes": []}) if options.json else "no receivers. Add one: picluster notify add")
        return 0
    return check_notifiers(path, inventory, settings, test=False, as_json=options.json)


def run_test(options: CheckOptions) -> int:
    """Make the cluster send a test message to all receivers, print the results, and return the exit code."""
    path, inventory = open_inventory(options.inventory)
    return check_notifiers(path, inventory, require_receivers(path), test=True, as_json=options.json)


def run_show(options: ShowOptions) -> int:
    """Print the QR code and the topic for subscribing to an ntfy receiver."""
    path, _ = open_inventory(options.inventory)
    receiver = select_receiver(require_receivers(path), options.name)
    if receiver.kind is not Kind.NTFY:
        raise PiclusterError(f"{receiver.name} is not an ntfy topic, so there is nothing to subscribe to")
    show_subscription(receiver)
    return 0


def require_receivers(path: Path) -> Settings:
    """Return the stored settings, or raise PiclusterError if they have no receiver."""
    settings = load_notify_settings(path)
    if settings is None or not settings.receivers:
        raise PiclusterError("the cluster has no receiver. Add one: picluster notify add")
    return settings


def select_receiver(settings: Settings, name: str | None) -> Receiver:
    """Return the named receiver, or the only one if `name` is None. Raises PiclusterError if that is unknown or
    ambiguous."""
    receivers = {receiver.name: receiver for receiver in settings.receivers}
    if name is None and len(receivers) > 1:
        raise PiclusterError(f"the cluster has several receivers. Choose one of them: {', '.join(receivers)}")
    if name is not None and name not in receivers:
        raise PiclusterError(f"there is no such receiver. {suggest_option(name, list(receivers))}")
    return receivers[name] if name else settings.receivers[0]


def run_add(options: AddOptions) -> int:
    """Ask for a new receiver and save it among the secrets; unless `--no-up` is given, update the nodes and send a test.

    The first receiver also creates the notifiers' shared key. For ntfy, the QR code for subscribing is printed. Raises
    PiclusterError if the kind is unknown or another receiver has the same URL.
    """
    path, inventory = open_inventory(options.inventory)
    if options.kind not in KINDS:
        raise PiclusterError(f"a receiver's kind must be one of {', '.join(KINDS)}. You are prompted for its URL afterwards")
    with lock_cluster(path, "notify add"):
        settings = load_notify_settings(path) or Settings(os.urandom(32).hex())
        taken_names = [receiver.name for receiver in settings.receivers]
        receiver = create_receiver(Kind(options.kind), inventory.cluster, taken_names, options)
        if duplicate := next((other for other in settings.receivers if other.url == receiver.url), None):
            raise PiclusterError(
                f"{duplicate.name} already uses this URL. To change it, run: picluster notify remove {duplicate.name}"
            )
        settings = replace(settings, receivers=(*settings.receivers, receiver))
        save_notify_settings(path, settings)
    code = 0 if options.no_up else update_nodes(path, yes=options.yes)
    if receiver.kind is Kind.NTFY:
        show_subscription(receiver)
    if options.no_up or code == 2:
        show_lines(f"{receiver.name} was saved. To start sending it messages, run: picluster up")
        return code
    return max(code, check_notifiers(path, inventory, settings, test=True, as_json=False))


def run_remove(options: RemoveOptions) -> int:
    """Remove a receiver from the secrets, and update the nodes unless `--no-up` is given."""
    path, _ = open_inventory(options.inventory)
    receiver = select_receiver(require_receivers(path), options.name)
    with lock_cluster(path, "notify remove"):
        if settings := load_notify_settings(path):
            save_notify_settings(
                path, replace(settings, receivers=tuple(other for other in settings.receivers if other != receiver))
            )
    code = 0 if options.no_up else update_nodes(path, yes=options.yes)
    show_lines(
        f"{receiver.name} was removed from the secrets. Nodes that were not updated use it until you run: picluster up"
    )
    return code


def run_versions(options: VersionsOptions) -> int:
    """Switch the weekly message about new image versions on or off, and update the nodes unless `--no-up` is given."""
    path, _ = open_inventory(options.inventory)
    require_receivers(path)
    with lock_cluster(path, "notify versions"):
        if settings := load_notify_settings(path):
            save_notify_settings(path, replace(settings, new_versions=options.switch == "on"))
    code = 0 if options.no_up else update_nodes(path, yes=options.yes)
    show_lines(f"the weekly message is {options.switch}{' once you run: picluster up' if options.no_up or code else ''}")
    return code


def update_nodes(inventory_path: Path, *, yes: bool) -> int:
    """Bring the notification settings to the nodes, and return the exit code. `yes` skips the confirmation."""
    from picluster.controller.cluster.commands.final_plan import apply_secrets  # noqa: PLC0415  loads all of provisioning

    return apply_secrets(inventory_path, "notify", yes=yes)


def check_notifiers(path: Path, inventory: Inventory, settings: Settings, *, test: bool, as_json: bool) -> int:
    """Ask all notifiers, after a test message if `test` is set, and print their state. Return 0 if all is well,
    otherwise 1."""
    if test and not as_json:
        show_progress("sending a test from the cluster")
    answers, tester = ask_notifiers(path, inventory, test=test)
    state = build_overview(settings, answers, tester, test=test)
    if as_json:
        print(json.dumps(state.as_json(), indent=2))
    else:
        show_lines(*state.format_lines())
    return 0 if state.is_well else 1


COMMAND = CommandGroup(
    Subcommand(
        "", "list the receivers and check that the nodes can reach them", Command(CheckOptions, run_list, only_looks=True)
    ),
    Subcommand("add", "add a notification receiver, such as your phone", Command(AddOptions, run_add), ADD_HELP),
    Subcommand("test", "send a test message from the cluster to all receivers", Command(CheckOptions, run_test), TEST_HELP),
    Subcommand(
        "show",
        "show the QR code that subscribes a phone to an ntfy topic",
        Command(ShowOptions, run_show, only_looks=True),
        SHOW_HELP,
    ),
    Subcommand(
        "versions",
        "turn the weekly message about new image versions on or off",
        Command(VersionsOptions, run_versions),
        VERSIONS_HELP,
    ),
    Subcommand(
        "remove", "remove a notification receiver and update the nodes", Command(RemoveOptions, run_remove), REMOVE_HELP
    ),
)
