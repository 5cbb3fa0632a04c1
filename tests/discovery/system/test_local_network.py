"""What a machine finds around itself, on real networks made for it: mDNS, the default route, addresses that are taken."""

from __future__ import annotations

import json
import re
import signal
import socket
import subprocess
import sys
import tempfile
from ipaddress import IPv4Address
from pathlib import Path

import pytest
from zeroconf import ServiceInfo

from picluster.core.portable.network import neighbours
from picluster.core.system.network.links import Links
from picluster.core.system.time_zones import time_zone
from picluster.discovery.scan.hosts import KINDS
from picluster.discovery.system.browser import addresses_of, browse
from picluster.discovery.system.local_network import find_occupied_addresses, find_uplink
from picluster.errors import KernelError
from picluster.lab.processes import build_lab_environment
from picluster.provision.ssh.transport import SshTimeouts, open_tcp_connection
from tests.discovery.system.surroundings_scene import (
    BOARD,
    BOX,
    OWN,
    PI,
    PLACES,
    ROUTER,
    add_default_route,
    agent,
    announced,
    heard_from,
    service,
    switch_with_boards,
)
from tests.patience import PATIENCE_S
from tests.support.isolation import isolated

pytestmark = pytest.mark.slow

INVENTORY = '[cluster]\nname = "home"\n[nodes.pi1]\n'
DISCOVER = [sys.executable, "-m", "picluster.cli.main", "discover"]


@isolated
def test_services_are_heard_with_their_addresses() -> None:
    with switch_with_boards() as boards:
        fresh = service("_workstation._tcp", f"raspberrypi [{BOARD}]", "raspberrypi", BOARD)
        box = service("_ssh._tcp", "box", "box", BOX, {"model": "Raspberry Pi 5", "serial": "10000000ABCDEF01"})
        with announced(boards[BOARD], BOARD, fresh), announced(boards[BOX], BOX, box):
            heard = {one.host: one for one in heard_from("raspberrypi.local", "box.local")}
    found = heard["raspberrypi.local"]
    assert (found.kind, found.instance, found.addresses) == (
        "_workstation._tcp",
        f"raspberrypi [{BOARD}]",
        (PLACES[BOARD],),
    )
    assert b"model=Raspberry Pi 5" in heard["box.local"].text


@pytest.mark.timed
@isolated
@pytest.mark.scenario
def test_the_command_tells_the_fresh_from_ours_and_theirs() -> None:
    with switch_with_boards() as boards, tempfile.TemporaryDirectory() as place:
        inventory = Path(place, "home.toml")
        inventory.write_text(INVENTORY)
        pi1 = service("_workstation._tcp", f"pi1 [{PI}]", "pi1", PI)
        fresh = service("_workstation._tcp", f"raspberrypi [{BOARD}]", "raspberrypi", BOARD)
        box = service("_ssh._tcp", "box", "box", BOX)
        with (
            announced(boards[PI], PI, pi1, agent("home", PI)),
            announced(boards[BOARD], BOARD, fresh),
            announced(boards[BOX], BOX, box),
        ):
            heard_from("pi1.local", "raspberrypi.local", "box.local")
            table = discover(str(inventory))
            theirs = discover("--json")
    assert table.returncode == 0, table.stderr
    heading, *rows = table.stdout.splitlines()
    assert heading.split() == ["name", "address", "MAC", "model", "serial"]
    assert [row.split() for row in rows[:2]] == [["members", "of", "home"], ["pi1", PLACES[PI], PI, "-", "-"]]
    assert rows[2].strip() == "member, version 0.1.0"
    assert rows[4].split() == ["raspberrypi", PLACES[BOARD], BOARD, "-", "-"]
    assert "other machines, which do not seem to be Pis: box" in rows
    assert re.search(f"missing from .* for pi1: mac {PI}$", " ".join(" ".join(rows).split()))
    told = json.loads(theirs.stdout)
    assert [(one["name"], one["standing"], one["cluster"], one["mac"]) for one in told["found"]] == [
        ("pi1", "foreign", "home", PI),
        ("raspberrypi", "fresh", "", BOARD),
    ]
    assert told["others"] == ["box"]


@isolated
def test_where_nobody_is_there_the_command_says_so() -> None:
    with switch_with_boards() as boards:
        for board in boards.values():
            with Links(board) as inside:
                inside.down("eth0")
        done = discover("--seconds", "0.3")
    assert (done.returncode, done.stderr) == (1, "")
    assert "no Pi was found" in done.stdout


@pytest.mark.timed
@isolated
@pytest.mark.scenario
def test_what_comes_and_goes_is_told_until_ctrl_c() -> None:
    signal.alarm(90)  # it reads lines that must come
    with switch_with_boards() as boards:
        command = [*DISCOVER, "--seconds", "1", "--watch"]
        watching = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=build_lab_environment())
        try:
            assert watching.stdout is not None
            said = watching.stdout.readline()
            assert BOARD in said or PI in said, "Pis that only answer ARP"
            watching.stdout.readline()
            with announced(boards[BOX], BOX, agent("home", BOX)):
                assert f"+ {PLACES[BOX]} " in (said := watching.stdout.readline())
                assert said.endswith("foreign: pi1 of cluster home, member, version 0.1.0\n")
            assert f"- {PLACES[BOX]} is no longer found" in watching.stdout.readline()
            watching.send_signal(signal.SIGINT)
            assert watching.wait(20) == 0
        finally:
            watching.kill()
            watching.communicate()


def discover(*words: str) -> subprocess.CompletedProcess[str]:
    # An answer that was just given is repeated only after more than a second (RFC 6762 section 6).
    command = [*DISCOVER, "--seconds", "4", *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, env=build_lab_environment())


@isolated
def test_without_a_network_it_is_said_that_mdns_does_not_work() -> None:
    with pytest.raises(KernelError, match="multicast DNS does not work on this machine"):
        browse(KINDS, 0.1)


@isolated
def test_the_way_out_is_the_default_route_of_the_smallest_metric() -> None:
    assert find_uplink() is None
    with switch_with_boards():
        assert find_uplink() is None
        add_default_route(ROUTER, "eth0", metric=100)
        with Links() as links:
            links.add_bridge("wlan0")
            links.add_address("wlan0", "10.78.0.9/23")
            links.up("wlan0")
        add_default_route("10.78.1.1", "wlan0", metric=600)
        found = find_uplink()
        assert found is not None
        assert (found.interface, str(found.address), str(found.gateway)) == ("eth0", f"{OWN}/24", ROUTER)


ASKED = [IPv4Address(last) for last in ("10.77.0.12", "10.77.0.13", "10.77.0.200", "10.77.0.201")]
TAKEN = frozenset(ASKED[:2])


@isolated
def test_addresses_that_somebody_has_are_found_by_asking() -> None:
    with switch_with_boards():
        assert find_occupied_addresses("eth0", ASKED, 0.6) == (TAKEN, True)
        assert not {one.address for one in neighbours()} & TAKEN, "a probe leaves no trace"


@isolated
def test_without_the_right_to_ask_the_kernel_is_made_to() -> None:
    with switch_with_boards():
        # On an interface that there is not, ARP is refused as it is without privileges.
        assert find_occupied_addresses("eth9", ASKED, 3.0) == (TAKEN, False)
        assert {one.mac for one in neighbours() if one.address in TAKEN} == {BOARD, BOX}


def test_this_machine_has_a_time_zone_or_none() -> None:
    zone = time_zone()
    assert zone is None or Path("/usr/share/zoneinfo", zone).exists()


@isolated
def test_a_machine_is_found_by_its_name_and_dialled_at_the_address_that_answers() -> None:
    """The system knows no such name here: there is no name server, and nothing that asks by multicast."""
    with switch_with_boards() as boards:
        with boards[PI].enter():
            door = socket.create_server((PLACES[PI], 2_222))
        both = ServiceInfo(
            *("_ssh._tcp.local.", "attic._ssh._tcp.local."),
            port=22,
            server="attic.local.",
            parsed_addresses=["10.77.0.99", PLACES[PI]],
        )
        with door, announced(boards[PI], PI, both):
            assert {*addresses_of("attic.local", PATIENCE_S)} == {"10.77.0.99", PLACES[PI]}
            with open_tcp_connection(
                "attic.local", 2_222, SshTimeouts(connect_s=PATIENCE_S, name_s=PATIENCE_S)
            ) as connection:
                assert connection.getpeername() == (PLACES[PI], 2_222)
        assert addresses_of("nobody.local", 0.3) == ()
    assert addresses_of("attic.local", 0.3) == (), "without a network nobody is found"
