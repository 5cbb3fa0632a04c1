"""When an image is built, and when another computer's or Docker's is kept."""

import hashlib
import json
from dataclasses import replace

import pytest

from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.apps import builds_of
from picluster.inventory.files import read_inventory
from picluster.provision.facts import Facts, FileFact
from picluster.provision.versions import PartKind, Version, VersionPart, stamp_name
from picluster.services.build_source.source import MissingSourceError
from picluster.services.build_source.system.context import read_source
from picluster.services.builds.commands.build_run import rank_builders
from picluster.services.builds.commands.review import BuildReview, BuildScope, Cause
from picluster.services.builds.pins import NEWER_BASES, Origin, format_manifest, read_wanted_bases, record_origin
from picluster.services.builds.system.node_build import WorkshopSurvey
from picluster.services.containers.image_choice import ContainerImages
from picluster.services.containers.install import image_link_path, image_marker_path
from picluster.services.system.image_registry import ImageRegistry
from picluster.services.updates.versions import compute_part_digest
from tests.apps.compose.folder import HOME

IMAGE = "localhost/shop-web:built"
APP = '[apps.shop]\ncompose = "shop"\naddress = "192.168.1.60"\nnodes = ["pi1", "pi2"]\n'
MIGRATED = f'[apps.shop.services.web]\nimage = "{IMAGE}"\n'
PI = Facts(architecture="arm64", packages={"podman": "4.3.1+ds1-8"})
UP = BuildScope([IMAGE], [IMAGE])
RECOVER = BuildScope([], [IMAGE])
OTHER_COMMAND = BuildScope([], [])


def describe(content):
    return {"mediaType": "any", "digest": f"sha256:{hashlib.sha256(content).hexdigest()}", "size": len(content)}


class Computer:
    """It stands for the nodes as holders of images too."""

    def __init__(self, folder, more=""):
        self.source = folder / "shop"
        self.source.mkdir(parents=True)
        (self.source / "compose.yml").write_text("services:\n  web:\n    build: .\n  worker:\n    build: .\n")
        (self.source / "Dockerfile").write_text("FROM python:3.13\nCOPY app.py /\n")
        (self.source / "app.py").write_text("one")
        self.path = folder / "home.toml"
        self.path.write_text(HOME + APP + more)
        self.images = ContainerImages(ImageRegistry(folder / "cache"), {}, lambda _notes: None, print, holders=self)
        self.facts = {"pi1": PI, "pi2": PI}
        self.documents = {}

    def survey_others(self, _surveyed):
        return ()

    def fetch_documents(self, image):
        return self.documents[image.number]

    def review(self, scope=UP):
        """Return why the image would be built, or None."""
        inventory = read_inventory(self.path)
        review = BuildReview(self.path, self.images)
        builds = [builds_of(inventory)[IMAGE]]
        self.images.review_builds = lambda *arguments: review.review(builds, *arguments, scope)
        self.images.for_nodes(inventory, self.facts)
        return next((outdated.cause for outdated in review.outdated), None)

    def pin(self, *, is_from_docker=False, bases=None):
        """Pin and install an image of the present source, and return its ID."""
        source = read_source(builds_of(read_inventory(self.path))[IMAGE], self.path)
        origin = Origin() if is_from_docker else Origin(source.digest, bases or {})
        configuration = json.dumps({"architecture": "arm64", "from": source.digest}).encode()
        manifest = format_manifest(describe(configuration), [], origin, 0.0)
        self.images.registry.add(configuration)
        self.images.registry.add(manifest)
        if not is_from_docker:
            self.images.notes = record_origin(self.images.notes, IMAGE, origin)
        digest = describe(manifest)["digest"]
        self.images.pin_digests({IMAGE: digest})
        number = hashlib.sha256(configuration).hexdigest()
        version = Version(1, parts=(VersionPart("shop-web", compute_part_digest(digest), PartKind.IMAGE),))
        self.documents[number] = manifest, configuration
        self.facts["pi2"] = replace(
            PI,
            files={image_marker_path("shop-web"): FileFact("", 0, "")},
            links={image_link_path("shop-web"): f"/store/{number}"},
            stamps={stamp_name("shop-web"): version.to_stamp_text()},
        )
        return number

    def edit(self, text):
        (self.source / "app.py").write_text(text)


@pytest.fixture
def computer(tmp_path):
    return Computer(tmp_path / "first")


def test_an_image_is_built_only_for_a_reason_and_only_by_up(computer):
    assert (computer.review(), computer.review(OTHER_COMMAND)) == (Cause.NEW, None)
    computer.pin()
    (computer.source / "README").write_text("no instruction copies it")
    assert (computer.review(), computer.review(replace(UP, is_forced=True))) == (None, Cause.FORCED)
    computer.images.notes[IMAGE + NEWER_BASES] = "docker.io/library/python:3.13@sha256:2"
    assert computer.review() is Cause.NEWER_BASE
    computer.edit("second")
    assert [computer.review(scope) for scope in (UP, RECOVER, OTHER_COMMAND)] == [Cause.EDITED, None, None]


def test_an_undone_update_takes_the_earlier_source_and_bases_back(computer):
    first = computer.pin(bases={"python": "sha256:1"})
    computer.edit("second")
    computer.pin(bases={"python": "sha256:2"})
    assert computer.images.pin_earlier_image(IMAGE, first, PI)
    assert (computer.review(), read_wanted_bases(computer.images.notes, IMAGE)) == (Cause.EDITED, {"python": "sha256:1"})
    computer.edit("one")
    assert computer.review() is None


@pytest.mark.parametrize("pins", ["none", "outdated", "current"])
@pytest.mark.parametrize(("text", "cause"), [("second", None), ("the third", Cause.EDITED)])
def test_a_second_computer_builds_only_other_source(computer, tmp_path, pins, text, cause):
    second = Computer(tmp_path / "second")
    computer.pin()
    outdated = dict(computer.images.notes)
    computer.edit("second")
    computer.pin()
    second.images.notes = {"none": {}, "outdated": outdated, "current": dict(computer.images.notes)}[pins]
    second.facts, second.documents = computer.facts, computer.documents
    second.edit(text)
    assert second.review() is cause
    assert cause or second.images.notes[IMAGE] == computer.images.notes[IMAGE]


def test_a_lost_image_is_built_again_and_is_never_looked_for_in_a_registry(computer, tmp_path):
    computer.pin()
    computer.images.registry = ImageRegistry(tmp_path / "empty")
    assert computer.review(RECOVER) is None
    computer.facts["pi2"] = PI
    assert [computer.review(scope) for scope in (UP, RECOVER, OTHER_COMMAND)] == [Cause.LOST, Cause.LOST, None]
    (computer.source / "Dockerfile").unlink()
    assert computer.review(RECOVER) is None
    assert "from its source" in computer.images.for_nodes(read_inventory(computer.path), computer.facts)["pi1"][IMAGE]


@pytest.mark.parametrize("has_source", [True, False])
def test_a_migrated_app_keeps_its_image_until_its_source_changes(tmp_path, has_source):
    computer = Computer(tmp_path, MIGRATED)
    computer.pin(is_from_docker=True)
    dockerfile = computer.source / "Dockerfile"
    text = dockerfile.read_text() + "COPY --parents app.py /\n"
    dockerfile.write_text(text) if has_source else dockerfile.unlink()
    assert (computer.review(), computer.review()) == (None, None)
    dockerfile.write_text("FROM python:3.14\n")
    assert computer.review() is Cause.EDITED


def test_a_missing_source_stops_only_what_needs_it(computer):
    text = (computer.source / "Dockerfile").read_text()
    (computer.source / "Dockerfile").unlink()
    with pytest.raises(MissingSourceError):
        computer.review()
    (computer.source / "Dockerfile").write_text(text)
    computer.pin()
    (computer.source / "Dockerfile").unlink()
    assert computer.review() is None
    with pytest.raises(MissingSourceError):
        computer.review(replace(UP, is_forced=True))


def test_what_no_pi_can_build_is_refused_before_the_plan(computer):
    (computer.source / "Dockerfile").write_text("FROM python:3.13\nRUN <<END\ntrue\nEND\n")
    with pytest.raises(InventoryError) as refusal:
        computer.review()
    assert [mistake.line for mistake in refusal.value.mistakes] == [2]
    computer.facts["pi2"] = replace(PI, packages={"podman": "5.4.2+ds1-2"})
    assert computer.review() is Cause.NEW
    computer.facts["pi1"] = replace(PI, architecture="armhf")
    with pytest.raises(PiclusterError, match="linux/arm/v7 on pi1; linux/arm64 on pi2"):
        computer.review()


def test_a_warm_cache_outweighs_some_memory():
    def rank(warm_mb, cold_mb):
        return rank_builders({"cold": WorkshopSurvey(cold_mb, False, {}, ()), "warm": WorkshopSurvey(warm_mb, True, {}, ())})

    assert (rank(600, 900)[0], rank(300, 900)[0]) == ("warm", "cold")


def test_a_migration_builds_nothing_and_an_app_that_only_docker_can_build_keeps_running(tmp_path):
    computer = Computer(tmp_path, MIGRATED)
    assert computer.review(replace(UP, arriving=[IMAGE])) is None
    computer.pin(is_from_docker=True)
    (computer.source / "Dockerfile").write_text("# syntax=example/other-language\nbase: python\n")
    assert computer.review() is None
