"""The start condition of folders, with real extended attributes, and what a new card learns from the other nodes."""

import json
import shutil
from dataclasses import replace

import pytest

from picluster.controller.edits.folder_needs import FolderNeeds
from picluster.controller.edits.holdings import Holdings
from picluster.controller.edits.remote.notes import give_up_folders
from picluster.core.conditions.reasons import Code
from picluster.errors import VolumeError
from picluster.inventory import load
from picluster.provision.remote.places import REMOVED_VOLUMES_FILE, VOLUMES_ROOT
from picluster.provision.versions import CONSENT, Version, stamp_name
from picluster.volumes.remote import folders
from picluster.volumes.remote.delete_volume import delete_volume_data
from picluster.volumes.rules.data_marks import FolderNeed
from picluster.volumes.system.folder_gate import admit_folders, check_and_mark_folders
from tests.provision.remote.stage import Pretended
from tests.support.tables import cases

PATH = "/srv/diary"


def start(pi):
    return check_and_mark_folders(pi.node(), "diary", {"diary": PATH})


def mount(pi, kind="", point=PATH):
    pi.put("/proc/self/mountinfo", "1 0 8:2 / / rw - ext4 card rw\n" + f"2 1 8:9 / {point} rw - {kind} disk rw" * bool(kind))


def install(pi, digest, number, *before):
    version = Version(number, digest, services=("diary",)).record_predecessors(*(Version(digest=one) for one in before))
    pi.put(f"/var/lib/picluster/stamps/{stamp_name('diary')}", version.to_stamp_text())


@pytest.fixture
def pi(tmp_path):
    pi = Pretended(tmp_path)
    pi.put(f"{PATH}/note", "of 0.4.0")
    mount(pi)
    try:
        folders.write_folder_mark(tmp_path, {})
    except OSError as error:
        pytest.skip(f"the folder for tests takes no extended attributes: {error.strerror}")
    return pi


def test_data_of_earlier_releases_gets_its_mark_at_the_first_start_and_stays_whole(pi):
    assert (start(pi), start(pi), [file.name for file in pi.at(PATH).iterdir()]) == (None, None, ["note"])
    assert (
        json.loads(pi.at(folders.NEEDS).read_text())["own"][PATH]["identity"]
        == folders.read_folder_mark(pi.at(PATH))["identity"]
    )
    pi.at(f"{PATH}/note").unlink()
    assert start(pi) is None, "the owner may delete files"


@pytest.mark.parametrize(
    ("files", "code"), [(None, Code.DATA_MISSING), ((), Code.DATA_MISSING), (("a",), Code.DATA_FOREIGN)]
)
def test_another_folder_starts_only_when_the_owner_has_given_the_data_up(pi, files, code):
    start(pi)
    pi.at(PATH).rename(pi.at("/srv/old"))
    if files is not None:
        pi.at(PATH).mkdir()
    for name in files or ():
        pi.put(f"{PATH}/{name}", "")
    assert (start(pi), start(pi)) == (code, code)
    give_up_folders(pi.node(), "me", [PATH])
    assert start(pi) is None
    shutil.rmtree(pi.at(PATH))
    pi.at("/srv/old").rename(pi.at(PATH))
    assert start(pi) is Code.DATA_FOREIGN


@pytest.mark.parametrize(("kind", "without"), [("nfs4", Code.DATA_MISSING), ("tmpfs", None)])
def test_a_share_is_known_by_its_mount_and_memory_is_not_missed(pi, kind, without):
    mount(pi, kind)
    assert (start(pi), start(pi), folders.read_folder_mark(pi.at(PATH))) == (None, None, {})
    mount(pi)
    assert start(pi) is without


def test_the_mount_point_of_an_unplugged_disk_gets_no_mark(pi):
    pi.put("/etc/fstab", "LABEL=ssd /srv ext4 nofail")
    assert (start(pi), folders.read_folder_mark(pi.at(PATH))) == (None, {})


@pytest.mark.needs("root")
def test_a_version_that_has_not_replaced_the_writer_needs_a_consent_which_counts_once(pi):
    install(pi, "two", 2)
    assert start(pi) is None
    install(pi, "one", 1)
    assert start(pi) is Code.OUTDATED
    install(pi, "one", 3)
    assert start(pi) is Code.UNTRIED
    consent = pi.put(f"/var/lib/picluster/stamps/{CONSENT.format('diary')}", "one")
    assert (start(pi), consent.exists(), start(pi)) == (None, False, None)
    install(pi, "three", 4, "one")
    assert start(pi) is None


ONCE = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n[addresses.web]\naddress = "192.0.2.50"\n'
ONCE += '[volumes.diary]\nnodes = ["pi1"]\n[services.diary]\nunit = "diary"\nvolumes = ["diary"]\naddress = "web"\n'
EVERYWHERE, NAS = ONCE.replace('address = "web"', 'run = "everywhere"'), '[backup]\nto = "rest:https://nas.lan/home"\n'
NOTED, NEW, ALL_NEW = FolderNeed("x", "/"), Holdings(), dict.fromkeys(("pi2", "pi3"), Holdings())
WITNESS = Holdings(load(ONCE, ""), needs={}, others_needs={"pi1": {PATH: NOTED}})


@cases(
    "text, others, expects_data, need",
    {
        "another node knows": (ONCE, {"pi2": WITNESS}, False, NOTED),
        "it knows of no data": (ONCE, {"pi2": replace(WITNESS, others_needs={})}, True, None),
        "it has 0.4.0": (ONCE, {"pi2": Holdings(WITNESS.inventory)}, False, FolderNeed()),
        "a new cluster": (ONCE + NAS, ALL_NEW, False, None),
        "all cards of an old one": (ONCE + NAS, ALL_NEW, True, FolderNeed()),
        "its backups have gone with them": (ONCE + '[backup]\nto = "pi3"', ALL_NEW, True, None),
        "a voter is silent": (ONCE, {"pi2": NEW}, False, FolderNeed(is_guess=True)),
        "each node begins empty": (EVERYWHERE, {"pi2": WITNESS}, False, None),
        "unless there is a backup": (EVERYWHERE + NAS, {"pi2": WITNESS}, False, NOTED),
    },
)
def test_what_a_new_card_has_to_find(text, others, expects_data, need):
    assert FolderNeeds(load(text, ""), {"pi1": NEW, **others}, expects_data).collect_binding_needs("pi1").get(PATH) == need


def test_a_volume_whose_data_was_deleted_begins_empty_again(pi):
    start(pi)
    pi.put(REMOVED_VOLUMES_FILE, json.dumps({"diary": {"path": PATH}}))
    pi.at(VOLUMES_ROOT).mkdir(parents=True)
    shutil.rmtree(pi.at(PATH))
    assert start(pi) is Code.DATA_MISSING
    delete_volume_data(pi.node(), "diary")
    assert start(pi) is None


def test_the_replicator_admits_only_the_folder_that_has_had_the_data(pi):
    note = "/run/picluster-notes/diary.start/note"
    pi.put(note, "an earlier refusal")
    admit_folders(pi.node(), "diary", [f"diary={PATH}"])
    assert not pi.node().locate(note).exists()
    shutil.rmtree(pi.node().locate(PATH))
    with pytest.raises(VolumeError, match="its data is missing from its folder"):
        admit_folders(pi.node(), "diary", [f"diary={PATH}"])
