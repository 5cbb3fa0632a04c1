"""The key `build` of a Compose file, as the controller gets it from an inventory."""

import json

import pytest

from picluster.errors import InventoryError
from picluster.inventory.apps import apps_of, builds_of
from picluster.inventory.files import read_for_nodes, read_with_warnings
from picluster.inventory.images.builds import BuildSecret
from picluster.services.build_source.system.context import read_source
from tests.apps.compose.test_apps import Desk

BUILT = "localhost/news-web:built"


@pytest.fixture
def desk(tmp_path):
    return Desk(tmp_path).write({"news/Dockerfile": "FROM scratch\n"})


def read(desk, services, more=""):
    """Return the builds, the image of each service, and the warnings."""
    reading = read_with_warnings(desk.write({"news/compose.yml": f"services: {{{services}}}\n{more}"}).path)
    images = {service.name: service.container.image for service in reading.inventory.services}
    notes = (*reading.warnings, *apps_of(reading.inventory)["news"].changed)
    return builds_of(reading.inventory), images, " ".join(map(str, notes))


def test_all_settings_are_read_and_none_reaches_the_nodes(desk):
    keys = "context: ./src, dockerfile: ../Dockerfile, target: Final, args: [A=1, MESSAGE, UNSET], labels: {l: v}"
    keys += ", network: host, cache_from: [a], secrets: [token, {source: key, target: id}]"
    secrets = "secrets: {token: {environment: PASSWORD}, key: {file: ./key.txt}}"
    builds, images, notes = read(desk, f"web: {{build: {{{keys}}}}}", secrets)
    build, folder = builds[BUILT], desk.folder / "news"
    assert (build.context, build.dockerfile, build.target) == (f"{folder}/src", f"{folder}/Dockerfile", "final")
    assert (build.arguments, build.labels, build.network) == ((("A", "1"), ("MESSAGE", "hello")), (("l", "v"),), "host")
    assert build.secrets == (BuildSecret("token", "", "PASSWORD", "sesame"), BuildSecret("id", f"{folder}/key.txt"))
    assert (images, notes) == ({"news-web": BUILT}, "")
    for text in (repr(build), read_for_nodes(desk.path)[1].decode()):
        assert "sesame" not in text
        assert "hello" not in text


def test_services_share_an_image_by_equal_settings_or_by_its_name(desk):
    services = "job: {image: 'shop:latest'}, web: {build: ., image: shop}, worker: {build: {context: ./}}"
    builds, images, _ = read(desk, f"{services}, other: {{build: {{args: [A=1]}}}}")
    assert builds[BUILT].services == ("news-web", "news-worker", "news-job")
    assert list(images.values()) == [BUILT, BUILT, BUILT, "localhost/news-other:built"]


def test_a_stopped_service_still_describes_the_image_of_others(desk):
    builds, images, _ = read(desk, "web: {build: ., image: shop, scale: 0}, job: {image: shop}, idle: {build: a, scale: 0}")
    assert ([build.services for build in builds.values()], images) == ([("news-job",)], {"news-job": BUILT})


@pytest.mark.parametrize(
    ("keys", "pinned", "is_built", "note"),
    [
        ("image: me/shop, build: .", "", True, ""),
        ("image: me/shop, build: ./absent", "", False, "must be in a registry"),
        ("image: me/shop, build: ./absent", BUILT, True, ""),
        ("image: me/shop, build: ., pull_policy: always", BUILT, False, ""),
        ("image: me/shop, build: .", "docker.io/me/shop", False, "set pull_policy: build"),
        ("image: me/shop, build: ., pull_policy: build", "docker.io/me/shop", True, ""),
        ("image: me/shop, build: 'https://example.org/shop.git'", "", False, "must be in a registry"),
        ("image: shop, build: ./absent", "", True, "absent/Dockerfile does not exist"),
        ("image: shop, build: ./absent", "docker.io/library/shop", False, ""),
        ("build: {no_cache: true}", "", True, "picluster up --build"),
        ("build: {no_cache: false}", "", True, ""),
        ("build: {taget: a}", "", True, "Perhaps you mean target"),
    ],
)
def test_the_choice_between_image_and_build(desk, keys, pinned, is_built, note):
    builds, images, notes = read(desk.write({"home.images.json": json.dumps({pinned: "sha256:0"})}), f"web: {{{keys}}}")
    assert (bool(builds), images["news-web"] == BUILT) == (is_built, is_built)
    assert note in notes if note else not notes


@pytest.mark.parametrize(
    ("build", "reason"),
    [
        ("'https://example.org/shop.git#main'", "a folder on this computer"),
        ("{context: 'git@example.org:shop'}", "a folder on this computer"),
        ("{ssh: [default]}", "SSH agent"),
        ("{additional_contexts: {a: ../a}}", "only one context"),
        ("{dockerfile: Dockerfile, dockerfile_inline: FROM a}", "both"),
    ],
)
def test_what_cannot_be_built_leaves_the_inventory_readable_and_is_refused(desk, build, reason):
    builds, _, notes = read(desk, f"web: {{build: {build}}}")
    assert reason in notes
    with pytest.raises(InventoryError, match=f"compose.yml:1: services.web.build.*{reason}"):
        read_source(builds[BUILT], desk.path)


def test_the_inventory_can_name_a_migrated_image_or_another_one(desk):
    desk.keys('[apps.news.services.web]\nimage = "localhost/old:built"\n[apps.news.services.job]\nimage = "me/job:1"\n')
    builds, images, notes = read(desk, "web: {build: ./absent}, job: {build: .}")
    assert [(image, build.is_migrated) for image, build in builds.items()] == [("localhost/old:built", True)]
    assert (images["news-job"], notes) == ("docker.io/me/job:1", "")


def test_builds_are_merged_and_start_at_the_folder_of_their_file(desk):
    override = "services: {web: {build: {args: [B=3]}}, job: {build: {target: t}}}"
    desk.write({"news/compose.override.yml": override, "news/sub/more.yml": "services: {tool: {build: {target: a}}}"})
    builds = read(desk, "web: {build: {args: {A: 1, B: 2}}}, job: {build: ./job}", "include: [sub/more.yml]")[0]
    found = {
        build.services[0]: (build.context.rpartition("/")[2], build.target, build.arguments) for build in builds.values()
    }
    assert found == {
        "news-web": ("news", "", (("A", "1"), ("B", "3"))),
        "news-job": ("job", "t", ()),
        "news-tool": ("sub", "a", ()),
    }


def test_a_dockerfile_in_lower_case_is_found(desk):
    (desk.folder / "news/Dockerfile").rename(desk.folder / "news/dockerfile")
    builds, _, notes = read(desk, "web: {build: .}")
    assert (read_source(builds[BUILT], desk.path).dockerfile.text.strip(), notes) == ("FROM scratch", "")
