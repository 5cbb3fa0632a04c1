"""Each kind of file that picluster puts on a card is lost, emptied, or filled with zeros, while its Pi has no power.

    the Pi can take the app over nevertheless, or it is no successor
    `up` repairs it, and then the Pi takes the app over with its data

`PICLUSTER_SEED` chooses what happens to each kind; three seeds in a row try all. `PICLUSTER_ROUNDS` names some kinds.

Not covered: single corrupt bytes outside images and volumes.
"""

import os
import random
import re
import time

import pytest

from picluster.agent.system.control import fetch_local_status
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.successors import predict_service_succession
from tests.machines.cards.damage import DAMAGES, fill_with_zeros
from tests.machines.cards.house import HOSTS, draw_seed, house_of
from tests.machines.cluster.test_worst_days import PIS
from tests.machines.reports import find_reasons, read_findings
from tests.machines.support.fresh import fresh
from tests.machines.support.plans import list_planned_changes
from tests.machines.support.snapshots import snapshot

UP = "up --yes --no-rehearsal"
STORE = "/var/lib/containers/storage"
INSTALLED = {
    "image": rf"{STORE}/overlay/\w+/diff/program/.*",
    "podman": rf"{STORE}/(db\.sql|libpod/.*|overlay-\w+/[^/]*\.json)",
    "app-units": r"/etc/systemd/system/container-.*",
    "app-files": r"/var/lib/picluster/mounts/.*",
    "scripts": r"/usr/local/(libexec|share)/picluster.*",
    "packet-rules": r"/var/lib/picluster/(packet-rules|links)",
    "one-module": r"/opt/picluster-\w+/lib/.*\.py",
    "software": r"/opt/picluster-\w+/.*",
    "daemon-units": r"/etc/systemd/system/picluster.*",
    "configuration": r"/etc/picluster/(agent\.toml|cluster\..*)",
    "keys": r"/etc/picluster/(volumes\.pem|backup/.*)",
    "system": r"/etc/(?!picluster/|systemd/system/).*picluster.*",
    "drop-ins": r"/etc/systemd/system/nftables\.service\.d/picluster\.conf",
}
"""`up` gives these files their content again."""
RECORDS = {
    "stamps": r"/var/lib/picluster/stamps/.*",
    "updates": r"/var/lib/picluster/(updates/.*|undone-updates\.json|blobs/.*|expected-files|spare-space)",
    "histories": r"/var/lib/picluster-(history|rehearsals|orders|logs)/.*",
    "volume-records": r"/var/lib/picluster-volumes/(?!notes\.btrfs).*",
    "copy": r"/var/lib/picluster-volumes/notes\.btrfs",
    "applied": r"/var/lib/picluster/applied\.json",
    "layer-marks": r"/var/lib/containers/picluster-layers/[^/]+/managed",
    "originals": r"/var/lib/picluster/(manifest\.jsonl|kept/.*)",
}


def list_files(house, name, pattern):
    entries = snapshot(house.world, name).entries
    return [path for path, entry in entries.items() if entry.kind == "-" and re.fullmatch(pattern, path)]


def spoil(house, name, paths, damage):
    """The Pi has no power."""
    for path in paths:
        damage(house.stage.pi(name).root / path[1:])


def await_verification(house, name):
    pi = house.stage.pi(name)
    pi.run("systemctl", "start", "picluster-verify", check=False)
    house.stage.until(lambda: pi.run("systemctl", "is-active", "picluster-verify", check=False) != "active", "it ends")


def is_successor(house, name):
    cluster = fetch_local_status(house.world.run_dir("pi3")).cluster
    succession = predict_service_succession(cluster, cluster.services[0])
    return succession.successor == name and not succession.doubts


def becomes_successor(house, name):
    deadline_s = time.monotonic() + 12
    while not is_successor(house, name) and time.monotonic() < deadline_s:
        time.sleep(0.2)
    time.sleep(3)  # the executor may not have read the report yet
    return is_successor(house, name)


def take_over(house, name):
    house.owner.asks(f"move notes --to {name}", 0)
    house.until_served()
    assert house.holder() == name


def play_round(house, kind, pattern, damage, chance):
    house.write(kind)
    [name] = {*HOSTS} - {house.holder()}
    house.world.cut(name)
    paths = list_files(house, name, pattern)
    assert paths
    paths = [chance.choice(paths)] if kind == "one-module" else paths
    root = house.stage.pi(name).root
    contents = {path: (root / path[1:]).read_bytes() for path in paths if kind in INSTALLED and STORE not in path}
    print(f"== {kind} on {name}: {damage.__name__} {paths[:3]}", flush=True)
    spoil(house, name, paths, damage)
    house.boot([name])
    await_verification(house, name)
    if becomes_successor(house, name):
        take_over(house, name)
    else:
        house.owner.asks("ps")
    house.owner.asks(UP, 0)
    house.settle()
    assert list_planned_changes(house.stage) == []
    is_generated = re.compile(r".*(\.pyc|/compiled-files|/cluster\.enc)").fullmatch
    assert [path for path in contents if not is_generated(path) and (root / path[1:]).read_bytes() != contents[path]] == []
    if house.holder() != name:
        take_over(house, name)
    house.settle()


def play_rounds(house, kinds):
    seed = draw_seed()
    chosen = os.environ.get("PICLUSTER_ROUNDS", "").split()
    house.publish(2)
    house.owner.asks(UP, 0)
    house.settle()
    known = "|".join((*INSTALLED.values(), *RECORDS.values()))
    ours = list_files(house, "pi2", "(?!/var/lib/systemd/).*picluster.*")
    unknown = [path for path in ours if not re.fullmatch(known, path)]
    assert not unknown, f"no round damages {', '.join(unknown)}"
    for number, (kind, pattern) in enumerate(kinds.items()):
        if not chosen or kind in chosen:
            play_round(house, kind, pattern, DAMAGES[(seed + number) % len(DAMAGES)], random.Random(seed))


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=2_400.0)
def test_what_was_installed_is_damaged(stage):
    with house_of(stage) as house:
        house.owner.asks(UP, 0)
        play_rounds(house, INSTALLED)


def leave_a_damaged_card_unless_it_is_the_last_one(stage, house):
    house.write("not copied yet", is_copied=False)
    holder = house.holder()
    [other] = {*HOSTS} - {holder}
    stage.world.cut_all()
    spoil(house, holder, list_files(house, holder, INSTALLED["image"]), fill_with_zeros)
    house.boot(PIS)
    house.until_served()
    assert house.holder() == other
    stage.until(lambda: find_reasons(stage, holder, Code.CARD_DAMAGED), "the damage is reported", 60.0)
    findings = [finding for finding in read_findings(stage, "second node") if finding["verdict"] != "good"]
    assert any(holder in finding["seen"] and "picluster up" in str(finding) for finding in findings), findings
    house.owner.asks(UP, 0)
    house.settle()

    house.write("copied")
    stage.world.cut(holder)
    spoil(house, holder, list_files(house, holder, INSTALLED["system"])[:1], fill_with_zeros)
    house.boot([holder])
    await_verification(house, holder)
    assert not becomes_successor(house, holder)
    stage.world.cut(other)
    house.until_served()
    house.boot([other])
    house.owner.asks(UP, 0)
    house.settle()


@fresh(3, powered=False, prepared=True, most_s=1_800.0)
def test_what_was_recorded_is_damaged_and_an_app_leaves_a_damaged_card(stage):
    with house_of(stage) as house:
        house.owner.asks(UP, 0)
        house.settle()
        leave_a_damaged_card_unless_it_is_the_last_one(stage, house)
        play_rounds(house, RECORDS)  # last, since a Pi without its list of files finds no damage in them
