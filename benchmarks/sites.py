"""What the reverse proxy costs beside HAProxy set up by hand: `make bench-sites`.

    by hand      the shortest configuration that spreads requests over three servers and checks them
    picluster    what `[sites]` of an inventory becomes

Both stand before the same three servers, in turn, in a network of their own; wrk sends requests with 16 connections. Then
picluster's is reloaded, and told to send no more to one of the servers, while requests go on. The goals are 0.95 times the
requests a second by hand, and none lost.

It needs root, haproxy and wrk.
"""

from __future__ import annotations

import argparse
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from picluster.core.system.network.http_server import listen
from picluster.inventory import load
from picluster.sites.haproxy import CERTIFICATES, CONFIGURATION, DOWNLOADS_DIRECTORY, OVERVIEW, SOCKET, STATE
from picluster.sites.readiness import LEAVING, READY
from picluster.sites.system.haproxy_responder import serve

GOAL = 0.95
RELOADS = 5
EVENT_S = 5
START_S = 10.0
ISOLATED = "PICLUSTER_BENCH_ISOLATED"
NODES = {"pi1": "127.0.0.11", "pi2": "127.0.0.12", "pi3": "127.0.0.13"}
PORT = 8000
AGENT_PORT = 7656
INVENTORY = f"""\
[cluster]
name = "home"
[addresses.web]
address = "192.0.2.1"
[services.pages]
unit = "pages.service"
run = "everywhere"
[sites."pages.home"]
service = "pages"
port = {PORT}
""" + "".join(f'[nodes.{name}]\naddress = "{address}"\n' for name, address in NODES.items())
SERVERS = "".join(f"    server {name} {address}:{PORT}\n" for name, address in NODES.items())
LIMITS = "    timeout connect 500ms\n    timeout client 30s\n    timeout server 30s\n"
BY_HAND = f"""\
defaults
    mode http
{LIMITS}    option redispatch 1
    retries 3
frontend door
    bind 127.0.0.1:81
    default_backend pis
backend pis
    default-server check inter 1s
{SERVERS}"""
BACKENDS = f"""\
defaults
    mode http
{LIMITS}frontend pages
{"".join(f"    bind {address}:{PORT}{chr(10)}" for address in NODES.values())}\
    http-request return status 200 content-type text/plain string "hello"
"""
LOAD = ("wrk", "--threads=1", "--connections=16", "--header=Host: pages.home")
URLS = {"by hand": "http://127.0.0.1:81/", "picluster": "http://127.0.0.1:80/"}


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="make bench-sites", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=35, metavar="N", help="default: 35")
    parser.add_argument("--seconds", type=int, default=1, metavar="S", help="of each round (default: 1)")
    arguments = parser.parse_args()
    if ISOLATED not in os.environ:
        alone = ["unshare", "--net", "--", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
        command = [*alone, sys.executable, "-m", "benchmarks.sites", *sys.argv[1:]]
        return subprocess.run(command, env={**os.environ, ISOLATED: "1"}, check=False).returncode
    with tempfile.TemporaryDirectory(prefix="picluster-sites-") as directory:
        return measure(Path(directory), arguments.rounds, arguments.seconds)


def measure(place: Path, rounds: int, round_s: int) -> int:
    place.chmod(0o755)
    files = {"servers": BACKENDS, "by hand": BY_HAND, "picluster": ours(place)}
    for name, text in files.items():
        (place / name).write_text(text, encoding="utf-8")
    words = {"pi1": READY}
    rates: dict[str, list[float]] = {way: [] for way in URLS}
    with (
        running(place / "servers", f"http://{NODES['pi1']}:{PORT}/"),
        answering(words),
        running(place / "by hand", URLS["by hand"]),
        running(place / "picluster", URLS["picluster"]) as haproxy,
    ):
        for number in range(rounds):
            for way in sorted(rates, reverse=bool(number % 2)):
                rates[way].append(loaded(URLS[way], round_s)[0])
        medians = {way: statistics.median(found) for way, found in rates.items()}
        for way, found in rates.items():
            each = " ".join(f"{rate:,.0f}" for rate in found)
            print(
                f"{way:<10} {medians[way]:,.0f} requests/s, {medians[way] / medians['by hand']:.2f} times by hand   {each}"
            )
        lost = {
            f"{RELOADS} reloads": during(lambda: reload_often(haproxy)),
            "a node that leaves": during(lambda: words.update(pi1=LEAVING)),
        }
    for event, count in lost.items():
        print(f"lost in {event}: {count}")
    return 0 if medians["picluster"] >= GOAL * medians["by hand"] and not any(lost.values()) else 1


def ours(place: Path) -> str:
    """The configuration of a node, with its files here."""
    reverse_proxy = load(INVENTORY, "home.toml").services[-1]
    made = dict(reverse_proxy.made_files)
    (place / "sites").mkdir()
    for path, _ in reverse_proxy.secrets:
        (place / Path(path).name).write_text("for new devices\n", encoding="utf-8")
    (place / "sites.html").write_text(made[OVERVIEW], encoding="utf-8")
    text = made[CONFIGURATION].replace(f"{CERTIFICATES}/", f"{place}/sites/").replace(OVERVIEW, f"{place}/sites.html")
    return (
        text.replace(DOWNLOADS_DIRECTORY, str(place)).replace(SOCKET, f"{place}/admin.sock").replace(STATE, f"{place}/state")
    )


@contextmanager
def running(file: Path, url: str) -> Iterator[subprocess.Popen[bytes]]:
    """HAProxy with this configuration, from its first answer on."""
    with subprocess.Popen(["haproxy", "-Ws", "-f", str(file)], stderr=subprocess.DEVNULL) as process:
        try:
            wait_for(url)
            yield process
        finally:
            process.terminate()


def wait_for(url: str) -> None:
    """Raises OSError if nothing answers there in time."""
    request = urllib.request.Request(url, headers={"Host": "pages.home"})  # noqa: S310  an address of the loopback
    deadline_s = time.monotonic() + START_S
    while True:
        try:
            urllib.request.urlopen(request, timeout=START_S).close()  # noqa: S310  as above
        except OSError:
            if time.monotonic() > deadline_s:
                raise
            time.sleep(0.05)
        else:
            return


@contextmanager
def answering(words: dict[str, str]) -> Iterator[None]:
    """What each node tells HAProxy."""
    over = threading.Event()
    threads = []
    for name, address in NODES.items():
        arguments = (listen(AGENT_PORT, address), lambda _, name=name: words.get(name, READY), None, bytes, over.wait)
        threads.append(threading.Thread(target=serve, args=arguments))
        threads[-1].start()
    try:
        yield
    finally:
        over.set()
        for thread in threads:
            thread.join()


def loaded(url: str, time_s: int) -> tuple[float, int]:
    """Requests a second, and how many got no answer or a wrong one."""
    said = subprocess.run([*LOAD, f"--duration={time_s}s", url], capture_output=True, text=True, check=True).stdout
    rate = re.search(r"Requests/sec: +([\d.]+)", said)
    assert rate is not None, said
    errors = re.search(r"Socket errors: connect (\d+), read (\d+), write (\d+), timeout (\d+)", said)
    wrong = re.search(r"Non-2xx or 3xx responses: (\d+)", said)
    return float(rate[1]), sum(map(int, errors.groups() if errors else ())) + (int(wrong[1]) if wrong else 0)


def during(event: Callable[[], object]) -> int:
    """How many requests are lost while this happens in their midst."""
    thread = threading.Timer(1.0, event)
    thread.start()
    lost = loaded(URLS["picluster"], EVENT_S)[1]
    thread.join()
    return lost


def reload_often(haproxy: subprocess.Popen[bytes]) -> None:
    for _ in range(RELOADS):
        haproxy.send_signal(signal.SIGUSR2)
        time.sleep(0.5)


if __name__ == "__main__":
    sys.exit(main())
