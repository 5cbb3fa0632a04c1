"""Switches plugs and relays over HTTP. The requests, from the manufacturers' documentation:

    Shelly, first generation        /relay/0?turn=off              /relay/0                      {"ison": false, …}
    Shelly, all later ones          /rpc/Switch.Set?id=0&on=false  /rpc/Switch.GetStatus?id=0    {"output": false, …}
    Tasmota                         /cm?cmnd=Power1%20Off          /cm?cmnd=Power1               {"POWER1": "OFF"}

Each can be switched off for some seconds, with its own timer:

    Shelly                          timer=5 or toggle_after=5 in the request
    Tasmota                         Backlog Power1 Off; Delay 50; Power1 On

(shelly-api-docs.shelly.cloud, gen1 and gen2; tasmota.github.io/docs/Commands.) A Shelly reports its generation at /shelly
without a password; the first one has no `gen`. Tasmota omits the number if there is one relay (`SetOption26`), and ignores a
relay that it does not have. Since version 15.5 it only answers requests from its own pages, whose header `Referer` has its
address or name, unless its SetOption128 is 1 (HttpCheckPriviledgedAccess in its xdrv_01_9_webserver.ino).
"""

from __future__ import annotations

from typing import Any
from urllib.parse import quote, urlencode

from picluster.core.model.power import Plug
from picluster.errors import PowerError
from picluster.power.system.http_client import HttpDevice, SilentError

FIRST_GENERATION = 1
LONGEST_EXCERPT = 120
WARNING = "WARNING"
"""The key with which Tasmota reports a missing password, with status 200."""
STATES = {"on": True, "1": True, "off": False, "0": False}


class Shelly:
    """One outlet of a Shelly. All methods raise PowerError."""

    def __init__(self, plug: Plug, device: HttpDevice) -> None:
        self.device = plug.device
        self._plug = plug
        self._ask = device.get_json
        self._generation: int | None = None

    def turn(self, on: bool) -> None:
        self._send_switch_request(on)

    def turn_off_for(self, seconds: int) -> None:
        """Switch the outlet off; the Shelly's own timer switches it on again after these seconds."""
        self._send_switch_request(False, f"&timer={seconds}" if self._is_first_generation() else f"&toggle_after={seconds}")

    def _send_switch_request(self, on: bool, extra_query: str = "") -> None:
        outlet = self._plug.outlet
        state = _format_on_off(on)
        relay_path = f"/relay/{outlet}?turn={state}"
        rpc_path = f"/rpc/Switch.Set?id={outlet}&on={str(on).lower()}"
        self._ask(
            (relay_path if self._is_first_generation() else rpc_path) + extra_query, f"to switch outlet {outlet} {state}"
        )

    def is_on(self) -> bool:
        """Ask the Shelly whether the outlet is on."""
        outlet = self._plug.outlet
        if self._is_first_generation():
            path = f"/relay/{outlet}"
            key = "ison"
        else:
            path = f"/rpc/Switch.GetStatus?id={outlet}"
            key = "output"
        purpose = f"for the state of outlet {outlet}"
        state = self._ask(path, purpose).get(key)
        if not isinstance(state, bool):
            raise PowerError(f"{self.device} did not report the state of outlet {outlet}: its response has no {key}")
        return state

    def _is_first_generation(self) -> bool:
        """Return whether this Shelly is of the first generation. The device is asked only once."""
        if self._generation is None:
            generation = self._ask("/shelly", "for its type").get("gen", FIRST_GENERATION)
            if not isinstance(generation, int):
                raise PowerError(f"{self.device} did not report its generation")
            self._generation = generation
        return self._generation == FIRST_GENERATION

    def __str__(self) -> str:
        return str(self._plug)


class Tasmota:
    """One relay of a device with Tasmota. Its password is part of the request's address, as Tasmota requires."""

    def __init__(self, plug: Plug, device: HttpDevice) -> None:
        self.device = plug.device
        self._plug = plug
        self._http = device

    def turn(self, on: bool) -> None:
        self._send_checked_command(
            f"{self._relay} {_format_on_off(on)}", f"to switch outlet {self._plug.outlet} {_format_on_off(on)}"
        )

    def turn_off_for(self, seconds: int) -> None:
        """Switch the relay off; the device itself switches it on again after these seconds.

        Tasmota does not report the results of several commands; `is_on` shows the state, and whether the password is right.
        """
        commands = f"Backlog {self._relay} off; Delay {seconds * 10}; {self._relay} on"
        self._send_command(commands, f"to switch outlet {self._plug.outlet} off for {seconds} s")

    def is_on(self) -> bool:
        """Ask the device whether the relay is on. Raises PowerError if it does not say."""
        purpose = f"for the state of outlet {self._plug.outlet}"
        answer = self._send_checked_command(self._relay, purpose)
        # A single relay may have no number; then it is the first one.
        names = [f"POWER{self._plug.outlet}", *(["POWER"] if self._plug.outlet == 1 else [])]
        state = next((str(answer[name]) for name in names if name in answer), "")
        if state.lower() not in STATES:
            raise PowerError(
                f"{self.device} did not report {purpose.removeprefix('for ')}; its response: {self._describe_answer(answer)}"
            )
        return STATES[state.lower()]

    @property
    def _relay(self) -> str:
        """Tasmota's name for this relay, such as `Power1`."""
        return f"Power{self._plug.outlet}"

    def _send_command(self, command: str, purpose: str) -> dict[str, Any]:
        """Send a command with the login, and return the JSON answer. `purpose` is for messages. Raises PowerError."""
        login = {"user": self._http.user, "password": self._http.password} if self._http.password else {}
        query = urlencode({**login, "cmnd": command}, quote_via=quote)
        try:
            return self._http.get_json(f"/cm?{query}", purpose, as_own_page=True)
        except SilentError as error:
            fix = "If it works in a browser, enter SetOption128 1 in its console to allow other clients"
            raise PowerError(f"{error}. {fix}") from error

    def _send_checked_command(self, command: str, purpose: str) -> dict[str, Any]:
        """Send a command and return the JSON answer. Raises PowerError if the answer warns of a missing or wrong
        password."""
        answer = self._send_command(command, purpose)
        if WARNING in answer:
            warning = self._http.redact_password(str(answer[WARNING]))[:LONGEST_EXCERPT]
            raise PowerError(f"{self._http.build_login_error(purpose)}; it says: {warning}")
        return answer

    def _describe_answer(self, answer: dict[str, Any]) -> str:
        """Return the device's answer as a short text for a message, without the password."""
        text = self._http.redact_password(", ".join(f"{name} = {value}" for name, value in answer.items()))
        return text[:LONGEST_EXCERPT] or "nothing"

    def __str__(self) -> str:
        return str(self._plug)


def _format_on_off(on: bool) -> str:
    return "on" if on else "off"
