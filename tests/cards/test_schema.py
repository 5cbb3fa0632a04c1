"""cloud-init's own schema takes what we write. It comes with its package, which has to be there or to be had by apt: nothing
of it is installed. The newer the package, the more the schema knows; the one of this machine's release is asked.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml
from hypothesis import given, settings
from jsonschema import Draft4Validator

from picluster.cards.card import Card
from picluster.cards.first_boot_kind import Mechanism
from picluster.cards.flashing.boot_partition import build_boot_files
from tests.cards.cards import CARD, FULL, TRIXIE, UBUNTU, cards
from tests.own_network import outside

pytestmark = pytest.mark.scenario

INSTALLED = Path("/usr/lib/python3/dist-packages/cloudinit/config/schemas")
NAME = "schema-cloud-config-v1.json"


@pytest.fixture(scope="module")
def validator(tmp_path_factory: pytest.TempPathFactory) -> Draft4Validator:
    place = INSTALLED
    if not (place / NAME).exists():
        if shutil.which("apt-get") is None or shutil.which("dpkg-deb") is None:
            pytest.skip("no cloud-init on this machine, and no apt to have it from")
        directory = tmp_path_factory.mktemp("cloud-init")
        command = ["apt-get", "download", "--quiet", "cloud-init"]
        with outside():
            had = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False, timeout=120)
        packages = list(directory.glob("*.deb"))
        if not packages:
            pytest.skip(f"no cloud-init on this machine, and apt cannot have it: {had.stderr.strip()[-200:]}")
        subprocess.run(["dpkg-deb", "--extract", packages[0], directory / "unpacked"], check=True, timeout=60)
        place = directory / "unpacked" / INSTALLED.relative_to("/")
    return Draft4Validator(json.loads((place / NAME).read_text(encoding="utf-8")))


def user_data(card: Card, mechanism: Mechanism) -> Any:
    existing = TRIXIE if mechanism is Mechanism.CLOUD_INIT else UBUNTU
    [content] = [file.content for file in build_boot_files(mechanism, card, existing) if file.path == "user-data"]
    return yaml.safe_load(content)


def mistakes(validator: Draft4Validator, document: Any) -> list[str]:
    return [f"{list(error.path)}: {error.message}" for error in validator.iter_errors(document)]


def test_both_kinds_of_cards_are_valid(validator: Draft4Validator) -> None:
    assert mistakes(validator, user_data(FULL, Mechanism.CLOUD_INIT)) == []
    assert mistakes(validator, user_data(CARD, Mechanism.UBUNTU)) == []


def test_the_schema_would_notice(validator: Draft4Validator) -> None:
    document = user_data(FULL, Mechanism.CLOUD_INIT)
    document["user"]["lock_passwd"] = "maybe"
    document["ssh_keys"]["ed25519_secret"] = "x"
    document["write_files"][0]["permissions"] = 384
    assert len(mistakes(validator, document)) == 3


@settings(max_examples=25, deadline=None)
@given(card=cards)
def test_whatever_stands_on_a_card_is_valid(validator: Draft4Validator, card: Card) -> None:
    assert mistakes(validator, user_data(card, Mechanism.CLOUD_INIT)) == []
