"""Run a lab of virtual Pis that boot: Debian with systemd in each, and the agent as a service. Needs root.

  up      create the root file system if it is missing (half a minute), and boot the Pis; they stay up. With --fresh each is
          like a new card with Raspberry Pi OS, without picluster, to try `new`, `up` and `reset`. They boot Debian 13, or
          what --debian says. With --slow their cards and links carry 10 MB/s. With --like they have the processor, the
          memory and the card of a Pi 3 or a Pi 4
  status  power and state of each Pi, and the holder of the floating address; for one Pi, whether it has power
  cut     pull a Pi's power cable            plug    plug it in again: the same disk boots. Both take --all
  freeze  stop all of a Pi but its kernel    thaw    let it continue
  reboot  shut a Pi down cleanly, and boot it again
  stall   let a Pi's card pause, while you go on:  picluster lab stall pi1 5
  switch  turn the network switch off or on, or only the port of one Pi:  picluster lab switch on pi2
  shell   a shell on a Pi, or a command:  picluster lab shell pi1 journalctl -u picluster
  run     a command on this machine, in the Pis' network:  picluster lab run picluster up
  flash   put a fresh card into a Pi, and boot it (in a fresh lab)
  plugs   the inventory sections by which picluster switches the Pis' power here (docs/guides/power.md)
  down    end the lab, and keep only the root file system for the next time

After cut, plug, freeze, thaw and reboot it prints the outage that a client with 1,000 requests a second measured.
docs/project/lab.md has more.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NoReturn

from picluster.core.console.sudo import go_on_as_root
from picluster.errors import LabError
from picluster.lab.booted import lab_client
from picluster.lab.booted.hardware import PROFILES, Hardware, read_releases
from picluster.lab.booted.stock_system import PASSWORD
from picluster.lab.cluster_files import FEWEST_PIS, FLOATING, MOST_PIS, Stack

HOW_TO_GO_ON = f"""
Each has the host name raspberrypi and the user pi with the password {PASSWORD}, also for sudo.
Their network has no internet, and a client that keeps requesting {FLOATING["web"]}. Continue as with real Pis:
  picluster lab run picluster new lab --address web={FLOATING["web"]}
  picluster lab run picluster up
To let picluster pull their plugs:  picluster lab plugs >>inventory/lab.toml"""
ACTIONS = ("cut", "plug", "freeze", "thaw", "reboot")
PLUG = """
[nodes.{name}.power]
kind = "command"
off = ["picluster", "lab", "cut", "{name}"]
on = ["picluster", "lab", "plug", "{name}"]
status = ["picluster", "lab", "status", "{name}"]"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    verbs = parser.add_subparsers(dest="do", required=True, metavar="VERB")
    up = verbs.add_parser("up", help="boot the Pis")
    up.add_argument("--nodes", type=int, default=FEWEST_PIS, help=f"{FEWEST_PIS} to {MOST_PIS} (default: %(default)s)")
    up.add_argument("--fresh", action="store_true", help="Pis with fresh cards, without picluster")
    up.add_argument("--slow", action="store_true", help="cards and links of 10 MB/s")
    up.add_argument("--like", choices=tuple(PROFILES), help="as slow and as small as this board")
    up.add_argument(
        "--debian", action="append", default=[], metavar="[PI=]RELEASE", help="12 or 13 (default), for all Pis or for one"
    )
    verbs.add_parser("down", help="end the lab")
    verbs.add_parser("plugs", help="print the inventory sections that switch the Pis' power")
    status = verbs.add_parser("status", help="the state of all Pis")
    status.add_argument("pi", nargs="?", help="only whether this one has power: on or off")
    with_json = [up, status]
    for action in ACTIONS:
        to_one = verbs.add_parser(action)
        if action in {"cut", "plug"}:
            which = to_one.add_mutually_exclusive_group(required=True)
            which.add_argument("pi", nargs="?", help="such as pi1")
            which.add_argument("--all", action="store_true", help="all Pis at once")
        else:
            to_one.add_argument("pi", help="such as pi1")
        with_json.append(to_one)
        if action == "freeze":
            to_one.add_argument("--agent", action="store_true", help="stop only its agent; the watchdog restarts it")
    shell = verbs.add_parser("shell", help="open a shell on a Pi")
    shell.add_argument("pi")
    shell.add_argument("command", nargs=argparse.REMAINDER, help="a command (default: a shell)")
    beside = verbs.add_parser("run", help="run a command on this machine, in the Pis' network")
    beside.add_argument("command", nargs=argparse.REMAINDER, help="a command (default: a shell)")
    flash = verbs.add_parser("flash", help="put a fresh card into a Pi")
    flash.add_argument("pi")
    flash.add_argument("--secrets", metavar="DIR", help="use a card written by picluster, with the keys in this folder")
    stall = verbs.add_parser("stall", help="let a Pi's card pause")
    stall.add_argument("pi", help="such as pi1")
    stall.add_argument("seconds", type=float, help="for how long")
    switch = verbs.add_parser("switch", help="turn the network switch off or on")
    switch.add_argument("position", choices=("off", "on"))
    switch.add_argument("pi", nargs="?", default="", help="only the port of this Pi")
    with_json += [flash, stall, switch]
    for verb in with_json:
        verb.add_argument("--json", action="store_true", help="print the answer as JSON")


def run(arguments: argparse.Namespace) -> int:
    if os.geteuid() != 0 and (arguments.do == "up" or lab_client.is_there()):
        go_on_as_root("a lab needs root")
    match arguments.do:
        case "up":
            releases = read_releases(arguments.debian, Stack(arguments.nodes).names)
            hardware = Hardware(*releases, slow=arguments.slow, like=arguments.like or "")
            show(arguments, lab_client.bring_up(arguments.nodes, emit, fresh=arguments.fresh, hardware=hardware))
            if arguments.fresh:
                emit(HOW_TO_GO_ON)
        case "down":
            print("the lab is gone" if lab_client.take_down() else "no lab is up")
        case "status":
            show_status(arguments)
        case "plugs":
            print(*(PLUG.format(name=pi["name"]) for pi in lab_client.ask_lab(do="status")["pis"]), sep="\n")
        case "shell":
            become(lab_client.inside(arguments.pi, arguments.command))
        case "run":
            # So that `picluster` means this installation.
            os.environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ.get('PATH', os.defpath)}"
            # There is no package index in that network: `picluster up` finds the wheels for the Pis here.
            wheels = (Path(directory).as_uri() for directory in lab_client.ask_lab(do="wheels")["directories"])
            os.environ.update(PIP_NO_INDEX="1", PIP_FIND_LINKS=" ".join(wheels))
            become(lab_client.beside(arguments.command[arguments.command[:1] == ["--"] :]))
        case _:
            show(arguments, lab_client.ask_lab(**build_request(arguments)))
    return 0


def build_request(arguments: argparse.Namespace) -> dict[str, str]:
    """For an action that the lab's daemon carries out."""
    match arguments.do:
        case "flash" if arguments.secrets:
            return {"do": "flash", "pi": arguments.pi, "secrets": str(Path(arguments.secrets).resolve())}
        case "stall":
            return {"do": "stall", "pi": arguments.pi, "seconds": str(arguments.seconds)}
        case "switch":
            return {"do": f"switch-{arguments.position}", "pi": arguments.pi}
        case "cut" | "plug" if arguments.all:
            return {"do": f"{arguments.do}-all"}
        case "freeze" if arguments.agent:
            return {"do": "freeze", "pi": arguments.pi, "agent": "yes"}
        case action:
            return {"do": action, "pi": arguments.pi}


def become(command: list[str]) -> NoReturn:
    sys.stdout.flush()
    os.execvp(command[0], command)  # noqa: S606  runs the user's command


def emit(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def show_status(arguments: argparse.Namespace) -> None:
    status = lab_client.ask_lab(do="status")
    if not arguments.pi:
        show(arguments, status)
        return
    found = next((pi for pi in status["pis"] if pi["name"] == arguments.pi), None)
    if found is None:
        raise LabError(f"there is no {arguments.pi!r} in this lab; see picluster lab status")
    # A frozen Pi has power too.
    print(json.dumps(found, indent=2) if arguments.json else "off" if found["power"] == "off" else "on")


def show(arguments: argparse.Namespace, answer: Mapping[str, Any]) -> None:
    if arguments.json:
        print(json.dumps(answer, indent=2))
    elif "pis" in answer:
        print(standing_lines(answer))
    elif "stall_s" in answer:
        print(f"the card of {answer['pi']} pauses for {answer['stall_s']:g} s from now")
    elif "without_link" in answer:
        print(describe_ports(answer["without_link"]))
    else:
        print(outcome_line(answer))


def standing_lines(status: Mapping[str, Any]) -> str:
    lines = [f"{pi['name']:<6}{pi['power']:<8}{pi['state']:<12}{'  '.join(pi['addresses'])}" for pi in status["pis"]]
    address = status["addresses"]["web"]
    lines.append(
        f"{status['answering'] or 'nobody'} answers for {address}; two at once: {status['double_ms']:.0f} ms when asked"
    )
    if status.get("without_link"):
        lines.append(describe_ports(status["without_link"]))
    return "\n".join(lines)


def describe_ports(without_link: list[str]) -> str:
    if not without_link:
        return "all ports of the switch are on"
    return f"the switch is off for {', '.join(without_link)}, until: picluster lab switch on"


def outcome_line(outcome: Mapping[str, Any]) -> str:
    if not outcome["held"] and not outcome["then"]:
        return "done; nobody answers for the floating address"
    if not outcome["then"] and not outcome["lost"]:
        return f"{outcome['held']} answered; now no Pi has power"
    held, then = outcome["held"] or "nobody", outcome["then"] or "nobody"
    who = f"{held} keeps answering" if held == then else f"{held} answered, then {then}"
    dark = f"dark for {outcome['outage_ms']:.0f} ms, {outcome['lost']} requests lost"
    return f"{who}; {dark}; two at once: {outcome['double_ms']:.0f} ms"
