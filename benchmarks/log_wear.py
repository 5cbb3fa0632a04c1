"""What the logs of ten containers write to a card: `sudo unshare --mount .venv/bin/python -m benchmarks.log_wear`.

Real containers log through conmon to an ext4 with a journal and barriers, which has nothing else. Each row has its own card.
"""

from __future__ import annotations

import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from benchmarks.apps.counters import count_flushes, read_written_bytes
from benchmarks.apps.write_back import EXPIRY_S
from picluster.core.measures import DAY_S
from picluster.lab.booted.card_storage import CardStorage
from tests.podman import own_podman

CONTAINERS = 10
LINE = "x" * 100
PAUSES_S = (60, 5, 1)
WINDOW_S = 180


def rest(cards: list[CardStorage], seconds: int) -> None:
    """Write changed files back as often as a Pi's kernel does, whatever this machine's does."""
    began_s = time.monotonic()
    for elapsed_s in range(EXPIRY_S, seconds + 1, EXPIRY_S):
        time.sleep(max(0.0, began_s + elapsed_s - time.monotonic()))
        subprocess.run(["sync", "--file-system", *(card.home for card in cards)], check=True)


def main() -> None:
    with ExitStack() as stack:
        place = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        unused, *cards = (CardStorage(place / f"card-{name}", None) for name in ("unused", *PAUSES_S))
        stack.callback(subprocess.check_call, ["umount", "--lazy", *(str(card.home) for card in (unused, *cards))])
        podman = stack.enter_context(own_podman(place))
        image = podman.image()
        for pause_s, card in zip(PAUSES_S, cards, strict=True):
            for number in range(CONTAINERS):
                # They take turns, since lines at one moment would share a commit of the journal.
                loop = (
                    f"/busybox sleep {pause_s * number // CONTAINERS}; while echo {LINE}; do /busybox sleep {pause_s}; done"
                )
                log = ("--log-driver=k8s-file", f"--log-opt=path={card.home}/{number}.log")
                podman.run(
                    "podman", "run", "--detach", "--cgroups=disabled", "--network=none", *log, image, "sh", "-c", loop
                )
        rest(cards, max(PAUSES_S))
        flushes = count_flushes(unused.device)
        before = [read_written_bytes(card.device) for card in cards]
        rest(cards, WINDOW_S)
        for pause_s, card, earlier_bytes in zip(PAUSES_S, cards, before, strict=True):
            day_gb = (read_written_bytes(card.device) - earlier_bytes) * DAY_S / WINDOW_S / 1e9
            print(f"{CONTAINERS} containers, each with a line every {pause_s} s: {day_gb:.2f} GB a day")
        print(f"flushes by other programs, which only add writes: {count_flushes(unused.device) - flushes}")


if __name__ == "__main__":
    main()
