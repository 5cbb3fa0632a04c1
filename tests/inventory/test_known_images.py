"""The file of known images, which contributors edit."""

import re
import tomllib
from dataclasses import fields
from pathlib import Path

import pytest

from picluster.inventory.images import known_images
from picluster.inventory.images.known_images import (
    ImageRole,
    KnownImage,
    find_known_image,
    find_related_image,
    read_known_images,
)

TEXT = Path(known_images.__file__).with_suffix(".toml").read_text()
SECTIONS = tomllib.loads(TEXT)


@pytest.mark.parametrize("section", SECTIONS)
def test_a_section_has_a_source_and_keys_that_fit_together(section):
    names = SECTIONS[section].get("names", [section])
    [known] = {read_known_images()[name].section: read_known_images()[name] for name in names}.values()
    assert (known.section, bool(known.source)) == (section, True)
    assert bool(known.instead) == (known.role is ImageRole.DOCKER_TOOL)
    if known.starting_page:
        assert (bool(known.port), known.starting_page["path"][0]) == (True, "/")
        assert not re.search(known.starting_page["text"], "")


def test_the_file_explains_each_key():
    explained = set(re.findall(r"\w+", " ".join(re.findall(r"(?m)^# (\S+(?:, \S+)?)  ", TEXT))))
    assert explained == {field.name for field in fields(KnownImage)} - {"section"}


@pytest.mark.parametrize(
    ("image", "exact", "related"),
    [
        ("lscr.io/linuxserver/jellyfin:latest@sha256:00", "jellyfin", "jellyfin"),
        ("localhost:5000/goauthentik/server:2026.2", "authentik", "authentik"),
        ("portainer/agent:2", "docker-dashboards", "docker-dashboards"),
        ("ghcr.io/home-assistant/raspberrypi4-64-homeassistant:stable", "home-assistant", "home-assistant"),
        ("homeassistant/aarch64-homeassistant", "home-assistant", "home-assistant"),
        ("ghcr.io/home-assistant/aarch64-homeassistant-base", "", ""),
        ("ghcr.io/mpgirro/docker-pihole-unbound:2026.05.0", "pihole", "pihole"),
        ("ekofr/pihole-exporter", "", "pihole"),
        ("grafana/agent", "", ""),
        ("timescale/timescaledb-ha:pg17", "", "postgres"),
    ],
)
def test_an_image_is_found_by_its_name_or_owner(image, exact, related):
    assert (find_known_image(image).section, find_related_image(image).section) == (exact, related)
