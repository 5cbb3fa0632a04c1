"""Run a lab of virtual Pis that each boot Debian with systemd and run the agent as a service. Needs root.

    picluster lab up         boot three virtual Pis
    picluster lab cut pi1    cut power to pi1
    picluster lab down       stop the lab

The subcommands cut, plug, freeze, thaw and reboot print the outage seen by a client sending 1,000 requests a second.
See docs/project/lab.md in the repository.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.options import JsonOption, Options, flag, option, remainder, repeated, word
from picluster.core.console.sudo import restart_as_root
from picluster.core.texts.layout import format_table
from picluster.errors import LabError
from picluster.lab.booted import lab_client
from picluster.lab.booted.hardware import PROFILES, Hardware, read_releases
from picluster.lab.booted.stock_system import PASSWORD
from picluster.lab.cluster_files import FEWEST_PIS, MOST_PIS, Stack

FRESH_LAB_INSTRUCTIONS = f"""
Each has the host name raspberrypi and the user pi.
The login and sudo password is {PASSWORD}
Their network has no internet. Continue as with real Pis:
  picluster lab run picluster new lab
  picluster lab run picluster up
To let picluster pull their plugs, add this command's output to lab.toml:
  picluster lab plugs"""
UP_DETAILS = """\
    picluster lab up                       boot three Pis that run picluster
    picluster lab up --fresh --like pi3    boot three slow Pis without picluster

The first run builds the Pis' root file system, which takes half a minute. With --fresh each Pi is like a new card
with Raspberry Pi OS, on which you can try `new`, `up` and `reset`."""
POWER_SECTION = """
[nodes.{name}.power]
kind = "command"
off = ["picluster", "lab", "cut", "{name}"]
on = ["picluster", "lab", "plug", "{name}"]
status = ["picluster", "lab", "status", "{name}"]"""


class LabUpOptions(JsonOption):
    nodes: int = option(
        "--nodes",
        parse=int,
        default=FEWEST_PIS,
        help=f"the number of Pis, {FEWEST_PIS} to {MOST_PIS} (default: %(default)s)",
    )
    fresh: bool = flag("--fresh", help="boot the Pis from fresh cards, without picluster installed")
    slow: bool = flag("--slow", help="limit the Pis' cards and network links to 10 MB/s")
    like: str = option(
        "--like",
        choices=tuple(PROFILES),
        default="",
        help="limit CPU, memory and card to those of this board (default: no limits)",
    )
    debian: tuple[str, ...] = repeated(
        "--debian", metavar="[PI=]RELEASE", help="the Debian release, 12 or 13, for all Pis or for one (default: 13)"
    )


class LabStatusOptions(JsonOption):
    pi: str = word("PI", default="", help="print only whether this Pi's power is on or off (default: show all Pis)")


class CableOptions(JsonOption):
    pi: str = word("PI", default="", exclusive="which", help="the name of a virtual Pi, such as pi1")
    all: bool = flag("--all", exclusive="which", help="apply to all Pis at once")


class PiOptions(JsonOption):
    pi: str = word("PI", help="the name of a virtual Pi, such as pi1")


class FreezeOptions(PiOptions):
    agent: bool = flag("--agent", help="suspend only the Pi's agent, which its watchdog then restarts")


class LabFlashOptions(PiOptions):
    secrets: str | None = option(
        "--secrets",
        metavar="DIR",
        help="flash the card with picluster, using keys from this folder (default: a stock card)",
    )


class StallOptions(PiOptions):
    seconds: float = word("SECONDS", parse=float, help="how many seconds to block the card for, at most 120")


class SwitchOptions(JsonOption):
    position: str = word("off|on", choices=("off", "on"), help="whether to turn the ports off or on")
    pi: str = word("PI", default="", help="switch only the port of this Pi (default: all ports)")


class ShellOptions(Options):
    pi: str = word("PI", help="the name of a virtual Pi, such as pi1")
    command: tuple[str, ...] = remainder("COMMAND", help="the command to run, with its arguments (default: a shell)")


class LabRunOptions(Options):
    command: tuple[str, ...] = remainder("COMMAND", help="the command to run, with its arguments (default: a shell)")


def run_up(options: LabUpOptions) -> int:
    """Become root, boot a lab that keeps running after this command, wait until it is ready, and print its status."""
    become_root(creates_lab=True)
    releases = read_releases(options.debian, Stack(options.nodes).names)
    hardware = Hardware(*releases, slow=options.slow, like=options.like)
    print_answer(
        lab_client.bring_up(options.nodes, print_progress, fresh=options.fresh, hardware=hardware), in_json=options.json
    )
    if options.fresh:
        print_progress(FRESH_LAB_INSTRUCTIONS)
    return 0


def run_down(_options: Options) -> int:
    become_root()
    print("the lab has been removed" if lab_client.take_down() else "no lab is running")
    return 0


def run_status(options: LabStatusOptions) -> int:
    """Become root, and print the status of the whole lab, or `on` or `off` for the named Pi's power; with `--json`, that
    Pi's whole status. Raises LabError if there is no lab or no such Pi."""
    if not options.pi:
        return ask_and_show({"do": "status"}, in_json=options.json)
    become_root()
    pi = next((pi for pi in lab_client.ask_lab(do="status")["pis"] if pi["name"] == options.pi), None)
    if pi is None:
        raise LabError(f"there is no {options.pi!r} in this lab; see picluster lab status")
    if options.json:
        print(json.dumps(pi, indent=2))
    else:
        print("off" if pi["power"] == "off" else "on")  # a frozen Pi has power too
    return 0


def run_plugs(_options: Options) -> int:
    """Print for each Pi the inventory section that lets picluster switch its power."""
    become_root()
    print(*(POWER_SECTION.format(name=pi["name"]) for pi in lab_client.ask_lab(do="status")["pis"]), sep="\n")
    return 0


def run_power_action(action: str, options: CableOptions) -> int:
    """Cut or restore the power of one Pi or of all, and print the outage. `action` is `cut` or `plug`."""
    if not (options.pi or options.all):
        raise LabError(f"specify a Pi, or use --all: picluster lab {action} --all")
    return ask_and_show({"do": f"{action}-all"} if options.all else {"do": action, "pi": options.pi}, in_json=options.json)


def run_pi_action(action: str, options: PiOptions) -> int:
    """Ask the lab to carry out an action such as `thaw` or `reboot` on one Pi, and print the outage."""
    return ask_and_show({"do": action, "pi": options.pi}, in_json=options.json)


def run_freeze(options: FreezeOptions) -> int:
    """Suspend a Pi, or only its agent, and print the outage."""
    request = {"do": "freeze", "pi": options.pi}
    if options.agent:
        request["agent"] = "yes"
    return ask_and_show(request, in_json=options.json)


def run_flash(options: LabFlashOptions) -> int:
    """Put a new card into a Pi, boot it, and print the outage."""
    request = {"do": "flash", "pi": options.pi}
    if options.secrets:
        request["secrets"] = str(Path(options.secrets).resolve())
    return ask_and_show(request, in_json=options.json)


def run_stall(options: StallOptions) -> int:
    """Block the reads and writes of a Pi's card for some seconds, without waiting for the end."""
    return ask_and_show({"do": "stall", "pi": options.pi, "seconds": str(options.seconds)}, in_json=options.json)


def run_switch(options: SwitchOptions) -> int:
    """Turn the network switch, or one Pi's port, off or on, and print which Pis have no link."""
    return ask_and_show({"do": f"switch-{options.position}", "pi": options.pi}, in_json=options.json)


def run_shell(options: ShellOptions) -> int:
    """Replace this process by a root shell, or by the given command, on a Pi."""
    become_root()
    exec_command(lab_client.build_pi_command(options.pi, options.command))


def run_in_lab_network(options: LabRunOptions) -> int:
    """Replace this process by a shell, or by the given command, as root on this machine but in the Pis' network. This
    installation comes first in its PATH, and pip finds only the lab's wheels."""
    become_root()
    # The command `picluster` must mean this installation.
    os.environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ.get('PATH', os.defpath)}"
    # There is no package index in that network: `picluster up` finds the wheels for the Pis here.
    wheels = (Path(directory).as_uri() for directory in lab_client.ask_lab(do="wheels")["directories"])
    os.environ.update(PIP_NO_INDEX="1", PIP_FIND_LINKS=" ".join(wheels))
    exec_command(lab_client.build_controller_command(options.command))


def become_root(*, creates_lab: bool = False) -> None:
    """Run this command again by sudo, unless it runs as root already or would only say that there is no lab. With
    `creates_lab`, the command needs root even if there is no lab yet."""
    if os.geteuid() != 0 and (creates_lab or lab_client.has_run_directory()):
        restart_as_root("a lab needs root")


def ask_and_show(request: Mapping[str, str], *, in_json: bool) -> int:
    """Send a request to the lab's daemon, print its answer (as JSON with `in_json`), and return 0. The command is first
    restarted by sudo if necessary."""
    become_root()
    print_answer(lab_client.ask_lab(**request), in_json=in_json)
    return 0


def exec_command(command: list[str]) -> NoReturn:
    """Replace this process by the command."""
    sys.stdout.flush()
    os.execvp(command[0], command)  # noqa: S606  runs the user's command


def print_progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def print_answer(answer: Mapping[str, Any], *, in_json: bool) -> None:
    """Print an answer of the lab's daemon: as JSON with `in_json`, and otherwise as text about the status, a stalled card,
    the switch's ports or an action's outcome."""
    if in_json:
        print(json.dumps(answer, indent=2))
    elif "pis" in answer:
        print(describe_status(answer))
    elif "stall_s" in answer:
        print(f"the card of {answer['pi']} is blocked for the next {answer['stall_s']:g} s")
    elif "without_link" in answer:
        print(describe_ports(answer["without_link"]))
    else:
        print(describe_outcome(answer))


def describe_status(status: Mapping[str, Any]) -> str:
    """Return the lab's status as text: a line for each Pi, the holder of the address, and the ports that are off."""
    lines = format_table((pi["name"], pi["power"], pi["state"], "  ".join(pi["addresses"])) for pi in status["pis"])
    if all(pi["state"] == "fresh" for pi in status["pis"]):
        lines.append("picluster is not running on any Pi, so there is no floating address")
    else:
        holder = status["answering"] or "nobody"
        lines.append(f"{holder} answers for {status['address']}; two at once: {status['double_ms']:.0f} ms when asked")
    if status.get("without_link"):
        lines.append(describe_ports(status["without_link"]))
    return "\n".join(lines)


def describe_ports(without_link: list[str]) -> str:
    """Return a sentence that says that the switch is off for the Pis named in `without_link`, or that all ports are on if it
    is empty."""
    if not without_link:
        return "all switch ports are on"
    return f"the switch is off for {', '.join(without_link)}. To undo: picluster lab switch on"


def describe_outcome(outcome: Mapping[str, Any]) -> str:
    """Return a text that says who answered before and after an action, and how long the outage was. `outcome` is the
    daemon's answer to the action. The text has no figures if nobody answered at either time, or no Pi has power any
    more."""
    address = outcome["address"]
    if not outcome["held"] and not outcome["then"]:
        return f"done; nobody answered for {address}, before or after"
    if not outcome["then"] and not outcome["lost"]:
        return f"{outcome['held']} answered for {address}; now no Pi has power"
    holders_text = f"{outcome['held'] or 'nobody'} answered for {address}, then {outcome['then'] or 'nobody'}"
    if outcome["held"] == outcome["then"]:
        holders_text = f"{outcome['held']} keeps answering for {address}"
    duration = f"{outcome['outage_ms']:,.0f} ms{'' if outcome['then'] else ' so far'}"
    outage_text = f"no answer for {duration}, {outcome['lost']:,} requests lost" if outcome["lost"] else "no requests lost"
    return f"{holders_text}\n{outage_text}; two at once: {outcome['double_ms']:.0f} ms"


COMMAND = CommandGroup(
    Subcommand(
        "up",
        "boot a lab of virtual Pis, which keeps running until `picluster lab down`",
        Command(LabUpOptions, run_up),
        UP_DETAILS,
    ),
    Subcommand(
        "status",
        "show each virtual Pi, and the holder of the floating address",
        Command(LabStatusOptions, run_status),
        "    picluster lab status        show all Pis\n    picluster lab status pi1    print whether pi1 has power",
    ),
    Subcommand(
        "cut",
        "pull a virtual Pi's power cable, and print the outage",
        Command(CableOptions, partial(run_power_action, "cut")),
        "    picluster lab cut pi1      cut power to pi1\n    picluster lab cut --all    cut power to all Pis at once",
    ),
    Subcommand(
        "plug",
        "restore a virtual Pi's power, so that it boots from the same disk",
        Command(CableOptions, partial(run_power_action, "plug")),
        "    picluster lab plug pi1    boot pi1 after a power cut",
    ),
    Subcommand(
        "freeze",
        "suspend all processes of a virtual Pi, while its kernel keeps running",
        Command(FreezeOptions, run_freeze),
        "    picluster lab freeze pi1            suspend pi1 until it is thawed\n"
        "    picluster lab freeze pi1 --agent    suspend only its agent",
    ),
    Subcommand(
        "thaw",
        "resume a frozen virtual Pi",
        Command(PiOptions, partial(run_pi_action, "thaw")),
        "    picluster lab thaw pi1    resume all processes of pi1",
    ),
    Subcommand(
        "reboot",
        "shut a virtual Pi down cleanly, and boot it again",
        Command(PiOptions, partial(run_pi_action, "reboot")),
        "    picluster lab reboot pi1    reboot pi1, and print the outage",
    ),
    Subcommand(
        "stall",
        "block reads and writes on a virtual Pi's card for a few seconds",
        Command(StallOptions, run_stall),
        "    picluster lab stall pi1 5    block the card of pi1 for 5 seconds, in the background",
    ),
    Subcommand(
        "switch",
        "turn the lab's network switch, or one of its ports, off or on",
        Command(SwitchOptions, run_switch),
        "    picluster lab switch off pi1    disconnect pi1\n    picluster lab switch on         turn all ports on again",
    ),
    Subcommand(
        "shell",
        "open a root shell on a virtual Pi, or run a command there",
        Command(ShellOptions, run_shell),
        "    picluster lab shell pi1           open a shell on pi1\n"
        "    picluster lab shell pi1 uptime    run one command on pi1",
    ),
    Subcommand(
        "run",
        "run a command on this machine, in the network of the virtual Pis",
        Command(LabRunOptions, run_in_lab_network),
        "    picluster lab run picluster up    set up the Pis of a fresh lab",
    ),
    Subcommand(
        "flash",
        "boot a Pi from a new card, in a lab started with --fresh",
        Command(LabFlashOptions, run_flash),
        "    picluster lab flash pi2    replace pi2's card; its files are lost",
    ),
    Subcommand(
        "plugs",
        "print the inventory sections that let picluster switch the virtual Pis' power",
        Command(Options, run_plugs),
        "    picluster lab plugs    print a section for each Pi, to append to the inventory",
    ),
    Subcommand(
        "down",
        "stop the lab and delete the Pis' cards; the cached root file system is kept",
        Command(Options, run_down),
        "    picluster lab down    stop the running lab",
    ),
)
