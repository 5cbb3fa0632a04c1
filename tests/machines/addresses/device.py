"""A device that never changes a setting. It keeps asking, and notes when each of its uses has worked."""

import http.client
import socket
import subprocess
import threading
import time
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import pairwise

from tests.docker_home.files import OLD_ADDRESS
from tests.machines.addresses.router import PUBLIC, VISITOR, forward_port
from tests.machines.support.dns_client import is_answer, question

ADDRESS = "10.77.0.50"
GUEST = "10.77.0.51"
MQTT_CONNECT = b"\x10\x0c\0\x04MQTT\x04\x02\0\x3c\0\0"
MQTT_ACCEPTED = b"\x20\x02\0\0"
MQTT_DISCONNECT = b"\xe0\0"
RESTART_S = 1.0
"""A server that is silent for so long does not run. It may answer just before and just after such a gap."""
PAUSE_S = 0.2
DNS_USES = ("DNS", "DNS of a guest")


def resolve(name, server=OLD_ADDRESS):
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(0.3)
        client.connect((server, 53))
        client.send(question(name))
        answer = client.recv(512)
    if not is_answer(answer):
        raise ConnectionError(name)
    return socket.inet_ntoa(answer[-4:])


def resolve_anew():
    """A guest has forgotten where the address was."""
    subprocess.run(["ip", "neighbour", "flush", "all"], check=True)
    return resolve("notes.home")


def is_seen(address, port, client):
    """Tell whether the app answers, and knows who asks."""
    with closing(http.client.HTTPConnection(address, port, timeout=1)) as connection:
        connection.request("GET", "/cgi-bin/client", headers={"Host": "notes.home"})
        return client in connection.getresponse().read().decode().split()


def is_broker_there():
    with socket.create_connection((OLD_ADDRESS, 1883), 1) as connection:
        connection.sendall(MQTT_CONNECT)
        answer = connection.recv(4)
        connection.sendall(MQTT_DISCONNECT)
        return answer == MQTT_ACCEPTED


class Device(ExitStack):
    def __init__(self, stage):
        super().__init__()
        self._stage = stage
        self._over = threading.Event()
        self._worked_s = {}
        self.network = self._plug("device", ADDRESS)
        self._watch("DNS", self.network, lambda: resolve("notes.home"))
        self._watch("DNS of a guest", self._plug("guest", GUEST), resolve_anew)
        self._watch("bookmark by name", self.network, lambda: is_seen(resolve("notes.home"), 80, ADDRESS))
        self._watch("bookmark by address", self.network, lambda: is_seen(OLD_ADDRESS, 8080, ADDRESS))
        self._watch("MQTT", self.network, is_broker_there)
        self._watch("port forwarding", forward_port(80, OLD_ADDRESS), lambda: is_seen(PUBLIC, 80, VISITOR))
        self._uses = list(self._worked_s)
        self.callback(self._over.set)

    def _plug(self, port, address):
        mac = f"02:00:00:00:00:{address.rpartition('.')[2]}"
        return self._stage.world._connect_new_namespace(port, mac, [f"{address}/24"])

    def _watch(self, use, network, works):
        worked_s = self._worked_s[use] = []

        def keep_asking():
            with network.enter():
                while not self._over.wait(PAUSE_S):
                    with suppress(OSError, http.client.HTTPException):
                        if works():
                            worked_s.append(time.monotonic())

        threading.Thread(target=keep_asking, daemon=True).start()

    def watch_dns_server(self, address):
        """Also ask the DNS server at its own address, which tells when it restarts."""
        self._watch("server", self.network, lambda: resolve("notes.home", address))

    def await_all(self, most_s):
        since_s = time.monotonic()
        while broken := [use for use in self._uses if max(self._worked_s[use][-1:], default=0) < since_s]:
            assert time.monotonic() < since_s + most_s, f"these do not work: {broken}"
            self._stage.world.handle_shutdowns()
            time.sleep(PAUSE_S)

    def _list_gaps(self, use, since_s):
        return list(pairwise([since_s, *(moment_s for moment_s in self._worked_s[use] if moment_s > since_s)]))

    def _measure_added_outage_s(self, since_s):
        """Return the longest time for which the DNS server has answered at its own address, but not at the old one."""
        spans = [
            [moment_s for moment_s in self._worked_s.get("server", ()) if begin_s < moment_s < end_s]
            for use in DNS_USES
            for begin_s, end_s in self._list_gaps(use, since_s)
        ]
        steps = ([later - earlier for earlier, later in pairwise(span)] for span in spans)
        return max((sum(step_s for step_s in span if step_s < RESTART_S) for span in steps), default=0.0)

    @contextmanager
    def living_through(self, event, *, added_s, most_s=180.0):
        since_s = time.monotonic()
        yield
        self.await_all(most_s)
        outages = {use: max(end - begin for begin, end in self._list_gaps(use, since_s)) for use in self._uses}
        added_outage_s = self._measure_added_outage_s(since_s)
        figures = ", ".join(f"{use} {outage_s:.1f} s" for use, outage_s in outages.items())
        print(f"== {event}: longest outages: {figures}; DNS beyond its server's own: {added_outage_s:.1f} s", flush=True)
        assert added_outage_s <= added_s, f"{event}: DNS was down for {added_outage_s:.1f} s while its server ran"
