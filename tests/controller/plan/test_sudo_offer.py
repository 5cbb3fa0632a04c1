"""`up` offers sudo without a password until the owner has decided."""

import os
import sys
import tomllib

import pytest

from tests.machines.support.terminal import typed

OFFER = """
from pathlib import Path
from picluster.controller.plan.commands.offers import offer_passwordless_sudo
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.inventory.files import read_inventory
offer_passwordless_sudo(Path("home.toml"), read_inventory(Path("home.toml")), ["pi1"], UpSettings())
"""


@pytest.mark.slow
@pytest.mark.parametrize(("answer", "access"), [("", None), ("n", {"sudo_password": True}), ("y", {"sudo_password": False})])
def test_only_a_yes_or_a_no_is_saved(tmp_path, answer, access):
    (tmp_path / "home.toml").write_text('[cluster]\nname = "home"\n[nodes.pi1]\n')
    said = typed([sys.executable, "-c", OFFER], [(r"\[y/N\] $", answer)], directory=tmp_path, environment=os.environ)
    assert said.code == 0, said.text
    assert tomllib.loads((tmp_path / "home.toml").read_text()).get("access") == access
