"""Reaches into QEMU from outside: physical addresses by its qtest protocol, and the processor by its gdb stub.

Addresses and bits are those of the data sheet "BCM2835 ARM Peripherals", at the base address of a Pi 3.
"""

import re
import socket
import threading

from tests.patience import until

GPIO = 0x3F200000
GPSET0, GPCLR0, GPLEV0, GPEDS0 = 0x1C, 0x28, 0x34, 0x40
OUTPUT = 0b001
SYSTEM_TIMER = 0x3F003004
GPIO_INTERRUPT = "/machine/soc/peripherals/ic gpu-irq 49"
PROGRAM_COUNTER = 32
ANSWER_S = 300.0


def connect(path):
    link = socket.socket(socket.AF_UNIX)
    until(lambda: link.connect_ex(str(path)) == 0, f"QEMU listens at {path}", ANSWER_S)
    link.settimeout(ANSWER_S)
    return link


class Registers:
    """Thread-safe. Raises OSError once QEMU has ended."""

    def __init__(self, path):
        with connect(path) as link:
            self._stream = link.makefile("rwb", buffering=0)
        self._lock = threading.Lock()

    def ask(self, command):
        with self._lock:
            self._stream.write(f"{command}\n".encode())
            answer = b""
            while not answer.endswith(b"\n") and (piece := self._stream.read(4096)):
                answer += piece
        if not answer.startswith(b"OK"):
            raise OSError(f"QEMU answers {command} with {answer}")
        return answer[2:].strip().decode()

    def read(self, address, size=4):
        return int.from_bytes(bytes.fromhex(self.ask(f"read {address:#x} {size}")[2:]), "little")

    def write(self, address, word):
        self.ask(f"writel {address:#x} {word:#x}")

    def now_s(self):
        """The board's own time, which falls behind while it is busy."""
        return self.read(SYSTEM_TIMER, 8) / 1e6

    def read_outputs(self):
        """The level of each pin whose function is "output"."""
        block = self.read(GPIO, GPLEV0 + 8)
        functions = {pin: block >> 32 * (pin // 10) + 3 * (pin % 10) & 0b111 for pin in range(54)}
        return {pin: bool(block >> 8 * GPLEV0 + pin & 1) for pin, function in functions.items() if function == OUTPUT}

    def close(self):
        self._stream.close()


def raise_edge(registers, debugger_path, mapped_at, pin, level):
    """Change the level of an input, and let the kernel's interrupt handler see the edge.

    QEMU's GPIO controller detects no edges. So this raises its interrupt, stops the processor where the driver reads the
    event register, which it has mapped at `mapped_at`, and carries that instruction out with the pin's bit as the result.
    """
    watchpoint = f"3,{mapped_at + GPEDS0:x},4"
    with connect(debugger_path) as link:

        def receive():
            packet = b""
            while not re.search(rb"#..$", packet):
                piece = link.recv(1)
                assert piece, "QEMU's debugger has hung up"
                packet += piece
            link.sendall(b"+")
            return packet[packet.index(b"$") + 1 : -3].decode()

        def ask(command):
            link.sendall(f"${command}#{sum(command.encode()) & 0xFF:02x}".encode())
            return receive()

        def set_register(number, value):
            assert ask(f"P{number:x}={value.to_bytes(8, 'little').hex()}") == "OK"

        receive()  # the board has stopped
        ask("qXfer:features:read:target.xml:0,100")  # without this, QEMU refuses to access single registers
        assert ask(f"Z{watchpoint}") == "OK"
        registers.write(GPIO + (GPSET0 if level else GPCLR0), 1 << pin)
        registers.ask(f"set_irq_in {GPIO_INTERRUPT} 1")
        core = re.search("thread:([^;]+)", ask("c"))[1]
        registers.ask(f"set_irq_in {GPIO_INTERRUPT} 0")
        ask(f"Hg{core}")
        address = int.from_bytes(bytes.fromhex(ask(f"p{PROGRAM_COUNTER:x}")), "little")
        load = int.from_bytes(bytes.fromhex(ask(f"m{address:x},4")), "little")
        set_register(load & 0b11111, 1 << pin)  # the lowest bits of LDR name its destination
        set_register(PROGRAM_COUNTER, address + 4)
        ask(f"z{watchpoint}")
        ask("D")
