"""What release 0.1.0 has stored opens as it is, and what a later version will store is left alone."""

import datetime
import hashlib
import json
import os
import subprocess
import sys

import pytest

from picluster.agent.configuration import read_configuration
from picluster.cards.cache_metadata import CacheRecord
from picluster.core.model.file_format import FORMAT
from picluster.core.system.clock import BootClock
from picluster.errors import InventoryError, PiclusterError
from picluster.failover.system.boot_state import FileBootRecord
from picluster.inventory.files import read_inventory
from picluster.power.drill import past_drills
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.manifest import Manifest
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.undo import undo_manifest
from picluster.provision.secrets import open_secrets
from picluster.services.containers.image_choice import parse_image_notes
from picluster.volumes.system.record_file import RecordFile
from tests.support.releases import unpack_release

RELEASED = "afcb0a0"
"""0.1.0."""
INVENTORY = """\
[cluster]
name = "home"
[addresses.web]
address = "192.0.2.9"
[nodes.pi1]
address = "192.0.2.11"
[nodes.pi2]
[nodes.pi3]
"""
DRILL = {"verb": "drill", "address": "web", "outage_ms": 148.2, "note": "für später"}
WRITE = """
import datetime, json, sys
from pathlib import Path
from picluster.adapters.boot import FileBootRecord
from picluster.adapters.clock import BootClock
from picluster.controller import history
from picluster.imaging.kept import Kept
from picluster.remote.manifest import Manifest
from picluster.remote.node import Node

place, drill = Path(sys.argv[1]), json.loads(sys.argv[2])
history.remember(history.history_of(place / "home.toml"), drill)
kept = Kept("os.img.xz", "raspios-lite", datetime.date(2026, 11, 1), 7, "a" * 64, 9, "b" * 64)
(place / "image.json").write_text(kept.json(mtime_ns=5))
manifest = Manifest(Node(str(place / "node")))
manifest.keep("/etc/hostname")
manifest.keep("/etc/new")
boot = FileBootRecord(place, BootClock(), "this-boot")
boot.remember_term(200_000)
boot.remember_standby(True)
"""


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    """A directory in which that release has worked: a controller's, with a node's root in `node`."""
    program, place = tmp_path_factory.mktemp("program"), tmp_path_factory.mktemp("desk")
    unpack_release(RELEASED, program)

    def run(*words):
        environment = {**os.environ, "PYTHONPATH": str(program)}
        subprocess.run([sys.executable, *words], cwd=place, env=environment, check=True, stdout=subprocess.DEVNULL)

    (place / "home.toml").write_text(INVENTORY)
    (place / "agent.toml").write_text('node = "pi1"\ninventory = "home.toml"\nkey_file = "home.secrets/cluster.key"\n')
    (place / "node/etc").mkdir(parents=True)
    (place / "node/etc/hostname").write_text("raspberrypi\n")
    run("-m", "picluster.cli.main", "new", "home", "--directory", str(place), "--no-look", "--yes")
    run("-c", WRITE, str(place), json.dumps(DRILL))
    return place


def digests(place):
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in place.rglob("*") if path.is_file()}


def test_all_that_0_1_0_has_stored_opens_unchanged(released):
    before = digests(released)
    inventory = read_inventory(released / "home.toml")
    assert inventory.node_names == ("pi1", "pi2", "pi3")
    assert read_configuration(released / "agent.toml").keyring.keys
    secrets = open_secrets(released / "home.toml")
    assert secrets.read_cluster_key
    assert all(secrets.read_host_key(name) for name in inventory.node_names)
    assert past_drills.read_drill_history(
        past_drills.drill_history_path(released / "home.toml"), "drill"
    ) == past_drills.DrillHistory((DRILL,))
    kept, more = CacheRecord.from_json((released / "image.json").read_text())
    assert (kept.name, kept.date, more) == ("os.img.xz", datetime.date(2026, 11, 1), {"mtime_ns": 5})
    boot = FileBootRecord(released, BootClock(), "this-boot")
    assert (boot.longest_term_us(), boot.standby()) == (200_000, True)
    assert digests(released) == before


def test_what_0_1_0_has_changed_on_a_node_can_be_undone(released):
    root = released / "node"
    (root / "etc/hostname").write_text("pi1\n")
    (root / "etc/new").write_text("ours")
    node = Node(str(root))
    assert [entry["name"] for entry in Manifest(node).entries] == ["/etc/hostname", "/etc/new"]


# ── later formats ───────────────────────────────────────────────────────────────────────────────────────────────────────


NEXT = FORMAT + 1


@pytest.mark.parametrize(
    ("name", "text", "opened"),
    [
        ("home.toml", f"format = {NEXT}\n[devices]\n{INVENTORY}", read_inventory),
        ("agent.toml", f'format = {NEXT}\nwho = "pi1"\n', read_configuration),
        (
            "home.images.json",
            f'{{"format": {NEXT}, "images": []}}',
            lambda path: parse_image_notes(path.read_text(), str(path)),
        ),
        ("records.json", f'{{"format": {NEXT}, "volumes": {{}}}}', RecordFile),
    ],
)
def test_a_later_format_is_named_with_who_can_read_it_and_nothing_else(tmp_path, name, text, opened):
    path = tmp_path / name
    path.write_text(text)
    with pytest.raises(
        PiclusterError, match=rf"{name}.*: it uses format {NEXT}, but picluster .* only reads formats up to {FORMAT}"
    ) as said:
        opened(path)
    assert "upgrade" in str(said.value) or "or a newer one" in str(said.value)
    assert not isinstance(said.value, InventoryError) or len(said.value.mistakes) == 1
    assert path.read_text() == text


def test_the_present_format_may_be_named(tmp_path):
    path = tmp_path / "home.toml"
    path.write_text(f"format = {FORMAT}\n{INVENTORY}")
    assert read_inventory(path).cluster == "home"
    path.write_text(f'format = "new"\n{INVENTORY}')
    with pytest.raises(InventoryError, match="format: unknown key"):
        read_inventory(path)


def test_a_reset_does_nothing_where_it_cannot_undo_everything(tmp_path):
    node = Node(str(tmp_path))
    Manifest(node).add({"kind": "path", "name": "/etc/ours", "before": None}, {"kind": "hologram", "name": "pi1"})
    ours = tmp_path / "etc/ours"
    ours.parent.mkdir()
    ours.write_text("ours")
    with pytest.raises(
        Failure, match=r"a newer picluster has changed this node.*\(hologram\); reset the node with the newer version"
    ):
        undo_manifest(node, "me")
    assert ours.exists()
    assert (tmp_path / STATE.lstrip("/") / "manifest.jsonl").exists()
