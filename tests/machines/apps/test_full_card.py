"""The commands that clean a card work while not even root can write a byte to it.

Not covered: a card that is out of inodes.
"""

import json
import re

from picluster.backup.system.repository_space import compute_reserve
from tests.machines.apps.test_rehearsed_takeovers import SERVER, add, starts
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.reports import parse_json
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import serving

GB = 1_000_000_000
BESIDE = 62
COMPOSE = SERVER.format(mounts="", first="echo has-started")
TAKES_EVERY_BYTE = "while :; do busybox head -c 50000000 /dev/zero >>/tmp/2.log; sleep 0.1; done"
LOOKING = {
    "ps": "hog",
    "logs hog": "has-started",
    "exec hog ls /tmp": "1.log",
    "exec -u 7:8 -w /tmp -e A=b hog sh -c 'echo $(id -u):$(id -g) $PWD $A $DB_PASSWORD'": "7:8 /tmp b open-sesame",
    "services kept --json": '"kept": []',
}
"""Each with a part of what it prints."""


def free_bytes(pi):
    """The cards of the lab keep no blocks for root."""
    return 4096 * int(pi.run("stat", "-f", "-c", "%a", "/"))


def let_hog_fill_card(stage, pi):
    """Its writer goes on, so it takes at once whatever somebody frees."""
    script = f"mkdir -p /tmp; busybox fallocate -l {free_bytes(pi) - 20_000_000} /tmp/1.log; sleep 2; {TAKES_EVERY_BYTE}"
    pi.run("podman", "exec", "--detach", "hog-server", "sh", "-c", script)
    stage.until(lambda: free_bytes(pi) == 0, "the card is full")


def fill_card(pi):
    file = pi.run("mktemp", "/var/spool/film.XXXX").strip()
    pi.run("sh", "-c", f"fallocate -l {max(1, free_bytes(pi) - 1_000_000)} {file}", check=False)
    for _ in range(5):  # ext4 returns some blocks when it writes the file
        pi.run("sh", "-c", f"dd if=/dev/zero bs=4k >>{file}; sync {file}", check=False)
    assert free_bytes(pi) < 100_000


def read_diagnosis(owner):
    findings = parse_json(owner.asks("doctor --json", 2))["findings"]
    [finding] = (one for one in findings if (one["check"], one["node"], one["verdict"]) == ("disk space", "pi1", "bad"))
    return " ".join((finding["seen"], finding["mend"], finding["command"]))


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_full_card_names_its_cause_and_is_cleaned(stage):
    owner, registry = add(stage, hog=COMPOSE, beside=COMPOSE)
    inventory = stage.desk / "home.toml"
    text = inventory.read_text().replace("[apps.hog]\n", '[apps.hog]\ndisposable = ["/tmp"]\n')
    inventory.write_text(f'{text}[backup]\nto = "pi3"\n')
    pi = stage.pi("pi1")
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes --no-rehearsal", 0)
        stage.settled("hog-server", "beside-server")
        clean_after_a_container(stage, owner, pi)
        card_bytes = int(stage.pi("pi3").run("df", "--output=size", "-B1", "/").split()[-1])
        with stage.full("pi3", left_bytes=compute_reserve(card_bytes, is_shared=True) + 6_000_000):
            pi.run("sh", "-c", "head -c 50000000 /dev/urandom >/srv/beside/film")
            owner.asks("backup beside")  # it may end before the space is measured again
            assert stage.pi("pi3").run("find", "/var/lib/picluster-backup", "-name", "*-temp-*") == ""
        with stage.full("pi3", left_bytes=100_000_000):
            assert re.search("pi3.*picluster doctor", owner.asks("backup beside", 2))
        owner.asks("backup beside", 0)
        clean_after_other_files(owner, pi)
        assert starts(stage, BESIDE) == 1
        assert re.search("! .*pi1.*picluster doctor", said := owner.asks("stop beside", 0))
        assert "✓" not in said


def clean_after_a_container(stage, owner, pi):
    let_hog_fill_card(stage, pi)
    for command, expected in LOOKING.items():
        assert expected in owner.asks(command)
    owner.asks("exec -T hog sh -c 'exit 7'", 7)
    assert re.search(r"hog-server .*\d GB .*/tmp\b", read_diagnosis(owner))
    assert re.search("✓ hog.* pi1", owner.types("restart hog-server"))
    assert free_bytes(pi) > GB

    let_hog_fill_card(stage, pi)
    said = owner.asks("stop hog", 0)
    assert ("✓" in said, "!" in said) == (True, False)
    assert free_bytes(pi) > GB

    # As after a power cut, a dead container has the space.
    image = pi.run("readlink", "/var/lib/picluster/images/hog-server").strip().rpartition("/")[2]
    stage.until(lambda: "hog" not in pi.run("cat", "/run/picluster-card/usage.json"), "the card is known to have room")
    filling = ("busybox", "fallocate", "-l", str(free_bytes(pi) - 20_000_000), "/large")
    pi.run("podman", "run", "--name=hog-server", "--network=none", image, *filling)
    stage.until(lambda: free_bytes(pi) > GB, "the dead container is removed", 60.0)
    owner.asks("start hog", 0)


def clean_after_other_files(owner, pi):
    aside = "/var/lib/picluster-volumes/_set-aside/2026-01-01"
    pi.run("sh", "-ec", f"mkdir -p {aside}; fallocate -l {GB} {aside}/old.btrfs")
    fill_card(pi)
    diagnosis = read_diagnosis(owner)
    assert re.search(r"\d GB\D*/var/spool", diagnosis)
    assert re.search(r"\b1\.0 GB\D*picluster services kept", diagnosis)
    [piece] = json.loads(owner.asks("services kept --json", 0))["kept"]
    owner.asks(f"services kept --delete {piece['id']} --yes", 0)
    assert free_bytes(pi) > 0.9 * GB

    fill_card(pi)
    owner.asks("services remove hog --yes", 0)
    owner.asks("up --yes --no-rehearsal", 0)
    assert "hog" not in pi.run("sh", "-c", "cat /var/lib/containers/storage/overlay-containers/*.json")
    fill_card(pi)
    owner.asks("services remove hog --delete-data --yes", 0)
    assert free_bytes(pi) > 0.1 * GB
    fill_card(pi)
