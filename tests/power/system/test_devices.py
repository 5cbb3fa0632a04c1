"""Outlets against devices that are played as their makers describe them: real HTTP, real programs, and what can go wrong."""

from __future__ import annotations

import os
import socket
import time
from base64 import b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import pytest

from picluster.core.model.power import Commands, FenceAgent, Plug, PlugKind
from picluster.errors import PowerError
from picluster.power.outlets import Outlet, SwitchTiming, switch_outlet
from picluster.power.system.devices import create_outlet
from picluster.power.system.http_client import HttpDevice, build_digest_header
from picluster.power.system.plugs import Shelly, Tasmota
from picluster.power.system.programs import CommandOutlet, FenceOutlet
from tests.patience import until
from tests.power.system.power_devices import (
    FirstShelly,
    LaterShelly,
    Played,
    PlayedTasmota,
    Reply,
    fence_agent,
    listening,
    served,
)

KINDS = {FirstShelly: PlugKind.SHELLY, LaterShelly: PlugKind.SHELLY, PlayedTasmota: PlugKind.TASMOTA}
AT_ONCE = SwitchTiming(confirm_s=0.0)
SOON_S = 0.3


def plug(kind: PlugKind, port: int, outlet: int) -> Plug:
    return Plug(kind, "127.0.0.1", outlet, port)


@contextmanager
def at(device: Played, outlet: int, secret: str = "") -> Iterator[Outlet]:
    with served(device.answer) as port:
        yield create_outlet(plug(KINDS[type(device)], port, outlet), secret)


@contextmanager
def answering(answer: Callable[[str], Reply], kind: PlugKind = PlugKind.SHELLY, outlet: int = 0) -> Iterator[Outlet]:
    with served(lambda target, _headers: answer(target)) as port:
        yield create_outlet(plug(kind, port, outlet))


# ── plugs ───────────────────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("password", ["", "sesame & Co %"])
def test_an_outlet_is_switched_and_no_other(kind: type[Played], password: str) -> None:
    device = kind(password=password)
    first, second = device.on
    with at(device, second, f"{password}\n") as outlet:
        assert outlet.is_on()
        assert switch_outlet(outlet, False, AT_ONCE)
        assert device.on == {first: True, second: False}
        assert not switch_outlet(outlet, False, AT_ONCE), "it is off already"
        assert switch_outlet(outlet, True, AT_ONCE)
        assert device.on == {first: True, second: True}


def test_a_single_relay_of_tasmota_has_no_number() -> None:
    device = PlayedTasmota(outlets=1)
    with at(device, 1) as outlet:
        assert switch_outlet(outlet, False, AT_ONCE)
    assert device.on == {1: False}


def test_a_tasmota_that_takes_its_address_for_another_is_told_how_to_obey() -> None:
    device = PlayedTasmota()
    device.address = "192.0.2.7"
    with at(device, 1) as outlet, pytest.raises(PowerError, match=r"closed the connection .*enter SetOption128 1"):
        outlet.is_on()


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("secret", "said"), [("open", "rejected the login of admin"), ("", "requires a password")])
def test_a_wrong_password_is_told_and_not_shown(kind: type[Played], secret: str, said: str) -> None:
    device = kind(password="sesame")
    with at(device, device.first, secret) as outlet, pytest.raises(PowerError, match=said) as caught:
        outlet.turn(False)
    assert "to switch outlet" in str(caught.value)
    assert not secret or secret not in str(caught.value)
    assert all(device.on.values())


def test_a_password_is_not_said_to_whoever_did_not_ask_for_it() -> None:
    device = LaterShelly()
    with at(device, 0, "sesame") as outlet:
        outlet.turn(False)
    assert not device.on[0]
    assert not any("sesame" in request for request in device.requests)


@pytest.mark.parametrize("kind", KINDS)
def test_what_takes_the_order_and_stays_on_is_not_off(kind: type[Played]) -> None:
    device = kind()
    device.obeys = False
    with at(device, device.first) as outlet, pytest.raises(PowerError, match="accepted the command to switch off"):
        switch_outlet(outlet, False, AT_ONCE)


@pytest.mark.parametrize("kind", KINDS)
def test_an_outlet_that_is_not_there_is_told(kind: type[Played]) -> None:
    with at(kind(), 9) as outlet, pytest.raises(PowerError, match="outlet 9"):
        outlet.is_on()


@pytest.mark.parametrize(
    ("reply", "said"),
    [
        ((200, {}, b"<html>\n<b>Login\x1b[2J</b>"), r"sent an unexpected response.*<html> <b>Login"),
        ((200, {}, b'["a", "list"]'), "sent an unexpected response"),
        ((200, {}, b'{"gen": "two"}'), "did not report its generation"),
        ((200, {}, b'{"gen": 2}'), "its response has no output"),
        ((200, {}, b"{}"), "its response has no ison"),
        ((503, {}, b"busy"), "HTTP status 503 when asked for its type: busy"),
        ((302, {"Location": "http://127.0.0.1:1/"}, b""), "HTTP status 302"),
        ((401, {}, b""), "requires a password"),
    ],
)
def test_what_is_no_shelly_is_told(reply: Reply, said: str) -> None:
    with answering(lambda _target: reply) as outlet, pytest.raises(PowerError, match=said) as caught:
        outlet.is_on()
    assert str(caught.value).isprintable()


def test_what_is_no_tasmota_is_told() -> None:
    reply: Reply = (200, {}, b'{"POWER1": "Auto"}')
    with (
        answering(lambda _target: reply, PlugKind.TASMOTA, 1) as outlet,
        pytest.raises(PowerError, match="its response: POWER1 = Auto"),
    ):
        outlet.is_on()


@pytest.mark.parametrize("kind", [Shelly, Tasmota])
def test_one_that_says_nothing_is_not_waited_for(kind: type[Shelly | Tasmota]) -> None:
    with listening() as port:
        outlet = kind(plug(PlugKind.SHELLY, port, 1), HttpDevice("127.0.0.1", port, longest_s=SOON_S))
        with pytest.raises(PowerError, match=r"did not respond within 0\.3 s"):
            outlet.is_on()


def test_one_that_drips_is_not_waited_for() -> None:
    """Every byte comes in time, and the whole would take minutes."""
    with listening(b"HTTP/1.1 200 OK\r\nX-Padding: " + b"x" * 10_000) as port:
        device = HttpDevice("127.0.0.1", port, longest_s=SOON_S)
        with pytest.raises(PowerError, match=r"did not respond within 0\.3 s"):
            device.get_json("/shelly", "for its type")


def test_one_that_is_gone_is_told() -> None:
    device = LaterShelly()
    with at(device, 0) as outlet:
        assert outlet.is_on()
    with pytest.raises(PowerError, match=r"127\.0\.0\.1 port \d+ was unreachable when asked to switch outlet 0 off"):
        outlet.turn(False)


def test_one_that_hangs_up_is_told() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        device = HttpDevice("127.0.0.1", server.getsockname()[1])
        server.close()
        with pytest.raises(PowerError, match="Connection refused"):
            device.get_json("/shelly", "for its type")


def test_a_digest_is_that_of_the_standard() -> None:
    """RFC 7616 section 3.9.1."""
    challenge = (
        'Digest realm="http-auth@example.org", qop="auth, auth-int", algorithm=SHA-256, '
        'nonce="7ypf/xlj9XXwfDPEoM4URrv/xwf94BcCAzFZH4GiTo0v", opaque="FQhe/qaU925kfnzjCev0ciny7QMkPqMAFRtzCUYo5tdS"'
    )
    own_nonce = "f2/wE4q74E6zIJEtWaHKaf5wv/H5QzzpXusqGemxURZJ"
    answer = build_digest_header(challenge, "Mufasa", "Circle of Life", "/dir/index.html", own_nonce)
    assert 'response="753927fa0e85d155564e2e272a28d1802ca10daf4496794697cf8db5856cb6c1"' in answer
    assert 'opaque="FQhe/qaU925kfnzjCev0ciny7QMkPqMAFRtzCUYo5tdS"' in answer


@pytest.mark.parametrize(
    ("challenge", "said"),
    [
        ('Digest realm="r", nonce="n", qop="auth"', "algorithm MD5"),
        ('Digest realm="r", nonce="n", qop="auth-int", algorithm=SHA-256', "quality of protection"),
        ("Negotiate", "scheme Negotiate"),
        ("Digest nonsense", ""),
    ],
)
def test_a_challenge_of_another_kind_is_told(challenge: str, said: str) -> None:
    with served(lambda _target, _headers: (401, {"WWW-Authenticate": challenge}, b"")) as port:
        device = HttpDevice("127.0.0.1", port, "admin", "sesame")
        with pytest.raises(PowerError, match=f"unsupported authentication.*{said}"):
            device.get_json("/", "something")


# ── programs ────────────────────────────────────────────────────────────────────────────────────────────────────────


def fencing(place: Path, *secrets: str) -> FenceOutlet:
    program = fence_agent(place)
    return FenceOutlet(
        FenceAgent(str(program), (("ip", "192.0.2.1"), ("plug", "3")), "secret"), "\n".join(secrets or ["password=sesame"])
    )


def test_a_fence_agent_is_told_on_its_input(tmp_path: Path) -> None:
    outlet = fencing(tmp_path)
    assert str(outlet) == "fence_played 192.0.2.1, outlet 3"
    assert outlet.is_on()
    assert switch_outlet(outlet, False, AT_ONCE)
    assert (tmp_path / "3").read_text() == "off"
    assert not outlet.is_on()
    assert switch_outlet(outlet, True, AT_ONCE)
    first = (tmp_path / "told").read_text().splitlines()[0]
    assert first == "[('action', 'status'), ('ip', '192.0.2.1'), ('password', 'sesame'), ('plug', '3')]"


def test_a_fence_agent_that_fails_is_told_and_its_password_is_not(tmp_path: Path) -> None:
    outlet = fencing(tmp_path, "password=opensaysme", "")
    with pytest.raises(PowerError, match="failed to run off, with exit code 1: Unable to connect") as caught:
        outlet.turn(False)
    assert "opensaysme" not in str(caught.value)
    with pytest.raises(PowerError, match="failed to run status, with exit code 1"):
        outlet.is_on()


@pytest.mark.parametrize("line", ["geheim42", "geheim 42 = 42", "=geheim42", "pass word=geheim42"])
def test_a_line_that_is_no_option_reaches_no_fence_agent(tmp_path: Path, line: str) -> None:
    """The agent would print it."""
    with pytest.raises(PowerError, match="power/secret in the cluster's secrets, line 3: expected name=value") as caught:
        fencing(tmp_path, "# of the rack", "username=admin", line)
    assert "geheim" not in str(caught.value)
    assert not (tmp_path / "told").exists()


@pytest.mark.parametrize(
    "line", ["geheim42=x", "passwd=geheim42", 'passwd="geheim42"', f"passwd={'x' * 150}geheim42{'x' * 150}"]
)
def test_an_option_that_the_fence_agent_refuses_is_not_shown(tmp_path: Path, line: str) -> None:
    outlet = fencing(tmp_path, line)
    with pytest.raises(PowerError, match="Ignoring unknown option '…'; Unable to connect") as caught:
        outlet.turn(False)
    assert "geheim" not in str(caught.value)
    assert "xx" not in str(caught.value)


def test_blanks_around_an_option_are_not_part_of_it(tmp_path: Path) -> None:
    assert fencing(tmp_path, "  username = admin", "", "password\xa0= sesame  ").is_on()


@pytest.mark.parametrize("kind", [PlugKind.SHELLY, PlugKind.TASMOTA])
def test_a_device_that_repeats_the_request_shows_no_password(kind: PlugKind) -> None:
    """As Tasmota does for a page that it does not have."""
    password = "sesame & Co"

    def answer(target: str, headers: Mapping[str, str]) -> Reply:
        if not headers.get("Authorization") and kind is PlugKind.SHELLY:
            return 401, {"WWW-Authenticate": 'Basic realm="plug"'}, b""
        return 404, {}, f"no {target}, {headers.get('Authorization')}, password: {password}".encode()

    with served(answer) as port:
        outlet = create_outlet(plug(kind, port, 1), password)
        with pytest.raises(PowerError, match="HTTP status 404") as caught:
            outlet.is_on()
    assert "password: …" in str(caught.value)
    for form in ("sesame", b64encode(f"admin:{password}".encode()).decode()):
        assert form not in str(caught.value)


def test_a_fence_agent_whose_outlet_sticks(tmp_path: Path) -> None:
    (tmp_path / "sticks").touch()
    with pytest.raises(PowerError, match="accepted the command to switch off"):
        switch_outlet(fencing(tmp_path), False, AT_ONCE)


def test_a_fence_agent_that_is_not_installed() -> None:
    with pytest.raises(PowerError, match="fence_nobody_has cannot be started on this machine: No such file"):
        FenceOutlet(FenceAgent("fence_nobody_has")).is_on()


def commands(place: Path) -> Commands:
    state = place / "state"
    state.write_text("On\n")
    off, on = (("sh", "-c", f"echo {word} >{state}") for word in ("off", "on"))
    return Commands(off, on, ("cat", str(state)))


def test_commands_switch_and_tell(tmp_path: Path) -> None:
    outlet = create_outlet(commands(tmp_path))
    assert outlet.is_on()
    assert switch_outlet(outlet, False, AT_ONCE)
    assert (tmp_path / "state").read_text() == "off\n"
    assert switch_outlet(outlet, True, AT_ONCE)


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("echo", "perhaps"), "must print on or off, and nothing else; it printed perhaps"),
        (("true",), "it printed nothing"),
        (("sh", "-c", "echo the hub is gone >&2; exit 3"), "failed with exit code 3: the hub is gone"),
        (("false",), "failed with exit code 1: no message"),
        (("sh", "-c", "echo asked; (echo; echo no plug; echo use -h) >&2; exit 1"), "exit code 1: no plug; use -h"),
        (("no-such-program",), "no-such-program cannot be started on this machine: No such file or directory"),
    ],
)
def test_a_command_that_does_not_say_how_it_is(words: tuple[str, ...], said: str) -> None:
    with pytest.raises(PowerError, match=said):
        CommandOutlet(Commands(words, words, words)).is_on()


@pytest.mark.timed
def test_a_program_that_hangs_is_ended_with_all_that_it_started(tmp_path: Path) -> None:
    line = f"sleep 600 & echo $! >{tmp_path}/pid; wait"
    words = ("sh", "-c", line)
    began = time.monotonic()
    with pytest.raises(PowerError, match="timed out running off after 3 s"):  # the shell has to start its child before that
        CommandOutlet(Commands(words, words, words), longest_s=3.0).turn(False)
    assert time.monotonic() - began < 60.0
    pid = int((tmp_path / "pid").read_text())
    until(lambda: not is_running(pid), "what it started has ended, too")


def is_running(pid: int) -> bool:
    try:
        os.kill(pid, 0)
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except (ProcessLookupError, FileNotFoundError):
        return False


def test_the_request_with_the_password_has_the_referer_too() -> None:
    def answer(_target: str, headers: Mapping[str, str]) -> Reply:
        if "Authorization" not in headers:
            return 401, {"WWW-Authenticate": "Basic"}, b""
        return 200, {}, f'{{"referer": "{headers.get("Referer")}"}}'.encode()

    with served(answer) as port:
        device = HttpDevice("127.0.0.1", port, "admin", "sesame")
        assert device.get_json("/cm", "for its state", as_own_page=True) == {"referer": "http://127.0.0.1/"}
