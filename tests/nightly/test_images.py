"""Which images the nightly run installs, and which it leaves to the owner."""

import json

import pytest

from picluster.core.measures import DAY_S
from picluster.inventory.files import read_for_nodes
from picluster.nightly.rules.images import (
    Sighting,
    describe_new_image,
    find_app_obstacle,
    find_image_obstacle,
    is_due,
    record_sighting,
)
from picluster.services.updates.versions import compute_part_digest

WEB = "services:\n  web:\n    image: example.org/web:1\n    volumes: ['./files:/files']\n"
DATABASE = (
    "services:\n  db:\n    image: postgres:17\n    ports: ['5432:5432']\n    volumes: ['./db:/var/lib/postgresql/data']\n"
)
CALLS_DATABASE = "    environment: {DATABASE: '192.0.2.61:5432'}\n"
COPIED = 'nodes = ["pi1", "pi2"]\nkeep = "10 s"\n'
BACKUP = '[backup]\nto = "pi3"\n'


def install(folder, web=WEB, keys=COPIED, more=BACKUP, other=DATABASE):
    text = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n'
    for number, (name, compose, own_keys) in enumerate((("notes", web, keys), ("store", other, COPIED)), 60):
        (folder / name).mkdir()
        (folder / name / "compose.yml").write_text(compose)
        text += f'[apps.{name}]\ncompose = "{name}"\naddress = "192.0.2.{number}"\n{own_keys}'
    (folder / "home.toml").write_text(text + more)
    return read_for_nodes(folder / "home.toml")[0]


@pytest.mark.parametrize(
    ("looks", "due"),
    [
        ("bbbb", [False, False, False, True]),
        ("bcbbbb", [False] * 5 + [True]),
        ("babbb", [False] * 5),
        ("b--b", [False, True]),
        ("aaaaa", [False] * 5),
    ],
)
def test_an_image_is_due_once_its_tag_has_pointed_to_it_for_three_days(looks, due):
    """Each letter is the image of a night, and `a` runs."""
    sighting = None
    verdicts = []
    for night, digest in enumerate(looks):
        if digest != "-":
            now_s = night * (DAY_S - 60)
            sighting = record_sighting(sighting, digest, now_s)
            verdicts.append(is_due(sighting, "a", (), {}, now_s))
    assert verdicts == due


def test_the_wait_begins_anew_if_the_clock_was_set_back():
    assert record_sighting(Sighting("b", 900.0), "b", 100.0) == Sighting("b", 100.0)


@pytest.mark.parametrize(
    ("earlier", "attempts", "due"),
    [((), {}, True), (("b",), {}, False), (("c",), {"c": 2}, True), ((), {"b": 1}, True), ((), {"b": 2}, False)],
)
def test_an_image_that_has_failed_or_has_run_before_is_not_tried_again(earlier, attempts, due):
    assert is_due(Sighting("b", 0.0), "a", [*map(compute_part_digest, earlier)], attempts, 9 * DAY_S) is due


@pytest.mark.parametrize(
    ("edit", "app", "obstacle"),
    [
        ({}, "notes", ""),
        ({}, "store", ""),
        ({"more": ""}, "notes", "it has no backup"),
        ({"more": f'{BACKUP}without = ["notes"]\n'}, "notes", "it has no backup"),
        ({"keys": 'nodes = ["pi1", "pi2"]\nkeep = "every write"\n'}, "notes", "snapshot copies"),
        ({"web": f"{WEB}    devices: ['/dev/ttyUSB0:/dev/ttyUSB0']\n"}, "notes", "a device"),
        ({"web": WEB + CALLS_DATABASE}, "notes", "its data in store"),
        ({"web": WEB + CALLS_DATABASE}, "store", "the data of notes"),
    ],
)
def test_an_app_is_skipped_if_its_update_could_not_be_rehearsed_or_undone(tmp_path, edit, app, obstacle):
    found = find_app_obstacle(install(tmp_path, **edit), app)
    assert obstacle in found if obstacle else found == ""


def configure(created="2026-05-01", **settings):
    return json.dumps({"created": f"{created}T00:00:00Z", "config": settings}).encode()


@pytest.mark.parametrize(
    ("reference", "old", "new", "obstacle"),
    [
        ("example.org/web:1", {}, {"created": "2026-06-01"}, ""),
        ("example.org/web:1", {}, {"created": "1970-01-01"}, ""),
        ("example.org/web:1", {}, {"created": "2026-04-01"}, "older"),
        ("example.org/web:1", {}, {"Volumes": {"/cache": {}}}, "other volumes"),
        ("example.org/web:1", {}, {"Healthcheck": {"Test": ["CMD", "true"]}}, "health check"),
        ("example.org/web:1", {"Healthcheck": {"Test": ["CMD", "a"]}}, {"Healthcheck": {"Test": ["CMD", "b"]}}, ""),
        ("docker.io/library/postgres:17", {}, {}, "used by store"),
        ("docker.io/library/postgres:latest", {"Env": ["PG_VERSION=17.5"]}, {"Env": ["PG_VERSION=17.6"]}, ""),
        ("docker.io/library/postgres:latest", {"Env": ["PG_VERSION=17.5"]}, {"Env": ["PG_VERSION=18.0"]}, "major version"),
    ],
)
def test_an_image_is_skipped_if_it_needs_the_owner(tmp_path, reference, old, new, obstacle):
    found = find_image_obstacle(install(tmp_path), "notes", reference, configure(**old), configure(**new))
    assert obstacle in found if obstacle else found == ""


def test_a_message_names_the_versions_that_images_declare():
    old, new = (configure(Env=[f"NGINX_VERSION={version}"]) for version in ("1.25.4", "1.25.5"))
    assert describe_new_image("docker.io/library/nginx:1", old, new) == "nginx:1 (1.25.4 → 1.25.5)"
    assert describe_new_image("docker.io/library/nginx:1", old, old) == "nginx:1"
