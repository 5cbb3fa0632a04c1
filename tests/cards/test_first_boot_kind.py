"""An image is asked how its first boot is customised."""

from __future__ import annotations

import pytest

from picluster.cards.first_boot_kind import Mechanism, detect_mechanism
from picluster.errors import ImageError
from tests.cards.cards import BOOKWORM, BOOKWORM_LINE, TRIXIE, TRIXIE_LINE, UBUNTU


def test_the_boot_partition_says_which() -> None:
    assert detect_mechanism(TRIXIE) is Mechanism.CLOUD_INIT
    assert detect_mechanism({**TRIXIE, "issue.txt": b"Raspberry Pi reference 2025-12-04\n"}) is Mechanism.CLOUD_INIT
    assert detect_mechanism({**TRIXIE, "issue.txt": b"My own build\n"}) is Mechanism.CLOUD_INIT
    assert detect_mechanism(BOOKWORM) is Mechanism.SYSTEMD
    assert detect_mechanism(UBUNTU) is Mechanism.UBUNTU


def test_ubuntu_may_have_its_command_line_in_a_directory() -> None:
    newer = {name: content for name, content in UBUNTU.items() if name != "cmdline.txt"}
    assert detect_mechanism({**newer, "current/cmdline.txt": UBUNTU["cmdline.txt"]}) is Mechanism.UBUNTU


@pytest.mark.parametrize(
    ("files", "says"),
    [
        ({**TRIXIE, "rpi-preseed.toml": b""}, "rpi-preseed.toml"),
        ({"cmdline.txt": TRIXIE_LINE.strip() + b" rpi_preseed.config=/boot/firmware/x.toml\n"}, "rpi-preseed.toml"),
        ({**TRIXIE, "cmdline.txt": BOOKWORM_LINE}, "two customisation mechanisms"),
        ({"cmdline.txt": TRIXIE_LINE, "issue.txt": b"Raspberry Pi reference 2025-10-01\n"}, "Pi reference 2025-10-01"),
        ({"cmdline.txt": TRIXIE_LINE, "user-data": b"#cloud-config\n"}, "seen: cmdline.txt, user-data"),
        ({}, "seen: none"),
        ({**TRIXIE, "issue.txt": b"Raspberry Pi reference 2025-11-24\n"}, "Pi reference 2025-11-24"),
    ],
    ids=["preseed", "preseed by command line", "both", "first trixie", "half a seed", "empty", "early cloud-init"],
)
def test_what_cannot_be_served_is_refused_with_what_was_seen(files: dict[str, bytes], says: str) -> None:
    with pytest.raises(ImageError, match=r".") as caught:
        detect_mechanism(files)
    assert says in str(caught.value)


def test_what_was_seen_is_fit_for_a_terminal() -> None:
    with pytest.raises(ImageError) as caught:
        detect_mechanism({"cmdline.txt": b"\x1b[31mroot=\xff\x00" + b"x" * 5_000, "issue.txt": b"\x1b]0;\xff\n"})
    assert str(caught.value).isprintable()
    assert len(str(caught.value)) < 1_000
