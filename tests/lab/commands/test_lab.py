"""`picluster lab`: what it prints, which address it asks, and what it tells who is not root."""

from __future__ import annotations

import os
import select
import socket
from pathlib import Path

import pytest

from picluster.cli.main import main
from picluster.lab.backend import mount_memory_directory
from picluster.lab.booted import lab_client
from picluster.lab.cluster_files import SERVICE_PORT, Stack
from picluster.lab.commands.lab import describe_outcome, describe_status
from picluster.lab.namespaces import NamespaceWorld
from picluster.lab.responder import EVERY_ADDRESS, answer_requests, open_socket
from tests.patience import PATIENCE_S, until
from tests.support.isolation import isolated


@pytest.mark.parametrize("words", [["up"], ["status"], ["run", "picluster", "up"], ["down"]], ids=" ".join)
def test_who_is_not_root_is_told_the_whole_command_and_never_to_end_a_lab_that_is_well(
    words: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1_000)
    monkeypatch.setattr(lab_client, "RUN_DIR", tmp_path)
    monkeypatch.setattr("sys.argv", ["/home/me/venv/bin/picluster", "lab", *words])
    assert main(["lab", *words]) == 2
    told = capsys.readouterr().err
    assert "a lab needs root. Run: sudo /" in told.replace("'", "")
    assert told.rstrip().endswith(" ".join(["lab", *words]))


def test_where_no_lab_is_up_nobody_needs_to_be_root(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1_000)
    monkeypatch.setattr(lab_client, "RUN_DIR", tmp_path / "none")
    assert main(["lab", "status"]) == 2
    assert "no lab is running. Run: picluster lab up" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("held", "then", "lost", "beginning"),
    [
        ("pi1", "pi2", 164, "pi1 answered for 10.77.0.253, then pi2\nno answer for 164 ms, 164 requests lost"),
        ("pi1", "pi1", 0, "pi1 keeps answering for 10.77.0.253\nno requests lost"),
        ("pi1", "", 9_000, "pi1 answered for 10.77.0.253, then nobody\nno answer for 9,000 ms so far"),
        ("pi1", "", 0, "pi1 answered for 10.77.0.253; now no Pi has power"),
        ("", "", 0, "done; nobody answered for 10.77.0.253"),
    ],
)
def test_each_outcome_names_the_address(held, then, lost, beginning):
    outcome = {"address": "10.77.0.253", "held": held, "then": then, "lost": lost, "outage_ms": lost, "double_ms": 0}
    assert describe_outcome(outcome).startswith(beginning)


@pytest.mark.parametrize(("state", "text"), [("fresh", "no floating address"), ("ready", "nobody answers for 10.77.0.253")])
def test_the_status_names_an_address_only_once_there_is_a_cluster(state, text):
    pi = {"name": "pi1", "power": "on", "state": state, "addresses": []}
    assert text in describe_status({"pis": [pi], "address": "10.77.0.253", "answering": "", "double_ms": 0})


class OwnAddress(Stack):
    """Its inventory lacks the address that the client asks at first."""

    @property
    def floating(self):
        return {"web": "10.77.0.100", "own": "10.77.0.253"}

    def format_inventory(self, ports=None):
        return super().format_inventory(ports).replace('[addresses.web]\naddress = "10.77.0.100"', "")


@pytest.mark.slow
@isolated
def test_the_client_can_follow_the_address_that_the_agents_report():
    with NamespaceWorld(OwnAddress(3), mount_memory_directory()) as world:
        assert world.read_floating_addresses() == {}
        world.plug("pi2")
        world.plug("pi3")
        until(lambda: world.read_floating_addresses() == {"own": "10.77.0.253"}, "an agent names the address")
        world.redirect_client("10.77.0.253")
        until(lambda: world.client.answering_node() in ("pi2", "pi3"), "the holder answers")


@pytest.mark.slow
@isolated
def test_a_fresh_pi_answers_from_whichever_address_was_asked():
    with NamespaceWorld(Stack(3), mount_memory_directory()) as world:
        with world.connect_guest("fresh", "02:00:00:00:00:99", ("10.77.0.99/24", "10.77.0.253/24")).enter():
            responder = open_socket(EVERY_ADDRESS, SERVICE_PORT)
        with responder, world.machine("client").enter(), socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(PATIENCE_S)
            client.sendto(b"12345678", ("10.77.0.253", SERVICE_PORT))
            assert select.select([responder], [], [], PATIENCE_S)[0]
            answer_requests(responder, b"pi1")
            assert client.recvfrom(64) == (b"12345678pi1", ("10.77.0.253", SERVICE_PORT))
