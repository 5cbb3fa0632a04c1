"""Clients that speak from any network of a lab: that of a device in the house, of a Pi, or of a container."""

import ctypes
import os
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from picluster.lab.booted.machine import Machine

CLONE_NEWNET = 0x40000000
ANSWER_S = 1.5
QUESTION = bytes.fromhex("0001 0100 0001 0000 0000 0000") + b"\3nas\3lan\0\0\1\0\1"
"""The probe image's UDP server is dnsmasq."""


def find_house(stage):
    with stage.world.controller.enter():
        return f"/proc/self/fd/{os.open('/proc/thread-self/ns/net', os.O_RDONLY)}"


def find_network(pi: Machine, pid=1):
    return f"/proc/{pi.find_init_pid()}/root/proc/{pid}/ns/net"


def open_socket(network, address, kind=socket.SOCK_STREAM):
    def enter_and_open():
        with open(network) as file:  # noqa: PTH123
            assert ctypes.CDLL(None).setns(file.fileno(), CLONE_NEWNET) == 0
        return socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)

    with ThreadPoolExecutor(1) as thread:
        link = thread.submit(enter_and_open).result()
    link.settimeout(ANSWER_S)
    return link


def fetch_status(network, address, port, host="any"):
    """Returns 0 without an answer."""
    with open_socket(network, address) as link, suppress(OSError):
        link.connect((address, port))
        return finish_request(link, host)
    return 0


def finish_request(link, host="any"):
    link.sendall(f"GET /say HTTP/1.0\r\nHost: {host}\r\n\r\n".encode())
    return int(link.recv(12)[9:] or 0)


def gets_page(network, address, port, host="any"):
    return fetch_status(network, address, port, host) == 200


def gets_datagram(network, address, port):
    with open_socket(network, address, socket.SOCK_DGRAM) as link, suppress(OSError):
        link.sendto(QUESTION, (address, port))  # Docker answers a container from another address
        return bool(link.recv(512))
    return False


def is_broadcast_heard(sender, receiver, port):
    with open_socket(sender, "", socket.SOCK_DGRAM) as mouth, open_socket(receiver, "", socket.SOCK_DGRAM) as ear:
        ear.bind(("", port))
        mouth.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        mouth.sendto(b"who is there?", ("10.77.0.255", port))
        with suppress(OSError):
            return bool(ear.recv(512))
    return False


class SteadySender:
    """A device that sends from one port all the time, as WireGuard and syslog do."""

    def __init__(self, network, address, port):
        self._link = open_socket(network, address, socket.SOCK_DGRAM)
        self._link.settimeout(0.05)
        self._place = address, port
        self._answered = threading.Event()
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._send, daemon=True)
        self._thread.start()

    def _send(self):
        while not self._ended.is_set():
            with suppress(OSError):
                self._link.sendto(QUESTION, self._place)
                if self._link.recvfrom(512)[1] == self._place:
                    self._answered.set()
            time.sleep(0.05)

    def is_answered(self):
        self._answered.clear()
        return self._answered.wait(ANSWER_S)

    def close(self):
        self._ended.set()
        self._thread.join()
        self._link.close()
