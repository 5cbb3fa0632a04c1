"""The switch of a lab without namespaces: a program that forwards all datagrams between the agents.

    python -m picluster.lab.relay 40000 40001 40002 40003

It listens on the first port of 127.0.0.1; the others are those of the Pis. A frame begins with a port
(`picluster.failover.system.relay_udp`): the relay reads the receiver's, replaces it by the sender's, and forwards the frame,
or drops it because of a partition or a loss. These two only affect frames between Pis; those of the dashboard always pass.

It reads orders as lines from its standard input, and answers each with a line once it has taken effect. When the input ends,
the relay ends.

    part 40001       drop all frames between these Pis and all others; without a port, drop none
    lose 20          so many percent of all frames between Pis are lost
"""

from __future__ import annotations

import random
import selectors
import socket
import sys
from collections.abc import Collection, Sequence
from dataclasses import dataclass

from picluster.failover.system.relay_udp import HOST, LONGEST_FRAME, PORT

RECEIVE_BUFFER_BYTES = 1024 * 1024
"""Enough for a burst of ten Pis, so that frames are only lost on purpose."""


@dataclass(slots=True)
class RelayRules:
    """The rules that decide which frames the relay forwards."""

    pis: Collection[int]
    """The ports of all Pis."""
    apart: Collection[int] = ()
    """The Pis on the far side of a partition."""
    loss_percent: int = 0

    def should_forward(self, source: int, target: int, chance: random.Random) -> bool:
        """Return whether a frame between two ports is forwarded, and not dropped by the partition or by random loss. It
        always is if the port `source` or `target` does not belong to a Pi."""
        if source not in self.pis or target not in self.pis:
            return True
        if (source in self.apart) != (target in self.apart):
            return False
        return chance.random() * 100 >= self.loss_percent

    def apply_order(self, order: str) -> None:
        """Change the rules by one line of input: `part PORT…` sets the partition, and `lose PERCENT` sets the loss."""
        verb, *numbers = order.split()
        if verb == "part":
            self.apart = frozenset(map(int, numbers))
        else:
            self.loss_percent = int(numbers[0])


def forward_frames(relay_socket: socket.socket, rules: RelayRules, chance: random.Random) -> None:
    """Forward all waiting frames that the rules allow, each with its sender's port in place of the receiver's."""
    while True:
        try:
            frame, (_, source) = relay_socket.recvfrom(LONGEST_FRAME + 1)
        except BlockingIOError:
            return
        except ConnectionError:
            continue  # some systems report here that the port of an earlier frame was closed
        if len(frame) < PORT.size:
            continue
        target: int = PORT.unpack_from(frame)[0]
        if rules.should_forward(source, target, chance):
            send_or_drop(relay_socket, PORT.pack(source) + frame[PORT.size :], target)


def send_or_drop(relay_socket: socket.socket, frame: bytes, target_port: int) -> None:
    try:
        relay_socket.sendto(frame, (HOST, target_port))
    except OSError:
        return  # the port is closed, or its queue is full


def main(arguments: Sequence[str]) -> None:
    """Forward frames and apply the orders on standard input until it ends. The arguments are the relay's port and the
    Pis'."""
    port, *pi_ports = map(int, arguments)
    rules = RelayRules(frozenset(pi_ports))
    chance = random.Random()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as relay_socket, selectors.DefaultSelector() as selector:
        relay_socket.setblocking(False)
        relay_socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
        relay_socket.bind((HOST, port))
        selector.register(relay_socket, selectors.EVENT_READ)
        # Unbuffered: a line in a buffer of this process would not wake the selector.
        with open(sys.stdin.fileno(), "rb", buffering=0, closefd=False) as orders:
            selector.register(orders, selectors.EVENT_READ)
            print("ready", flush=True)
            while True:
                readable = {key.fileobj for key, _ in selector.select()}
                if relay_socket in readable:
                    forward_frames(relay_socket, rules, chance)
                if orders in readable:
                    line = orders.readline()
                    if not line:
                        return
                    rules.apply_order(line.decode("ascii"))
                    print("done", flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])
