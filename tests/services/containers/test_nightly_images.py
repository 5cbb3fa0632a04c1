"""A list of images adopts what the nightly run has installed, and never goes back by accident."""

from dataclasses import replace

import pytest

from picluster.controller.cluster.installed_files import fetch_installed_files
from picluster.controller.edits.outdated_copies import AppliedSettings, LocalCopy
from picluster.inventory import load
from picluster.provision.facts import FileFact
from picluster.provision.versions import NIGHTLY_IMAGES, PartKind, Version, VersionPart, stamp_name
from picluster.services.containers.image_choice import ContainerImages
from picluster.services.containers.install import image_link_path, image_marker_path
from picluster.services.containers.nightly_images import (
    NightlyImage,
    choose_pin,
    find_later_pins,
    format_record,
    list_backup_words,
    merge_records,
)
from picluster.services.install.service_files import ServiceFiles
from picluster.services.system.image_registry import ImageRegistry
from picluster.services.updates.versions import compute_part_digest
from tests.provision.example_nodes import BOOKWORM, INVENTORY
from tests.services.system.test_image_registry import serving

OWN, FIRST, SECOND, LATER = (f"sha256:{digit * 64}" for digit in "0123")
IMAGE = NightlyImage((SECOND, FIRST), SECOND, (compute_part_digest(FIRST), compute_part_digest(OWN)))
REFERENCE = "example.org/notes:1"


def version_of(present, *earlier):
    parts = [VersionPart("notes", compute_part_digest(digest), PartKind.IMAGE) for digest in (present, *earlier)]
    return Version(5, "digest", parts=(parts[0],), earlier=tuple(parts[1:]))


UPDATED = version_of(SECOND, FIRST, OWN)
ROLLED_BACK = version_of(FIRST, SECOND, FIRST, OWN)


@pytest.mark.parametrize(
    ("pin", "version", "tag", "chosen"),
    [
        pytest.param(OWN, UPDATED, SECOND, SECOND, id="the owner's list"),
        pytest.param(FIRST, UPDATED, FIRST, SECOND, id="a withdrawn image"),
        pytest.param("", UPDATED, LATER, SECOND, id="no list"),
        pytest.param(LATER, UPDATED, LATER, LATER, id="after picluster update"),
        pytest.param(LATER, UPDATED, SECOND, SECOND, id="an update that the run has overtaken"),
        pytest.param(LATER, UPDATED, "", SECOND, id="a dead registry"),
        pytest.param(OWN, ROLLED_BACK, SECOND, FIRST, id="after a rollback"),
        pytest.param(SECOND, ROLLED_BACK, SECOND, SECOND, id="the owner tries again"),
        pytest.param(OWN, version_of(LATER, SECOND, OWN), LATER, OWN, id="another computer's update"),
        pytest.param(OWN, version_of(OWN), SECOND, OWN, id="a failed offer"),
        pytest.param(OWN, None, LATER, SECOND, id="the app's Pis are lost"),
        pytest.param(LATER, None, LATER, LATER, id="the same after the owner's update"),
    ],
)
def test_the_pin_that_counts(pin, version, tag, chosen):
    assert choose_pin(pin, IMAGE, version, lambda: tag) == chosen


def test_the_record_of_a_node_that_was_off_does_not_count():
    texts = [format_record({REFERENCE: NightlyImage((FIRST,), FIRST)}), format_record({REFERENCE: IMAGE}), "", "{", "[1]"]
    assert merge_records(texts) == merge_records(reversed(texts)) == {REFERENCE: IMAGE}


@pytest.mark.parametrize(("pin", "later"), [(OWN, {REFERENCE: SECOND}), (SECOND, {}), (LATER, {})])
def test_a_backup_knows_what_has_replaced_the_pins_of_its_archive(pin, later):
    words = list_backup_words({REFERENCE: IMAGE, "example.org/failed:1": NightlyImage((LATER,))})
    assert find_later_pins({REFERENCE: pin, f"{REFERENCE} earlier": FIRST}, words) == later


def facts_with(reference):
    return replace(
        BOOKWORM,
        stamps={NIGHTLY_IMAGES: format_record({reference: IMAGE}), stamp_name("notes"): UPDATED.to_stamp_text()},
        files={image_marker_path("notes"): FileFact("manifest", 0o644, "root:root")},
        links={image_link_path("notes"): "/store/id"},
    )


def load_with(reference):
    return load(f'{INVENTORY}[services.notes]\nimage = "{reference}"\naddress = "web"\n', "home.toml")


def test_a_plan_adopts_the_image_and_writes_no_file(tmp_path):
    with serving() as (served, asked):
        reference = f"{served.registry}/a/b:2"
        saved = []
        images = ContainerImages(ImageRegistry(tmp_path), {reference: OWN}, saved.append, print)
        images.for_nodes(load_with(reference), {"pi1": facts_with(reference), "pi2": BOOKWORM})
    assert {path for path, _ in asked if "manifests" in path} == {f"/v2/a/b/manifests/{SECOND}"}
    assert (images.notes, images.adopted, saved) == ({reference: SECOND, f"{reference} earlier": OWN}, {reference}, [])


@pytest.mark.parametrize(("pin", "kept"), [(OWN, {}), (SECOND, {}), (LATER, {REFERENCE: SECOND})])
def test_other_commands_leave_the_owners_update_waiting(pin, kept):
    services = load_with(REFERENCE).services
    answers = {"pi1": facts_with(REFERENCE)}
    assert (
        fetch_installed_files(services, ServiceFiles({}, {}), {REFERENCE: pin}, ["pi1"], lambda *_: answers).images == kept
    )


def test_a_second_computer_has_not_missed_an_image_that_it_adopts():
    name = f"the image {REFERENCE}"
    newest = AppliedSettings(2, digests={name: "first"}, changed={name: 2})
    copy = LocalCopy(AppliedSettings(1, digests={name: "own"}), {name: "second"}, AppliedSettings(digests={name: "second"}))
    assert copy.list_unseen(newest) == [name]
    assert replace(copy, adopted=frozenset({name})).list_unseen(newest) == []
