"""Each file in the real Podman's store is lost, emptied, or filled with zeros. Either a container gets all of its files
nevertheless, or the verification names the damage, and the steps of `up` fix it."""

import io
import json
import re
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest

from picluster.core.conditions.reasons import parse_reasons
from picluster.core.model.service_notes import DAMAGE_NOTE, note_path
from picluster.provision.remote.card.damage import read_damage
from picluster.provision.remote.commands import CommandFailed
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.layers import LINKS, STORE
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.step_context import StepContext
from picluster.provision.steps import Blob
from picluster.services.card.remote.repair import DiscardDamage
from picluster.services.card.system.verification import verify_files, verify_images
from tests.machines.cards.damage import DAMAGES
from tests.services.containers import test_interrupted_loading
from tests.services.containers.test_image_loading import image_step
from tests.services.containers.test_interrupted_loading import IMAGES, boot_pi

pytestmark = test_interrupted_loading.pytestmark


def verify(pi):
    verify_files(pi.node, print)
    verify_images(pi.node, print)
    return read_damage(pi.node)["paths"]


def fix(pi, names=("old", "other")):
    DiscardDamage(names).apply(StepContext(pi.node))
    for name in names:
        pi.up(name)


def can_start(pi):
    """A container that is created and mounted has gone through all of Podman's records."""
    try:
        for name in ("old", "other"):
            pi.run("podman", "create", "--replace", "--network=none", f"--name={name}", f"localhost/{name}:1")
            folder = Path(pi.run("podman", "mount", name)[-1])
            files = {file.name: file.read_text() for file in folder.iterdir() if file.is_file()}
            pi.run("podman", "unmount", name)
            if files != {layer: layer for layer in IMAGES[name]}:
                return False
    except CommandFailed as failure:
        print(failure)
        return False
    return True


def reboot(pi):
    subprocess.run(["umount", "--recursive", pi.card], check=True)
    pi.boot()


def list_kinds_of_files(store):
    """One file of each kind in the store. Those of layers are taken from the lowest one, which both images have."""
    [base] = (file.parents[1].name for file in store.glob("overlay/*/diff/base"))
    files = sorted((path for path in store.rglob("*") if path.is_file()), key=lambda path: base in str(path))
    names = (str(path.relative_to(store)) for path in files)
    return list({re.sub(r"[0-9a-f]{64}|=\w+=*|(?<=diff/).*", "*", name): name for name in names}.values())


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_container_gets_its_files_or_the_damage_is_found_and_repaired(damage):
    wrong = []
    with boot_pi() as pi:
        pi.up("other")
        assert can_start(pi)
        assert verify(pi) == []
        reboot(pi)
        subprocess.run(["cp", "--archive", pi.card / "var", pi.place / "sound"], check=True)
        for name in list_kinds_of_files(pi.node.locate(STORE)):
            reboot(pi)
            shutil.rmtree(pi.card / "var")
            shutil.rmtree(pi.card / "run")
            subprocess.run(["cp", "--archive", pi.place / "sound", pi.card / "var"], check=True)
            damage(pi.node.locate(f"{STORE}/{name}"))
            paths = verify(pi)
            print(name, paths)
            if paths or not (pi.has_image("old") and pi.has_image("other")):
                fix(pi)
            if verify(pi) or not can_start(pi):
                wrong.append(name)
    assert wrong == []


@pytest.mark.parametrize("name", ["link", "lower"])
def test_a_container_that_a_power_cut_has_left_unwritten_raises_no_alarm(name):
    with boot_pi() as pi:
        pi.up("other")
        store = pi.node.locate(STORE)
        of_images = set(store.glob(f"overlay/*/{name}"))
        pi.run("podman", "create", "--network=none", "--name=young", "localhost/old:1")
        reboot(pi)
        [of_container] = set(store.glob(f"overlay/*/{name}")) - of_images
        of_container.write_text("")
        assert verify(pi) == []
        pi.run("podman", "rm", "young")
        assert verify(pi) == []
        load(pi, "newer", *(test_interrupted_loading.make_layer(layer).data for layer in ("base", "newer")))
        assert can_start(pi)
        assert verify(pi) == []


def pack_odd_layer():
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", errors="surrogateescape", format=tarfile.GNU_FORMAT) as archive:

        def add(name, content=b"", **about):
            entry = tarfile.TarInfo(name)
            for key, value in {"size": len(content), **about}.items():
                setattr(entry, key, value)
            archive.addfile(entry, io.BytesIO(content))

        add("./", type=tarfile.DIRTYPE)
        add("./zeros", bytes(5_000))
        add("/absolute", b"text")
        add("large", b"x" * (2 << 20))
        add("empty")
        add(f"{'long' * 40}/latin-\udce4-ü", b"text")
        add("hard", type=tarfile.LNKTYPE, linkname="large")
        add("soft", type=tarfile.SYMTYPE, linkname="/nowhere")
        add("pipe", type=tarfile.FIFOTYPE)
        add(".wh.base")
        add("opaque/.wh..wh..opq")
    return buffer.getvalue()


def pack_sparse_layer(folder):
    with (folder / "holes").open("wb") as file:
        file.seek(100_000)
        file.write(b"end")
    command = ["tar", "--create", "--sparse", "--format=pax", f"--directory={folder}", "holes"]
    return subprocess.run(command, capture_output=True, check=True).stdout


def load(pi, name, *archives):
    step = image_step(name, *map(Blob, archives))
    for part in step.parts:
        (ensure_state_directory(pi.node, "blobs") / part.digest).write_bytes(part.data)
    step.apply(StepContext(pi.node))


def test_odd_layers_raise_no_alarm_and_one_wrong_byte_does(tmp_path):
    with boot_pi() as pi:
        load(pi, "odd", test_interrupted_loading.make_layer("base").data, pack_odd_layer())
        load(pi, "sparse", pack_sparse_layer(tmp_path))
        assert verify(pi) == []
        [large] = pi.node.locate(STORE).glob("overlay/*/diff/large")
        with large.open("r+b") as file:
            file.seek(1_500_000)
            file.write(b"y")
        assert verify(pi) == [f"{LINKS}/odd"]
        [reason] = parse_reasons(pi.node.read_text(note_path(DAMAGE_NOTE)))
        assert (str(reason), reason.value(1)) == ("its image is damaged on its card, and picluster up can repair it", "odd")


def test_an_image_of_the_owner_with_the_damaged_layer_is_named_and_nothing_is_removed():
    with boot_pi() as pi:
        pi.up("other")
        manifest = pi.node.state_path("manifest.jsonl")
        other_id = pi.node.state_path("images/other").readlink().name
        entries = [line for line in manifest.read_text().splitlines() if json.loads(line)["name"] != other_id]
        manifest.write_text("\n".join([*entries, ""]))
        pi.node.state_path("images/other").unlink()
        next(pi.node.locate(STORE).glob("overlay/*/diff/base")).write_text("")
        assert verify(pi) == [f"{LINKS}/old"]
        with pytest.raises(Failure, match=f"sudo podman rmi {other_id[:12]}"):
            fix(pi)
        assert pi.has_image("old")


@pytest.mark.parametrize(("layers", "left"), [(["old", "other"], ["other"]), (["base"], ["old", "other"])])
def test_an_image_without_a_replacement_stays_and_so_does_one_that_shares_its_damage(layers, left):
    with boot_pi() as pi:
        pi.up("other")
        for layer in layers:
            next(pi.node.locate(STORE).glob(f"overlay/*/diff/{layer}")).write_text("")
        assert verify(pi) == [f"{LINKS}/old", f"{LINKS}/other"]
        fix(pi, ["old"])
        assert pi.has_image("old")
        assert pi.has_image("other")
        assert read_damage(pi.node)["paths"] == verify(pi) == [f"{LINKS}/{name}" for name in left]
        fix(pi)
        assert (verify(pi), can_start(pi)) == ([], True)


def test_only_the_containers_of_a_damaged_image_are_stopped():
    with boot_pi() as pi:
        pi.up("other")
        link, stopped = pi.node.state_path("images/old"), pi.place / "stopped"
        link.with_name("old.earlier").symlink_to(link.readlink())
        (pi.place / "systemctl").write_text(f'#!/bin/sh\necho "$@" >>{stopped}\n')
        (pi.place / "systemctl").chmod(0o755)
        next(pi.node.locate(STORE).glob("overlay/*/diff/old")).write_text("")
        assert f"{LINKS}/old" in verify(pi)
        fix(pi)
        assert re.findall(r"stop (container-.*)", stopped.read_text()) == ["container-old.service"]
