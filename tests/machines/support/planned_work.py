"""Planned work under a DNS server that runs on all Pis, has a site, and takes 10 s to start, as Pi-hole does."""

import time
from collections.abc import Iterator
from dataclasses import dataclass

from tests.machines.support.dns_client import DNS, Asker
from tests.machines.support.fresh import FreshStage, new, put_cards_in
from tests.machines.support.package_updates import ADD_SOURCE, publish
from tests.machines.support.versions import newer

START_S, COMMAND_S = 10, 400.0
INVENTORY = f"""
[addresses.dns]
address = "{DNS}"

[services.names]
unit = "names.service"
packages = ["dnsmasq-base"]
address = "dns"
run = "everywhere"
ports = ["53", "53/udp", "8053"]
check = {{ dns = "dns.lan" }}
watch_s = 0
files = {{ "/etc/systemd/system/names.service" = "names/unit", "/usr/local/bin/names" = "names/run" }}

[sites]
address = "web"

[sites."names.home"]
service = "names"
port = 8053
"""
UNIT = "[Service]\nExecStart=/bin/sh /usr/local/bin/names\n[Install]\nWantedBy=multi-user.target\n"
PROGRAM = f"""\
python3 -m http.server --directory /usr/share/common-licenses 8053 2>/dev/null &
exec /usr/sbin/dnsmasq --keep-in-foreground --conf-file=/dev/null --no-resolv --bind-dynamic --host-record=dns.lan,{DNS}
"""


@dataclass(frozen=True)
class Cost:
    work: str
    took_s: float
    asked: int
    lost: int
    longest_ms: float
    """Between two answers."""
    restarted: int
    """On so many Pis the program has a new process."""


def install(stage: FreshStage, start_s: int = START_S) -> None:
    new(stage)
    put_cards_in(stage, *stage.names)
    with (stage.desk / "home.toml").open("a") as inventory:
        inventory.write(INVENTORY)
    (stage.desk / "names").mkdir()
    (stage.desk / "names/unit").write_text(UNIT)
    (stage.desk / "names/run").write_text(f"sleep {start_s}\n{PROGRAM}")
    stage.picluster("up", "--yes", most_s=COMMAND_S)
    stage.settled("names")


def costs(stage: FreshStage) -> Iterator[Cost]:
    """Of one kind of work after the other. The first is a move of the address alone, for comparison."""
    with Asker(stage.world.controller).asking() as asker:
        stage.until(lambda: asker.answered, "an answer")
        for words in _commands(stage):
            runs, began_s = _runs(stage), time.monotonic()
            with stage.begun(*words) as process:
                assert stage.ended(process, COMMAND_S) == 0, f"{words}: {process.stdout.read()}"
            ended_s = time.monotonic()
            stage.until(lambda ended_s=ended_s: asker.answered[-1] > ended_s + 1, f"answers after {words}")
            work = " ".join(words[:2] if words[0] in ("services", "reboot") else words[:1])
            asked, lost = asker.count(began_s, ended_s)
            yield Cost(work, ended_s - began_s, asked, lost, asker.longest_ms(began_s), len(_runs(stage) - runs))


def _commands(stage):
    other = next(name for name in stage.names if f" {DNS}/" not in stage.pi(name).run("ip", "-o", "-4", "address"))
    yield "move", "dns", "--to", other
    yield "services", "restart", "names"
    with (stage.desk / "names/run").open("a") as program:
        program.write("# changed\n")
    yield "up", "--yes"
    yield "reboot", "--rolling", "--yes"
    publish(stage.world, 1, "dnsmasq-base")
    for name in stage.names:
        stage.pi(name).run("sh", "-c", ADD_SOURCE)
    yield "system-update", "--yes"
    newer(stage, "newer")
    yield "upgrade", "--yes"


def _runs(stage):
    show = ("systemctl", "show", "--value", "--property=InvocationID", "names.service")
    return {stage.pi(name).run(*show) for name in stage.names}
