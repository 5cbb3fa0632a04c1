"""Create a cluster. It asks a few questions, then writes a commented inventory and a folder of secrets.

    picluster new home                 ask; Enter accepts the default
    picluster new home --yes           accept all defaults
    picluster new home --dry-run       print the inventory and write nothing
    picluster new home --node pi1 --node pi2 --witness nas --address web=192.168.1.200 --yes

The defaults come from a scan of your network for Pis, the router and a free address. Nothing is ever
overwritten. If the inventory exists, only missing secrets are created. See docs/start/first-cluster.md.

Exit code 0: done; 2: the answers are invalid, or there is no terminal to ask in.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from picluster.controller.setup.draft import Draft, NewNode, written
from picluster.controller.setup.proposal import free_addresses, fresh_pis, proposed, settled_hosts, with_address
from picluster.controller.setup.questions import (
    SetupQuestion,
    address_of,
    complaints,
    enough,
    named_by_number,
    node_of,
    open_questions,
    with_members,
    with_witnesses,
)
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_message, typed
from picluster.core.console.options import Options, flag, option, repeated, word
from picluster.core.model.inventory import Inventory
from picluster.core.model.local_network import Uplink
from picluster.core.portable.console import has_keyboard
from picluster.core.portable.host import LINUX
from picluster.core.portable.network import is_behind_wsl, neighbours
from picluster.core.portable.permissions import how_to_close, is_private
from picluster.core.system.files import create_file
from picluster.core.system.time_zones import time_zone, time_zones
from picluster.discovery.scan.hosts import DEFAULT_NAMES, KINDS, Host, gathered
from picluster.discovery.scan.mdns_diagnosis import BEHIND_WSL, is_hidden_by_wsl
from picluster.discovery.system.local_network import occupied, uplink
from picluster.errors import InventoryError, KernelError, PiclusterError
from picluster.failover.wire import Keyring
from picluster.inventory import load
from picluster.inventory.files import read_inventory
from picluster.inventory.regions import misplaced
from picluster.provision.secrets import make_secrets, place_of

LISTEN_S = 2.0
ASK_S = 0.6
OPEN = 0o666
"""Less what the umask takes: an inventory is no secret."""
MOST_TRIES = 5
"""A terminal that has gone away answers nothing, and at once."""


class SetupAnswers(Options):
    """Answers the questions about a new cluster in advance."""

    nodes: int | None = option("--nodes", parse=int, metavar="N", help="number of Pis, named pi1, pi2, …")
    node: tuple[str, ...] = repeated("--node", metavar="NAME[=ADDRESS]", help="a Pi; may be repeated")
    witness: tuple[str, ...] = repeated(
        "--witness", metavar="NAME[=ADDRESS]", help="a node that only votes; may be repeated"
    )
    address: tuple[str, ...] = repeated("--address", metavar="NAME=ADDRESS", help="a floating address")
    subnet: str | None = option("--subnet", metavar="NETWORK", help="such as 192.168.1.0/24")
    gateway: str | None = option("--gateway", metavar="ADDRESS", help="your router")
    interface: str | None = option(
        "--interface", metavar="NAME", help="network interface for the floating address (default: automatic)"
    )
    user: str | None = option("--user", metavar="NAME", help="the login on the cards (default: pi)")
    time_zone: str | None = option("--time-zone", metavar="ZONE", help="time zone of all nodes, such as Europe/Berlin")
    voters: str | None = option(
        "--voters", metavar="NODES", help="the voters, such as pi1,pi2,pi3 (default: a suitable odd number)"
    )


class NewOptions(SetupAnswers):
    name: str = word("NAME", help="the cluster's name, such as home; its inventory is NAME.toml")
    directory: Path | None = option(
        "--directory", parse=Path, metavar="DIR", help="where to write it (default: ./inventory, or here)"
    )
    no_look: bool = flag("--no-look", help="do not scan the network")
    dry_run: bool = flag("--dry-run", help="print what would be written")
    json: bool = flag("--json", help="print what was written as JSON; asks nothing")
    yes: bool = flag("-y", "--yes", help="accept all defaults")


def run(options: NewOptions) -> int:
    path = place(options.name, options.directory)
    if path.exists():
        return complete(path, dry_run=options.dry_run, as_json=options.json)
    # A name that cannot be is told before anybody is asked anything.
    load(written(Draft(path.stem, nodes=(NewNode("pi1"),))), str(path))
    around = Around((), None) if options.no_look else look()
    draft = answered(proposed(path.stem, around.way, around.hosts, time_zone() or ""), options)
    asks = not (options.yes or options.json or options.dry_run)
    draft = completed(draft, around, answered_options(options), asks=asks)
    text = written(draft)
    inventory = load(text, str(path))
    if mistakes := misplaced(text, str(path), time_zones()):
        raise InventoryError(mistakes)  # or `check` would refuse what was written here
    if options.dry_run:
        shown = {"inventory": str(path), "secrets": str(place_of(path)), "text": text}
        print(json.dumps(shown, indent=2) if options.json else text, end="\n" if options.json else "")
        return 0
    path.parent.mkdir(parents=True, exist_ok=True)
    # The secrets first: whoever finds the inventory finds them too.
    made = make_missing(path, inventory.node_names)
    write(path, text)
    if not is_private(secrets := place_of(path)):
        show_message(f"! others may read {secrets}, so it cannot be used yet; run: {how_to_close(secrets)}")
    report(path, made, inventory, as_json=options.json)
    return 0


def place(name: str, directory: Path | None) -> Path:
    if Path(name).name != name or name.startswith("."):
        raise PiclusterError(f"{name!r} cannot be a cluster's name; write one such as home, and --directory for the place")
    usual = Path("inventory")
    directory = directory or (usual if usual.is_dir() else Path())
    return Path(directory) / f"{name.removesuffix('.toml')}.toml"


def complete(path: Path, *, dry_run: bool, as_json: bool) -> int:
    """The inventory is there: only secrets may be missing."""
    inventory = read_inventory(path)
    if dry_run:
        show_message(f"{path} exists, and would not be changed; missing keys would be made")
        return 0
    made = make_missing(path, inventory.node_names)
    show_message(f"{path} exists, and was not changed")
    report(path, made, inventory, as_json=as_json)
    return 0


def make_missing(path: Path, nodes: Sequence[str]) -> list[Path]:
    """Of the secrets; the files that were made."""
    from picluster.provision.ssh.keys import make_key_pair  # noqa: PLC0415  it is slow to load, and a dry run makes none

    return make_secrets(path, nodes, Keyring.fresh, make_key_pair, create_file)


def write(path: Path, text: str) -> None:
    try:
        create_file(path, text, OPEN)
    except OSError as error:
        raise PiclusterError(f"{path} cannot be written: {error.strerror}") from error


def report(path: Path, made: Sequence[Path], inventory: Inventory, *, as_json: bool) -> None:
    if as_json:
        print(json.dumps({"inventory": str(path), "secrets": [str(file) for file in made]}, indent=2))
        return
    print(f"{path}  the inventory: read it, and correct what is wrong for your network")
    print(f"{place_of(path)}/  {len(made)} new files with keys: keep them private" if made else "no key is missing")
    steps = {
        f"picluster check {path}": "checks the inventory, and explains it",
        f"picluster image flash {inventory.node_names[0]}": "writes a card, for each Pi that has no system yet",
        "picluster services add": "lists the recipes; add one, or the folder of a Compose file",
        f"picluster up {path}": "installs the cluster on the Pis",
    }
    print("Next:")
    width = max(map(len, steps))
    for command, purpose in steps.items():
        print(f"  {command:<{width}}  {purpose}")


# ── looking around ──────────────────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class Around:
    """What was found around this machine."""

    hosts: Sequence[Host]
    way: Uplink | None


def look() -> Around:
    from picluster.discovery.system.browser import browse  # noqa: PLC0415  with --no-look nobody listens

    def listen() -> tuple[Host, ...]:
        return gathered(browse(KINDS, LISTEN_S, DEFAULT_NAMES), neighbours())

    show_message("looking for Pis in this network …")
    try:
        hosts = settled_hosts(listen)
    except KernelError as error:
        show_message(f"no Pi can be found by mDNS: {error}")
        hosts = gathered([], neighbours())
    found = Around(hosts, uplink())
    if is_hidden_by_wsl(found.hosts, is_behind_wsl):
        show_message(f"{BEHIND_WSL}.\nNo network is proposed, since this one is not your home's")
        return Around((), None)
    number = len(fresh_pis(found.hosts))
    show_message(
        f"found {number} new Pi{'' if number == 1 else 's'}"
        if number
        else "found no new Pi: name those whose cards you will write later"
    )
    for host in found.hosts:
        if host.agent is not None:
            show_message(f"left out: {host.address}, node {host.agent.node} of cluster {host.agent.cluster}")
        elif host.card is not None:
            show_message(f"left out: {host.address}, a new card for {host.card.node} of cluster {host.card.cluster}")
    return found


def addressed(draft: Draft, around: Around) -> Draft:
    """With a floating address that nobody has, as far as can be told; as it is where it has one or none is found."""
    candidates = free_addresses(draft, around.way, around.hosts)
    if draft.addresses:
        return draft
    if not candidates:
        show_message("no floating address is proposed, since the network is not known")
        return draft
    if around.way is None or str(around.way.address.network) != draft.subnet:
        return with_address(draft, candidates[0], "not checked whether it is in use")
    found, by_arp = occupied(around.way.interface, [*candidates, around.way.gateway], ASK_S)
    if not by_arp and around.way.gateway not in found:  # macOS hides the network from a program without the permission
        show_message(f"cannot tell whether {candidates[0]} is in use: this machine's neighbour table lacks even the router")
        return with_address(draft, candidates[0], "not checked whether it is in use")
    free = next((address for address in candidates if address not in found), None)
    how = "asked by ARP" if by_arp else f"by this machine's neighbour table{'; root can ask by ARP' if LINUX else ''}"
    show_message(f"{free} is free ({how})" if free else "found no free address at the end of the subnet")
    return with_address(draft, free, "nobody had it when this was written") if free else draft


# ── answers ─────────────────────────────────────────────────────────────────────────────────────────────────────────


def answered(draft: Draft, answers: SetupAnswers) -> Draft:
    """What was said on the command line replaces what was proposed."""
    members = [node_of(word) for word in answers.node]
    if answers.nodes is not None:
        members += enough(draft.members, answers.nodes) if not members else named_by_number(answers.nodes)
    if members:
        draft = with_members(draft, members)
    draft = with_witnesses(draft, [node_of(word) for word in answers.witness])
    said = {"subnet": answers.subnet, "gateway": answers.gateway, "interface": answers.interface}
    said |= {"user": answers.user, "time_zone": answers.time_zone}
    if answers.subnet and answers.subnet != draft.subnet:
        said["gateway"] = answers.gateway or ""  # the one that was found is another network's
    voters = tuple(filter(None, (answers.voters or "").split(",")))
    addresses = tuple(address_of(word) for word in answers.address)
    kept: dict[str, Any] = {key: value for key, value in said.items() if value is not None}
    return replace(draft, addresses=addresses, voters=voters, **kept)


def answered_options(answers: SetupAnswers) -> list[str]:
    """Return the options whose questions need not be asked."""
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


def completed(draft: Draft, around: Around, flags: Sequence[str], *, asks: bool) -> Draft:
    """With what is proposed, or what a person says to it. Raises PiclusterError where that is needed and nobody is there."""
    missing = [question for question in open_questions(flags, draft) if question.needed]
    if not asks or (not missing and not has_keyboard()):
        return addressed(draft, around)
    if not has_keyboard():
        draft = addressed(draft, around)
        options = " ".join(proposed_option(question, draft) for question in missing)
        raise PiclusterError(f"there is no terminal for questions. Add {options}; or --yes to accept what is found")
    show_message(f"A new cluster, {draft.cluster}. Press Enter to accept the value in brackets.")
    asked: list[str] = []
    while due := [question for question in open_questions(flags, draft) if question.flag not in asked]:
        asked.append(due[0].flag)
        draft = ask(due[0], addressed(draft, around) if due[0].flag == "--address" else draft)
    return draft


def proposed_option(question: SetupQuestion, draft: Draft) -> str:
    """`--node pi1 --node pi2`."""
    return " ".join(f"{question.flag} {word}" for word in question.proposal(draft).split()) or f"{question.flag} …"


def ask(question: SetupQuestion, draft: Draft) -> Draft:
    """Until the answer is good."""
    proposal = question.proposal(draft)
    shown = f" [{proposal}]" if proposal else ""
    wrong: tuple[str, ...] = ()
    for _ in range(MOST_TRIES):
        answer = typed(f"{question.words}{shown}: ", secret=False) or proposal
        following = question.answered(draft, answer)
        wrong = complaints(question, following, time_zones())
        if not wrong:
            return following
        for sentence in wrong:
            show_message(f"  {sentence}")
    raise PiclusterError(wrong[0])


COMMAND = Command(NewOptions, run)
