"""Cards from the command line: onto real loop devices, with somebody who types, or nobody."""

from __future__ import annotations

import json
import os
import pty
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from picluster.cli.main import main
from picluster.core.system.files import create_file
from picluster.failover.wire import Keyring
from picluster.provision.secrets import make_secrets
from tests.cards.flashing.stage import PRIVATE, PUBLIC, sha256
from tests.images_made import TRIXIE, make_image
from tests.loops import MISSING as NO_LOOPS
from tests.loops import loop_device
from tests.patience import until

pytestmark = [
    pytest.mark.scenario,
    pytest.mark.needs("mcopy", "mkfs.fat", "mke2fs"),
    pytest.mark.skipif(bool(NO_LOOPS), reason=f"needs {NO_LOOPS}"),
]
PICLUSTER = [sys.executable, "-m", "picluster.cli.main"]
INVENTORY = """
[cluster]
name = "home"
[system]
wifi_country = "DE"
[system.wifi]
ssid = "attic"
secret = "wifi"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
"""
PASSPHRASE = "correct horse battery"
SUDOERS = "Defaults env_reset\nnobody ALL=(ALL) NOPASSWD: ALL\n"
AS_NOBODY = """mount --bind "$0" /etc/sudoers
exec setpriv --reuid nobody --regid nogroup --clear-groups --inh-caps +dac_read_search --ambient-caps +dac_read_search "$@"
"""
"""Somebody who may read everything, since this checkout and its Python may lie in root's own home, and write nothing."""


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """An inventory, with its secrets beside it."""
    path = tmp_path / "home.toml"
    path.write_text(INVENTORY)
    make_secrets(path, ["pi1", "pi2", "pi3"], Keyring.fresh, lambda name: (PRIVATE, f"{PUBLIC} {name}\n"), create_file)
    create_file(tmp_path / "home.secrets" / "wifi", f"{PASSPHRASE}\n", 0o600)
    return path


@pytest.fixture
def image(tmp_path: Path) -> Path:
    return make_image(tmp_path / "lite.img", TRIXIE, boot_size=34 << 20, root_size=4 << 20)


@pytest.fixture
def card(tmp_path: Path) -> Iterator[Path]:
    with loop_device(tmp_path / "sd1.img") as device:
        yield device


def command(verb: str, home: Path, *words: object) -> list[str]:
    return ["image", verb, "-i", str(home), *map(str, words)]


def typing(words: list[str], answer: str, by: Sequence[str] = ()) -> subprocess.CompletedProcess[str]:
    """What comes of it where somebody at a terminal types this; `by` a program that starts ours."""
    master, slave = pty.openpty()
    try:
        os.write(master, f"{answer}\n".encode())
        whole = [*by, *PICLUSTER, *words]
        return subprocess.run(whole, stdin=slave, capture_output=True, text=True, timeout=60, check=False)
    finally:
        os.close(master)
        os.close(slave)


def beginning(card: Path, length: int = 1 << 20) -> bytes:
    with card.open("rb") as file:
        return file.read(length)


def test_a_person_sees_the_disks_and_types_which(home: Path, image: Path, card: Path) -> None:
    done = typing(command("flash", home, "pi1", "--image", image, "--loop-devices"), card.name)
    assert done.returncode == 0, done.stderr
    assert f"✓ {card} is ready for pi1: lite.img" in done.stdout
    assert "Writable disks:" in done.stderr
    assert "All data on it will be lost. Type the name of the disk to write for pi1:" in done.stderr
    assert PASSPHRASE not in done.stdout + done.stderr
    assert PASSPHRASE.encode() in beginning(card, 50 << 20)
    assert main(command("verify", home, "pi1", card)) == 0
    assert main(command("verify", home, "pi2", card)) == 1


@pytest.mark.parametrize(("answer", "taken"), [("", PASSPHRASE), ("y", f'"{PASSPHRASE}"')])
def test_quotes_around_the_passphrase_are_asked_about(home: Path, image: Path, answer: str, taken: str) -> None:
    secret, card = home.with_suffix(".secrets") / "wifi", home.parent / "pi1.img"
    secret.write_text(f'"{PASSPHRASE}"\r\n', encoding="utf-16", newline="")
    done = typing(command("prepare", home, "pi1", "pi2", "--image", image, "-o", home.parent), answer)
    assert done.returncode == 0, done.stderr
    assert done.stderr.count("the passphrase has quotes around it. Is that intentional? [y/N]") == 1
    assert PASSPHRASE not in done.stdout + done.stderr
    assert f"psk={taken}\n".encode() in card.read_bytes()
    assert main(command("verify", home, "pi1", card)) == 0, "nobody can be asked, so the file counts as it is"


def test_a_disk_that_is_named_is_shown_and_confirmed(home: Path, image: Path, card: Path) -> None:
    words = command("flash", home, "pi1", card, "--image", image, "--loop-devices")
    refused = typing(words, "yes")
    assert refused.returncode == 2
    assert f"you did not type {card.name}; nothing was written" in refused.stderr
    assert "contents: no known content" in refused.stderr
    assert beginning(card).strip(b"\0") == b""
    assert typing(words, card.name).returncode == 0


@pytest.mark.needs("sudo")
def test_who_is_not_root_goes_on_by_sudo(home: Path, image: Path, card: Path, tmp_path: Path) -> None:
    """By the real one, to which a mount namespace shows rules of our own."""
    rules = tmp_path / "sudoers"
    rules.write_text(SUDOERS)
    rules.chmod(0o440)
    nobody = ["unshare", "--mount", "sh", "-ec", AS_NOBODY, str(rules)]
    words = command("flash", home, "pi1", "--image", image, "--loop-devices")
    alone = subprocess.run(
        [*nobody, *PICLUSTER, *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60, check=False
    )
    assert alone.returncode == 2
    assert "writing cards requires root. Run: sudo /" in alone.stderr.replace("'", "")
    done = typing(words, card.name, nobody)
    assert done.returncode == 0, done.stderr
    assert f"✓ {card} is ready for pi1" in done.stdout
    assert f"then run picluster up {home} --wait 10m" in done.stdout
    assert "✓" in typing(command("verify", home, "pi1", card), "", nobody).stdout


def test_without_anybody_to_ask_it_takes_the_serial_number(
    home: Path, image: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with loop_device(tmp_path / "sd1.img") as first, loop_device(tmp_path / "sd2.img") as second:
        words = command(
            "flash", home, f"pi1={first}", f"pi2={second}", "--image", image, "--loop-devices", "--json", "--yes"
        )
        assert main(words) == 2
        assert "it needs the disk's serial number" in capsys.readouterr().err
        assert main([*words, "--serial", str(tmp_path / "sd1.img")]) == 2
        assert f"{second} has the serial number" in capsys.readouterr().err
        assert main([*words, "--serial", str(tmp_path / "sd1.img"), "--serial", str(tmp_path / "sd2.img")]) == 0
        told = json.loads(capsys.readouterr().out)
        assert [(one["node"], one["place"], one["ok"]) for one in told["cards"]] == [
            ("pi1", str(first), True),
            ("pi2", str(second), True),
        ]


def test_a_serial_number_finds_its_disk(home: Path, card: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    words = command("flash", home, "pi1", "--loop-devices", "--dry-run", "--json", "--serial")
    assert main([*words, str(tmp_path / "sd1.img")]) == 0
    [planned] = json.loads(capsys.readouterr().out)["cards"]
    assert (planned["node"], planned["disk"]["path"]) == ("pi1", str(card))
    assert main([*words, "nobody"]) == 2
    assert "no disk has a matching serial number" in capsys.readouterr().err
    assert main([*words, ""]) == 2
    assert "it needs the disk's serial number" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (["pi4={card}"], "there is no node pi4"),
        (["pi1={card}", "pi1=sdz"], "pi1 is listed twice"),
        (["pi1={card}", "pi2={card}"], "{card} is listed twice"),
        (["pi1=sdz"], "no disk /dev/sdz found"),
        (["pi1={card}", "--image", "trixi"], "there is no recipe trixi"),
        (["pi1"], "Without a terminal: NODE=DEVICE --yes --serial SERIAL"),
    ],
)
def test_what_cannot_be_meant(home: Path, card: Path, words: list[str], complaint: str) -> None:
    dry = [] if words == ["pi1"] else ["--dry-run"]
    filled = [word.format(card=card) for word in words]
    done = subprocess.run(
        [*PICLUSTER, *command("flash", home, *filled, "--loop-devices", *dry)],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 2
    assert complaint.format(card=card) in done.stderr


def test_a_card_that_is_too_small(home: Path, tmp_path: Path, card: Path, capsys: pytest.CaptureFixture[str]) -> None:
    large = make_image(tmp_path / "large.img", TRIXIE, boot_size=34 << 20, root_size=4 << 20)
    os.truncate(large, 5_000_000_000)
    words = command("flash", home, f"pi1={card}", "--image", large, "--loop-devices", "--yes")
    assert main([*words, "--serial", str(tmp_path / "sd1.img")]) == 2
    told = capsys.readouterr()
    assert "too small: large.img needs 5.0 GB, but the card holds 4.0 GB. Nothing was written" in told.out
    assert "now has no partition table" not in told.out


def test_ctrl_c_says_what_has_become_of_the_card(home: Path, tmp_path: Path, card: Path) -> None:
    large = make_image(tmp_path / "large.img", TRIXIE, boot_size=34 << 20, root_size=4 << 20)
    os.truncate(large, 3_900_000_000)
    words = command("flash", home, f"pi1={card}", "--image", large, "--loop-devices", "--yes")
    told, blocks = tmp_path / "told", (tmp_path / "sd1.img").stat().st_blocks
    with told.open("w") as file:
        running = subprocess.Popen([*PICLUSTER, *words, "--serial", str(tmp_path / "sd1.img")], stderr=file, stdout=file)
    try:
        until(lambda: "writing" in told.read_text(), told.read_text)
        until(lambda: (tmp_path / "sd1.img").stat().st_blocks > blocks, "the first bytes are on the card")
        running.send_signal(signal.SIGINT)
        assert running.wait(60) == 130
    finally:
        running.kill()
        running.wait()
    assert f"{card}, for pi1, was not finished. {card} now has no partition table" in told.read_text()
    assert beginning(card).strip(b"\0") == b""


# ── image files ─────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_images_are_prepared_for_several_nodes_at_once(home: Path, image: Path, tmp_path: Path) -> None:
    before = sha256(image)
    into = tmp_path / "images"
    into.mkdir()
    assert main(command("prepare", home, "pi1", "pi2", "--image", image, "--output", into)) == 0
    assert sorted(path.name for path in into.iterdir()) == ["pi1.img", "pi2.img"]
    assert all(path.stat().st_mode & 0o777 == 0o600 for path in into.iterdir())
    assert sha256(image) == before
    assert [main(command("verify", home, node, into / "pi1.img")) for node in ("pi1", "pi2")] == [0, 1]


@pytest.mark.parametrize(("answer", "is_kept"), [("y", False), ("", True)])
def test_an_image_for_imager_is_deleted_when_its_card_is_written(home, image, answer, is_kept):
    done = typing(command("flash", home, "pi1", "--image", image, "--imager"), answer)
    made = home.with_name("home-pi1.img")
    assert (done.returncode, made.exists()) == (0, is_kept), done.stderr
    assert f'"Use custom", at the end of the list, and open {made}' in done.stdout


def test_in_wsl_imager_gets_a_path_of_windows(home, image, monkeypatch, capsys):
    monkeypatch.setenv("WSL_INTEROP", "/run/WSL/1_interop")
    monkeypatch.setenv("WSL_DISTRO_NAME", "Debian")
    assert main(command("flash", home, "pi1", "--image", image)) == 0
    assert f"open //wsl$/Debian{home.parent}/home-pi1.img".replace("/", "\\") in capsys.readouterr().out


def test_what_differs_is_told_without_secrets(
    home: Path, image: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    made = tmp_path / "pi1.img"
    assert main(command("prepare", home, "pi1", "--image", image, "--output", made)) == 0
    (tmp_path / "home.secrets" / "wifi").write_text("another passphrase\n")
    capsys.readouterr()
    assert main(command("verify", home, "pi1", made, "--json")) == 1
    told = capsys.readouterr().out
    assert "user-data differs at line" in told
    assert PASSPHRASE not in told
    assert "another passphrase" not in told


@pytest.mark.parametrize(
    ("nodes", "output", "complaint"),
    [
        (["pi1"], "lite.img", "is the source image"),
        (["pi1", "pi2"], "both.img", "is not a directory; 2 images need one"),
        (["pi1"], "nowhere/pi1.img", "cannot be created: No such file"),
        (["pi1"], "/dev/null", "is not a file"),
    ],
)
def test_where_no_image_can_go(
    home: Path,
    image: Path,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    nodes: list[str],
    output: str,
    complaint: str,
) -> None:
    assert main(command("prepare", home, *nodes, "--image", image, "--output", tmp_path / output)) == 2
    told = capsys.readouterr()
    assert complaint in told.err + told.out


def test_a_node_without_a_host_key(home: Path, image: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "home.secrets" / "hosts" / "pi2").unlink()
    assert main(command("prepare", home, "pi2", "--image", image, "--output", tmp_path / "pi2.img")) == 2
    assert "`picluster new home` creates missing keys" in capsys.readouterr().err
