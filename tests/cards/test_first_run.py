"""What a shell reads is what the card says."""

from __future__ import annotations

import subprocess
from dataclasses import replace

from hypothesis import given, settings

from picluster.cards.card import Card
from picluster.cards.first_boot_kind import Mechanism
from picluster.cards.flashing.boot_partition import build_boot_files
from picluster.cards.network_manager import render_wifi_profile, render_wired_profile
from tests.cards.cards import BOOKWORM, BOOKWORM_LINE, CARD, FULL, cards

LAST = "# From here on everything is told"
SAID = 'for value in "$cluster" "$node" "$user" "$authorized_key" "$host_key" "$time_zone" "$wifi" "$wired"; do\n'


def files_of(card: Card) -> dict[str, bytes]:
    return {file.path: file.content for file in build_boot_files(Mechanism.SYSTEMD, card, BOOKWORM)}


def test_what_is_on_a_card() -> None:
    files = files_of(CARD)
    assert list(files) == ["firstrun.sh", "ssh", "cmdline.txt"]
    assert files["ssh"] == b""
    assert files["cmdline.txt"] == BOOKWORM_LINE.rstrip() + (
        b" cgroup_enable=memory cgroup_memory=1 systemd.run=/boot/firmware/firstrun.sh systemd.run_success_action=reboot "
        b"systemd.unit=kernel-command-line.target\n"
    )


def test_written_twice_it_is_the_same() -> None:
    once = files_of(FULL)
    again = build_boot_files(Mechanism.SYSTEMD, FULL, {**BOOKWORM, **once})
    assert {file.path: file.content for file in again} == once


def test_only_what_is_secret_is_marked_so_and_it_is_nowhere_else() -> None:
    for file in build_boot_files(Mechanism.SYSTEMD, FULL, BOOKWORM):
        assert file.secret is (file.path == "firstrun.sh")
        assert file.secret or (b"correct horse" not in file.content and b"PRIVATE KEY" not in file.content)


def test_nothing_is_told_before_what_is_secret_has_been_read() -> None:
    """The log can be read by everybody; what is put into files is put there by a shell that tells nothing."""
    _, _, after = files_of(FULL)["firstrun.sh"].decode().partition(LAST)
    assert after.count("set -x") == 1
    for line in after.splitlines():
        if "$host_key" in line.replace("$host_key_public", "") or '$wifi"' in line or "$wired" in line:
            assert "set +x" in line


@settings(max_examples=30, deadline=None)
@given(cards)
def test_a_shell_reads_what_was_meant(card: Card) -> None:
    """The real one: the script as far as its values go, and then it says them."""
    script = files_of(card)["firstrun.sh"].decode()
    subprocess.run(["sh", "-n"], input=script.encode(), check=True, timeout=30)
    values, _, _ = script.partition(LAST)
    told = f"{values}\n{SAID} printf '%s\\0' \"$value\"\ndone\n"
    run = subprocess.run(["sh"], input=told.encode(), capture_output=True, check=True, timeout=30)
    assert run.stdout.decode().split("\0")[:-1] == [
        card.cluster,
        card.node,
        card.user,
        card.authorized_key.strip(),
        card.host_key.private,
        card.time_zone or "",
        render_wifi_profile(card, card.wifi) if card.wifi else "",
        render_wired_profile(card, card.address) if card.address else "",
    ]


def test_each_flash_is_another_one() -> None:
    assert files_of(FULL) == files_of(FULL)
    assert files_of(FULL) != files_of(replace(FULL, instance_id="other"))
