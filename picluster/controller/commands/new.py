"""Create a cluster. It asks a few questions, then writes a commented inventory and a folder of secrets.

    picluster new home                 ask the questions; Enter accepts the default
    picluster new home --yes           accept all defaults
    picluster new home --dry-run       print the inventory and write nothing
    picluster new home --node pi1 --node pi2 --witness nas --address web=192.168.1.200 --yes

The defaults come from a scan of your network for Pis, the router and a free address. The last question
offers the recipe hello, a test page; --yes does not add it. Nothing is ever overwritten.
If the inventory exists, only missing secrets are created. See docs/start/first-cluster.md.

Exit code 0: done; 2: the answers are invalid, or there is no terminal for the prompts.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from picluster.controller.setup.draft import Draft, NewNode, render_inventory
from picluster.controller.setup.questions import (
    SetupQuestion,
    fit_nodes_to_count,
    list_address_candidates,
    list_answer_problems,
    list_open_questions,
    make_numbered_nodes,
    parse_address_answer,
    parse_node_answer,
    propose_draft,
    replace_floating_address,
    replace_members,
    replace_witnesses,
    scan_until_stable,
    select_fresh_pis,
)
from picluster.core.console.command import Command
from picluster.core.console.dialogue import ask_at_terminal, show_lines, show_message
from picluster.core.console.options import Options, flag, option, repeated, word
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.local_network import Uplink
from picluster.core.portable.console import has_keyboard
from picluster.core.portable.host import LINUX
from picluster.core.portable.network import is_behind_wsl, neighbours
from picluster.core.portable.permissions import is_private, suggest_make_private_command
from picluster.core.system.files import create_file
from picluster.core.system.time_zones import time_zone, time_zones
from picluster.core.texts.layout import format_next_steps, format_table
from picluster.discovery.scan.hosts import DEFAULT_NAMES, KINDS, Host, merge_into_hosts
from picluster.discovery.scan.mdns_diagnosis import BEHIND_WSL, is_hidden_by_wsl
from picluster.discovery.system.local_network import find_occupied_addresses, find_uplink, look_up_neighbours
from picluster.errors import InventoryError, KernelError, PiclusterError
from picluster.failover.wire import Keyring
from picluster.inventory import load
from picluster.inventory.commands.inventory_option import is_found_without_name
from picluster.inventory.files import read_inventory
from picluster.inventory.regions import validate_regions
from picluster.provision.secrets import locate_secrets, make_secrets

TEST_PAGE = "hello"
LISTEN_S = 2.0
PROBE_S = 0.6
INVENTORY_MODE = 0o666
"""The mode of a new inventory, before the umask is applied. An inventory is no secret."""
MAX_ATTEMPTS = 5
"""How often a question is asked. A closed terminal gives empty answers at once, and would loop forever."""


class SetupAnswers(Options):
    """Answers the questions about a new cluster in advance."""

    nodes: int | None = option(
        "--nodes", parse=int, metavar="N", help="the number of Pis, named pi1, pi2, … (default: the Pis discovered, or 3)"
    )
    node: tuple[str, ...] = repeated(
        "--node", metavar="NAME[=ADDRESS]", help="the name of a Pi, and its address if it has a fixed one; may be repeated"
    )
    witness: tuple[str, ...] = repeated(
        "--witness", metavar="NAME[=ADDRESS]", help="a node that only votes; may be repeated"
    )
    address: tuple[str, ...] = repeated(
        "--address", metavar="NAME=ADDRESS", help="a floating address, such as web=192.168.1.200 (default: a free one)"
    )
    subnet: str | None = option(
        "--subnet", metavar="NETWORK", help="your home network, such as 192.168.1.0/24 (default: this machine's)"
    )
    gateway: str | None = option(
        "--gateway", metavar="ADDRESS", help="the address of your router (default: this machine's gateway)"
    )
    interface: str | None = option(
        "--interface", metavar="NAME", help="network interface for the floating address (default: automatic)"
    )
    user: str | None = option("--user", metavar="NAME", help="the login user on the Pis (default: pi)")
    time_zone: str | None = option(
        "--time-zone", metavar="ZONE", help="time zone of all nodes, such as Europe/Berlin (default: this machine's)"
    )
    voters: str | None = option(
        "--voters", metavar="NODES", help="the voters, such as pi1,pi2,pi3 (default: a suitable odd number)"
    )


class NewOptions(SetupAnswers):
    name: str = word("NAME", help="the cluster's name, such as home; its inventory is NAME.toml")
    directory: Path | None = option(
        "--directory",
        parse=Path,
        metavar="DIR",
        help="the folder for the inventory (default: ./inventory if it exists, else this folder)",
    )
    no_look: bool = flag("--no-look", help="do not scan the network")
    dry_run: bool = flag("--dry-run", help="print what would be written")
    json: bool = flag("--json", help="print what was written as JSON; never prompts")
    yes: bool = flag("-y", "--yes", help="accept all defaults")


def run(options: NewOptions) -> int:
    """Scan the network, ask the questions, write the new inventory and its secrets, and return the exit code. An existing
    inventory only gets its missing secrets.

    A dry run writes nothing, and prints the new inventory. Nothing is asked with `--yes`, `--json` or `--dry-run`.
    """
    path = choose_inventory_path(options.name, options.directory)
    if path.exists():
        return complete_existing_cluster(path, dry_run=options.dry_run, as_json=options.json)
    # Report an invalid cluster name before any question is asked.
    load(render_inventory(Draft(path.stem, nodes=(NewNode("pi1"),))), str(path))
    scan = NetworkScan((), None) if options.no_look else scan_network()
    draft = apply_command_line_answers(propose_draft(path.stem, scan.way, scan.hosts, time_zone() or ""), options)
    asks = not (options.yes or options.json or options.dry_run)
    draft = complete_draft(draft, scan, list_answered_options(options), asks=asks)
    text = render_inventory(draft)
    inventory = load(text, str(path))
    if mistakes := validate_regions(text, str(path), time_zones()):
        raise InventoryError(mistakes)  # or `check` would refuse what was written here
    if options.dry_run:
        preview = {"inventory": str(path), "secrets": str(locate_secrets(path)), "text": text}
        print(json.dumps(preview, indent=2) if options.json else text, end="\n" if options.json else "")
        return 0
    path.parent.mkdir(parents=True, exist_ok=True)
    if asks and has_keyboard():
        text = offer_test_page(path, text)
        inventory = load(text, str(path))
    # The secrets first: whoever finds the inventory finds them too.
    new_secrets = create_missing_secrets(path, inventory.node_names)
    create_inventory_file(path, text)
    if not is_private(secrets := locate_secrets(path)):
        show_message(f"! {secrets} cannot be used while others can read it; run: {suggest_make_private_command(secrets)}")
    print_summary(path, new_secrets, inventory, as_json=options.json)
    return 0


def offer_test_page(path: Path, text: str) -> str:
    """Ask whether to add the recipe `hello`. If so, write its files, and return the inventory's text with its sections."""
    from picluster.apps.recipes.commands.answers import settle_sites_address  # noqa: PLC0415  as above
    from picluster.apps.recipes.commands.catalogue import load_bundled_recipes  # noqa: PLC0415  only a person is asked
    from picluster.apps.recipes.commands.files import create_secrets_and_files, plan_recipe_files  # noqa: PLC0415  as above
    from picluster.apps.recipes.recipe import append_recipe_sections  # noqa: PLC0415  as above

    answer = ask_at_terminal("Add a test page that shows which Pi answers? [Y/n] ", secret=False)
    if answer.lower() not in ("", "y", "yes"):
        return text
    try:
        filled = settle_sites_address(text, str(path), load_bundled_recipes()[TEST_PAGE].fill_in_answers({}))
        new_text = append_recipe_sections(text, str(path), filled)
        create_secrets_and_files(locate_secrets(path), {}, plan_recipe_files(path.parent, filled))
    except (PiclusterError, OSError) as error:  # the other answers must not be lost
        problem = f"{error.filename} cannot be written: {error.strerror}" if isinstance(error, OSError) else error
        show_message(f"! the test page was not added: {problem}\n  To add it later: picluster services add {TEST_PAGE}")
        return text
    return new_text


def choose_inventory_path(name: str, directory: Path | None) -> Path:
    """Return the path of NAME.toml: in `directory`, else in ./inventory if that exists, else here. Raises PiclusterError for
    a name that is a path."""
    if Path(name).name != name or name.startswith("."):
        raise PiclusterError(
            f"{name!r} is not a valid cluster name; use one such as home, and set the folder with --directory"
        )
    default_directory = Path("inventory")
    directory = directory or (default_directory if default_directory.is_dir() else Path())
    return Path(directory) / f"{name.removesuffix('.toml')}.toml"


def complete_existing_cluster(inventory_path: Path, *, dry_run: bool, as_json: bool) -> int:
    """Create and report the secrets that an existing inventory lacks, and return the exit code. The inventory is not
    changed.

    A dry run only prints a message.
    """
    inventory = read_inventory(inventory_path)
    if dry_run:
        show_message(f"{inventory_path} already exists and would not be changed; missing secrets would be added")
        return 0
    new_secrets = create_missing_secrets(inventory_path, inventory.node_names)
    show_message(f"{inventory_path} already exists and was not changed")
    print_summary(inventory_path, new_secrets, inventory, as_json=as_json)
    return 0


def create_missing_secrets(path: Path, nodes: Sequence[str]) -> list[Path]:
    """Create the keys that the cluster and these nodes lack, and return the new files."""
    from picluster.provision.ssh.keys import make_key_pair  # noqa: PLC0415  it is slow to load, and a dry run makes none

    return make_secrets(path, nodes, Keyring.fresh, make_key_pair, create_file)


def create_inventory_file(path: Path, text: str) -> None:
    """Write the inventory to a new file. Raises PiclusterError if it exists or cannot be written."""
    try:
        create_file(path, text, INVENTORY_MODE)
    except OSError as error:
        raise PiclusterError(f"{path} cannot be written: {error.strerror}") from error


def print_summary(path: Path, new_secrets: Sequence[Path], inventory: Inventory, *, as_json: bool) -> None:
    """Print where the inventory and its secrets are, and which commands come next. The JSON form has only the paths.

    `new_secrets` are the key files that were just created. The text form only counts them.
    """
    if as_json:
        print(json.dumps({"inventory": str(path), "secrets": [str(file) for file in new_secrets]}, indent=2))
        return
    print(f"{path}  the inventory, which describes the cluster")
    print(
        f"{locate_secrets(path)}/  {len(new_secrets)} new key files: keep them private"
        if new_secrets
        else "no keys are missing"
    )
    inventory_option = "" if is_found_without_name(path) else f" -i {path}"
    flash = f"picluster image flash {inventory.node_names[0]}{inventory_option}"
    steps = {flash: "writes a card; repeat for each Pi without an OS"}
    if not inventory.services:
        steps[f"picluster services add{inventory_option}"] = "lists recipes, or adds a Compose folder"
    steps[f"picluster up {path}"] = "installs the cluster on the Pis"
    show_lines(*format_next_steps(format_table(steps.items())))


# ── looking around ──────────────────────────────────────────────────────────────────────────────────────────────────


@frozen_dataclass
class NetworkScan:
    """The result of a scan of this machine's network."""

    hosts: Sequence[Host]
    way: Uplink | None
    """This machine's default route; None if it is not known."""


def scan_network() -> NetworkScan:
    """Search the local network by mDNS, print how many new Pis it has, and return its hosts and the default route.

    Hosts that belong to a cluster are printed as left out, but are returned too. The result is empty if WSL hides the home
    network.
    """
    from picluster.discovery.system.browser import browse  # noqa: PLC0415  with --no-look nobody listens

    def scan_once() -> tuple[Host, ...]:
        services = browse(KINDS, LISTEN_S, DEFAULT_NAMES)
        return merge_into_hosts(services, look_up_neighbours(services))

    show_message("looking for Pis on this network …")
    try:
        hosts = scan_until_stable(scan_once)
    except KernelError as error:
        show_message(f"cannot search for Pis by mDNS: {error}")
        hosts = merge_into_hosts([], neighbours())
    scan = NetworkScan(hosts, find_uplink())
    if is_hidden_by_wsl(scan.hosts, is_behind_wsl):
        show_message(f"{BEHIND_WSL}.\nNo network is suggested because this is not your home network")
        return NetworkScan((), None)
    count = len(select_fresh_pis(scan.hosts))
    show_message(
        f"found {count} new Pi{'' if count == 1 else 's'}"
        if count
        else "found no new Pis; you can name them now and flash their cards later"
    )
    for host in scan.hosts:
        if host.agent is not None:
            show_message(f"skipped: {host.address}, node {host.agent.node} of cluster {host.agent.cluster}")
        elif host.card is not None:
            show_message(f"skipped: {host.address}, a new card for {host.card.node} of cluster {host.card.cluster}")
    return scan


def propose_floating_address(draft: Draft, scan: NetworkScan) -> Draft:
    """Return the draft with a floating address that seems to be free, after probing the network if that is possible.

    The draft is unchanged if it has an address already, or if none is found. The result of the probe is printed. If the
    network cannot be probed, the first candidate is taken, with a note that it is unchecked.
    """
    candidates = list_address_candidates(draft, scan.way, scan.hosts)
    if draft.addresses:
        return draft
    if not candidates:
        show_message("cannot suggest a floating address because the network is unknown")
        return draft
    if scan.way is None or str(scan.way.address.network) != draft.subnet:
        return replace_floating_address(draft, candidates[0], "not checked whether it is in use")
    in_use, by_arp = find_occupied_addresses(scan.way.interface, [*candidates, scan.way.gateway], PROBE_S)
    if not by_arp and scan.way.gateway not in in_use:  # macOS hides the network from a program without the permission
        show_message(f"cannot tell whether {candidates[0]} is in use: even the router is not in the neighbour table")
        return replace_floating_address(draft, candidates[0], "not checked whether it is in use")
    free = next((address for address in candidates if address not in in_use), None)
    method = "checked by ARP" if by_arp else f"according to the neighbour table{'; run as root to use ARP' if LINUX else ''}"
    show_message(f"{free} is free ({method})" if free else "found no free address to suggest")
    return replace_floating_address(draft, free, "it was free when this file was written") if free else draft


# ── answers ─────────────────────────────────────────────────────────────────────────────────────────────────────────


def apply_command_line_answers(draft: Draft, answers: SetupAnswers) -> Draft:
    """Return the draft with its proposed values replaced by those from the command line.

    Witnesses, voters and floating addresses are replaced even if none are given. Another subnet drops the proposed gateway.
    """
    members = [parse_node_answer(argument) for argument in answers.node]
    if answers.nodes is not None:
        members += fit_nodes_to_count(draft.members, answers.nodes) if not members else make_numbered_nodes(answers.nodes)
    if members:
        draft = replace_members(draft, members)
    draft = replace_witnesses(draft, [parse_node_answer(argument) for argument in answers.witness])
    answer_by_field = {"subnet": answers.subnet, "gateway": answers.gateway, "interface": answers.interface}
    answer_by_field |= {"user": answers.user, "time_zone": answers.time_zone}
    if answers.subnet and answers.subnet != draft.subnet:
        answer_by_field["gateway"] = answers.gateway or ""  # the one that was found is another network's
    voters = tuple(filter(None, (answers.voters or "").split(",")))
    addresses = tuple(parse_address_answer(argument) for argument in answers.address)
    overrides: dict[str, Any] = {key: value for key, value in answer_by_field.items() if value is not None}
    return replace(draft, addresses=addresses, voters=voters, **overrides)


def list_answered_options(answers: SetupAnswers) -> list[str]:
    """Return the options that the command line has given, and whose questions therefore need not be asked."""
    values = {
        "--subnet": answers.subnet,
        "--gateway": answers.gateway,
        "--node": answers.node or answers.nodes is not None,
        "--witness": answers.witness,
        "--address": answers.address,
        "--user": answers.user,
        "--time-zone": answers.time_zone,
    }
    return [name for name, value in values.items() if value]


def complete_draft(draft: Draft, scan: NetworkScan, flags: Sequence[str], *, asks: bool) -> Draft:
    """Ask the questions that `flags` have not answered, and return the finished draft. Without `asks`, accept the proposals.

    `flags` are the names of the given options. The network may be probed for a free floating address. Raises PiclusterError
    if an answer is needed and there is no terminal.
    """
    missing = [question for question in list_open_questions(flags, draft) if question.needed]
    if not asks or (not missing and not has_keyboard()):
        return propose_floating_address(draft, scan)
    if not has_keyboard():
        draft = propose_floating_address(draft, scan)
        options = " ".join(format_proposal_as_options(question, draft) for question in missing)
        raise PiclusterError(f"cannot prompt without a terminal. Add {options}; or use --yes to accept the defaults")
    show_message(f"Creating the cluster {draft.cluster}. Press Enter to accept the value in brackets.")
    asked_flags: list[str] = []
    while due := [question for question in list_open_questions(flags, draft) if question.flag not in asked_flags]:
        asked_flags.append(due[0].flag)
        draft = ask_until_valid(due[0], propose_floating_address(draft, scan) if due[0].flag == "--address" else draft)
    return draft


def format_proposal_as_options(question: SetupQuestion, draft: Draft) -> str:
    """Return the options that would give the proposed answer to a question, such as `--node pi1 --node pi2`."""
    if question.flag == "--node" and any(node.mac for node in draft.members):
        return f"--nodes {len(draft.members)}"  # a name alone would not lead to a Pi that does not have it yet
    return " ".join(f"{question.flag} {word}" for word in question.proposal(draft).split()) or f"{question.flag} …"


def ask_until_valid(question: SetupQuestion, draft: Draft) -> Draft:
    """Ask the question until the answer is valid, and return the draft with it. Raises PiclusterError after five
    attempts."""
    proposal = question.proposal(draft)
    default_hint = f" [{proposal}]" if proposal else ""
    problems: tuple[str, ...] = ()
    for _ in range(MAX_ATTEMPTS):
        answer = ask_at_terminal(f"{question.words}{default_hint}: ", secret=False) or proposal
        new_draft = question.answered(draft, answer)
        problems = list_answer_problems(question, new_draft, time_zones())
        if not problems:
            return new_draft
        for sentence in problems:
            show_message(f"  {sentence}")
    raise PiclusterError(problems[0])


COMMAND = Command(NewOptions, run)
